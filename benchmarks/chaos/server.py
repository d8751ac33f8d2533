"""A rollout server that starts within a second: the endpoints of vLLM that the learner uses, around `engine`.

    python -m benchmarks.chaos.server FOLDER        # GVM_HOST and GVM_PORT say where it listens

Like vLLM it consists of two processes, and the one that answers ends when its engine does. Weights are received by the
real servers' code (`gvm_vllm.shards`). Each sample takes a moment, so that there is time to kill something.
"""

import asyncio
import os
import sys
from collections.abc import AsyncIterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from multiprocessing import Pipe, get_context
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any

import uvicorn
from benchmarks.chaos.engine import Engine
from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response
from starlette.routing import Route
from tests.support.lab import sampler_app

from gvm_api import env
from gvm_vllm.samples_wire import Call
from gvm_vllm.shards import HttpSource, Shard, Spool

_SECONDS_PER_SAMPLE = 0.02


class EngineProcess:
    """The engine in its own process, which handles one request after the other."""

    def __init__(self, folder: Path) -> None:
        self._pipe, theirs = Pipe()
        self._process = get_context("fork").Process(
            target=_serve_engine, args=(folder, theirs, self._pipe), name="engine", daemon=True
        )
        self._process.start()
        theirs.close()
        self._caller = ThreadPoolExecutor(max_workers=1)

    async def call(self, method: str, *args: Any, **options: Any) -> Any:
        """Call a method of the engine. If the engine's process has ended, this process ends too."""
        return await asyncio.get_running_loop().run_in_executor(self._caller, self._call, method, args, options)

    def _call(self, *call: Any) -> Any:
        try:
            self._pipe.send(call)
            return self._pipe.recv()
        except EOFError, OSError:
            print("RuntimeError: the engine has died", file=sys.stderr, flush=True)
            os._exit(1)


def _serve_engine(folder: Path, pipe: Connection, other_end: Connection) -> None:
    other_end.close()  # otherwise it would not notice the server's end
    engine = Engine(folder)
    while True:
        try:
            method, args, options = pipe.recv()
        except EOFError:
            return
        pipe.send(getattr(engine, method)(*args, **options))


class Server(sampler_app.SamplerApp):
    """The routes of weight syncs, and the version of the weights."""

    def __init__(self, engine: EngineProcess) -> None:
        self._engine = engine
        self._version = "default"
        self._source: HttpSource | None = None
        self._spool, self._fetched = Spool(), list[Path]()
        self._is_open = asyncio.Event()
        self._is_open.set()
        self._num_answering = 0
        self._drawing = asyncio.Lock()
        """Held for each sample, and during a pause that keeps the requests."""
        self._keeps = False
        post = {
            "/pause": self._pause,
            "/resume": self._resume,
            "/init_weight_transfer_engine": self._init,
            "/start_weight_update": self._start,
            "/update_weights": self._update,
            "/finish_weight_update": self._finish,
            "/update_weight_version": self._relabel,
        }
        routes = [Route(path, answer, methods=["POST"]) for path, answer in post.items()]
        # It downloads while it is paused.
        routes.append(Route("/gvm/v1/prefetch", lambda _: Response(status_code=204), methods=["POST"]))
        super().__init__(max_model_len=2**20, vocab_size=2**20, routes=routes)

    @property
    def version(self) -> str:
        """See `SamplerApp.version`."""
        return self._version

    @asynccontextmanager
    async def answering(self) -> AsyncIterator[None]:
        """Requests wait while the server is paused, and pausing waits for current requests unless it keeps them."""
        await self._is_open.wait()
        self._num_answering += 1
        try:
            yield
        finally:
            self._num_answering -= 1

    async def responses(self, call: Call) -> AsyncIterator[sampler_app.Response]:
        """See `SamplerApp.responses`."""
        options = {"max_tokens": call.max_tokens, "temperature": call.temperature}
        for prompt, seed in call.rows:
            async with self._drawing:
                response = await self._engine.call("draw", call.prompts[prompt], seed, **options)
            yield response  # it gets its version before a pause can continue
            await asyncio.sleep(_SECONDS_PER_SAMPLE)

    async def _pause(self, request: Request) -> Response:
        self._is_open.clear()
        if request.query_params["mode"] == "keep" and not self._keeps:
            await self._drawing.acquire()
            self._keeps = True
        while self._num_answering and not self._keeps:
            await asyncio.sleep(0.005)
        return PlainTextResponse("")

    async def _resume(self, _: Request) -> Response:
        if self._keeps:
            self._keeps = False
            self._drawing.release()
        self._is_open.set()
        return PlainTextResponse("")

    async def _init(self, request: Request) -> Response:
        self._source = HttpSource(**(await request.json())["init_info"])
        return PlainTextResponse("")

    async def _start(self, _: Request) -> Response:
        self._spool.cleanup()
        self._spool, self._fetched = Spool(), []
        return PlainTextResponse("")

    async def _update(self, request: Request) -> Response:
        info = (await request.json())["update_info"]
        if info["stage"] == "load":
            await self._engine.call("load", self._fetched)
        else:
            assert self._source is not None, "init_weight_transfer_engine comes first"
            shards = [Shard.from_wire(shard) for shard in info["shards"]]
            self._fetched = await asyncio.to_thread(self._source.fetch, shards, Path(self._spool.name))
        return PlainTextResponse("")

    async def _finish(self, request: Request) -> Response:
        self._version = (await request.json() if await request.body() else {}).get("weight_version", self._version)
        return PlainTextResponse("")

    async def _relabel(self, request: Request) -> Response:
        self._version = (await request.json())["new_version"]
        return PlainTextResponse("")


def main() -> None:
    """Serve until told to stop."""
    host, port = env.require(env.HOST), env.require_port(env.PORT)
    app = Server(EngineProcess(Path(sys.argv[1]))).app
    uvicorn.run(app, host=host, port=port, log_level="warning", access_log=False)


if __name__ == "__main__":
    main()
