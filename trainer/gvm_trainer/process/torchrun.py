"""torchrun, with its store on the loopback interface if all nodes are there, and no traceback when it is stopped."""

import socket
import sys

from torch.distributed import TCPStore, run  # type: ignore[attr-defined]  # torch has no __all__ there
from torch.distributed.elastic.multiprocessing.api import SignalException

from gvm_api import env


def loopback_store(port: int) -> TCPStore:
    """A store that torchrun takes for its own while it exists. torchrun's would listen on all interfaces."""
    listener = socket.create_server((env.LOOPBACK, port), backlog=socket.SOMAXCONN)
    return TCPStore(
        env.LOOPBACK,
        port,
        is_master=True,
        wait_for_workers=False,
        multi_tenant=True,
        master_listen_fd=listener.detach(),
    )


if __name__ == "__main__":
    arguments = run.parse_args(sys.argv[1:])  # type: ignore[no-untyped-call]  # torch has no annotations there
    is_local_master = (arguments.master_addr, arguments.node_rank) == (env.LOOPBACK, 0)
    store = loopback_store(arguments.master_port) if is_local_master else None
    try:
        run.main()
    except SignalException as stop:
        sys.exit(f"torchrun was stopped by {stop.sigval.name}")
