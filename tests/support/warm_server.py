"""Both ends of `warm_python`: `warm_server.py serve DESCRIPTOR` and `warm_server.py run ADDRESS ARGUMENTS…`."""

import json
import os
import signal
import socket
import subprocess
import sys
import threading
from contextlib import suppress


def run(address: str, arguments: list[str]) -> None:
    """Have the server run a program, and exit with its code."""
    request = {"arguments": arguments, "env": dict(os.environ), "cwd": os.getcwd()}  # noqa: PTH109  # sent as text
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(address)
        socket.send_fds(connection, [b"+"], [0, 1, 2])
        connection.sendall(json.dumps(request).encode() + b"\n")
        code = int(connection.recv(16))
    sys.exit(code if code >= 0 else 128 - code)


def serve(listener: socket.socket) -> None:
    """Import once, and then fork a supervisor for each connection."""
    import gc

    from session_end import MARK
    from tests.support.forking import fork_python_modules

    from gvm_host.parent_end import signal_at_parent_end

    signal_at_parent_end(signal.SIGKILL)()
    fork_python_modules(also_shown=[MARK])
    gc.freeze()  # a collection in a fork would copy every page
    signal.signal(signal.SIGCHLD, _wait_for_supervisors)
    while True:
        with listener.accept()[0] as connection:
            if os.fork() == 0:
                try:
                    _supervise(connection)
                finally:
                    os._exit(0)


def _wait_for_supervisors(*_: object) -> None:
    """Their CPU time only counts as this process's children's once it has waited for them."""
    with suppress(ChildProcessError):
        while os.waitpid(-1, os.WNOHANG)[0]:
            pass


def _supervise(connection: socket.socket) -> None:
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    stdin, stdout, stderr = socket.recv_fds(connection, 1, 3)[1]
    request = json.loads(connection.makefile("rb").readline())
    program = subprocess.Popen(
        [sys.executable, *request["arguments"]],
        env=request["env"],
        cwd=request["cwd"],
        stdin=stdin,
        stdout=stdout,
        stderr=stderr,
        start_new_session=True,
    )

    def kill_with_the_client() -> None:
        connection.recv(1)
        program.kill()

    threading.Thread(target=kill_with_the_client, daemon=True).start()
    connection.sendall(str(program.wait()).encode())


if __name__ == "__main__":
    if sys.argv[1] == "serve":
        serve(socket.socket(fileno=int(sys.argv[2])))
    else:
        run(sys.argv[2], sys.argv[3:])
