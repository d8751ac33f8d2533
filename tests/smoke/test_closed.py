"""What others could reach while the run was training."""

import pytest
from probes import containers, requests_to
from short_run import Run

from gvm_api import env, names


def test_nothing_listens_beyond_the_loopback(run: Run) -> None:
    assert ("127.0.0.1", run.ports.rendezvous_port) in run.ports.listeners
    assert {address for address, _ in run.ports.listeners} == {"127.0.0.1"}


def test_every_route_of_a_server_needs_the_token_except_health_and_metrics(run: Run) -> None:
    assert {("POST", "/update_weights"), ("POST", "/collective_rpc")} <= run.ports.answers.keys()
    open_routes = {route: statuses for route, statuses in run.ports.answers.items() if statuses != {401}}
    assert open_routes == {("GET", "/health"): {200}, ("GET", "/metrics"): {200}}


@pytest.mark.parametrize("role", names.ROLES)
def test_every_probe_and_scrape_succeeds_without_a_token(run: Run, role: str) -> None:
    assert run.ports.probed[role] == {path: 200 for _, path in requests_to(role)}
    ports = {port["name"]: str(port["containerPort"]) for port in containers()[role]["ports"]}
    (served,) = (entry["value"] for entry in containers()[role]["env"] if entry["name"] == env.PORT)
    assert {ports[name] for name, _ in requests_to(role)} == {served}


def test_the_probe_that_servers_get_with_the_upgrade_sends_their_token(run: Run) -> None:
    assert run.ports.migrated_probe_exits == (0, 1)
