"""Finding free ports outside the ephemeral range, and reserving them."""

import random
import socket
import subprocess
import sys

import pytest

from gvm_cli.run import ports


def test_free_ports_differ_and_can_be_bound() -> None:
    free_ports = ports.free_ports(50)
    assert len(set(free_ports)) == 50
    assert all(20000 <= port < 30000 for port in free_ports), "none that the system gives to an outgoing connection"
    with socket.socket() as server:
        server.bind(("127.0.0.1", free_ports[0]))


def test_a_reserved_port_is_refused_to_others_until_it_is_released(monkeypatch) -> None:
    first, second = ports.Reservation(), ports.Reservation()
    port = first.take_any()
    assert not second.take(port)
    monkeypatch.setattr(ports, "_PORTS", [port])
    with pytest.raises(OSError, match=f"all ports from {port} to {port} are in use"):
        second.take_any()
    first.release()
    assert second.take_any() == port
    second.release()


def test_the_ports_of_another_process_are_reserved_until_it_is_killed() -> None:
    code = "from gvm_cli.run.ports import free_ports; print(*free_ports(1), flush=True); input()"
    reservation = ports.Reservation()
    with subprocess.Popen([sys.executable, "-c", code], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as other:
        port = int(other.stdout.readline())
        assert not reservation.take(port)
        other.kill()
    assert reservation.take(port)
    reservation.release()


def test_choosing_a_port_draws_nothing_from_a_seeded_generator() -> None:
    state = random.getstate()
    ports.free_ports(1)
    assert random.getstate() == state


def test_occupied_port_is_not_free() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        assert not ports.is_free(port)
    assert ports.is_free(port)


def test_a_port_whose_server_ended_a_moment_ago_is_free() -> None:
    server = socket.create_server(("127.0.0.1", 0))
    port = server.getsockname()[1]
    client = socket.create_connection(("127.0.0.1", port))
    accepted, _ = server.accept()
    accepted.close()
    client.close()
    server.close()
    assert ports.is_free(port)
