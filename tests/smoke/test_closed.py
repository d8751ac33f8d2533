"""What others could reach while the run was training."""

from short_run import Run


def test_nothing_listens_beyond_the_loopback(run: Run) -> None:
    assert ("127.0.0.1", run.ports.rendezvous_port) in run.ports.listeners
    assert {address for address, _ in run.ports.listeners} == {"127.0.0.1"}


def test_every_route_of_a_server_needs_the_token_except_health_and_metrics(run: Run) -> None:
    assert {("POST", "/update_weights"), ("POST", "/collective_rpc")} <= run.ports.answers.keys()
    open_routes = {route: statuses for route, statuses in run.ports.answers.items() if statuses != {401}}
    assert open_routes == {("GET", "/health"): {200}, ("GET", "/metrics"): {200}}
