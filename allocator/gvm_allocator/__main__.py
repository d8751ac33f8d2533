"""`python -m gvm_allocator`: serves the allocator, with its state on the run's volume."""

import os
import signal
import socket
import sys
from pathlib import Path
from typing import cast

import uvicorn
from fastapi import FastAPI

from gvm_allocator.app import create_app
from gvm_allocator.live.run_routes import await_last_poll
from gvm_allocator.service.store import open_store
from gvm_api import env
from gvm_runs.directory import RunDirectory


class _Server(uvicorn.Server):
    async def shutdown(self, sockets: list[socket.socket] | None = None) -> None:
        await await_last_poll(cast("FastAPI", self.config.app))
        await super().shutdown(sockets)


def main() -> None:
    """Read the environment and start the server.

    Raises:
        ValueError: a variable is unset, or the port is not a number.
    """
    port = env.require_port(env.PORT)
    token = env.require(env.ALLOCATOR_TOKEN)
    run_dir = Path(env.require(env.RUN_DIR))
    run_dir.mkdir(parents=True, exist_ok=True)
    # uvicorn finishes its requests, then raises the signal anew: close the database and exit 0 instead of dying.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    store = open_store(RunDirectory(run_dir).database)
    try:
        namespace = os.environ.get(env.NAMESPACE) or "default"
        app = create_app(store, token, page_token=os.environ.get(env.PAGE_TOKEN), run_dir=run_dir, namespace=namespace)
        config = uvicorn.Config(
            app,
            host=env.require(env.HOST),
            port=port,
            access_log=False,
            log_level="warning",
            timeout_graceful_shutdown=10,
        )
        _Server(config).run()
    finally:
        store.close()


if __name__ == "__main__":
    main()
