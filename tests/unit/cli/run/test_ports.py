"""Finding free ports outside the ephemeral range, and the process that holds a port."""

import socket

from gvm_cli.run import ports


def test_free_ports_differ_and_can_be_bound() -> None:
    free_ports = ports.free_ports(50)
    assert len(set(free_ports)) == 50
    assert all(20000 <= port < 30000 for port in free_ports), "none that the system gives to an outgoing connection"
    with socket.socket() as server:
        server.bind(("127.0.0.1", free_ports[0]))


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
