"""`POST /gvm/v1/samples`: draws many samples in one call, and returns each as soon as it is finished.

This is ASGI middleware for vLLM's `--middleware`. It passes all other requests through. If a client disconnects,
nothing keeps running. `samples_wire` defines the format.

Each row costs the API server one engine request and one line. Token IDs are only converted to text to look for stop
strings, and the engine's output is kept as plain lists until the row is finished.
"""

import asyncio
from typing import TYPE_CHECKING, Any
from uuid import uuid4

import msgspec
from starlette.datastructures import State
from starlette.requests import ClientDisconnect, Request
from starlette.responses import JSONResponse, PlainTextResponse
from starlette.types import ASGIApp, Receive, Scope, Send
from vllm.exceptions import RetryableRequestError, VLLMClientError
from vllm.sampling_params import RequestOutputKind, SamplingParams

from gvm_tasks.datatypes.constraint import ConstraintError
from gvm_vllm import fingerprints_endpoint, samples_wire
from gvm_vllm.engine_facts import describe, num_processed
from gvm_vllm.image_inputs import ImageInputs
from gvm_vllm.samples_grammar import NO_TOKEN_FITS, Grammars
from gvm_vllm.samples_wire import Allowed, BadCallError, Call, EndLine, ErrorLine, Options, SampleLine
from gvm_vllm.served_adapter import policy_adapter

if TYPE_CHECKING:
    from vllm.engine.protocol import EngineClient
    from vllm.outputs import CompletionOutput

PATH = "/gvm/v1/samples"
INFO_PATH = "/gvm/v1/info"
_ALIVE = b"\n"
_PAUSED_SECONDS = 0.05
"""Time between two questions whether a paused engine has resumed."""


class SamplesEndpoint:
    """Answers `PATH`, `INFO_PATH` and the route of fingerprints, and passes all other requests to vLLM's routes."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app
        self._grammars: Grammars | None = None

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request (ASGI)."""
        route = (scope.get("method"), scope.get("path"))
        if route == ("POST", PATH):
            await self._sample(scope, receive, send)
        elif route == ("GET", INFO_PATH):
            await JSONResponse(describe(scope["app"].state.engine_client.vllm_config))(scope, receive, send)
        elif route == ("GET", fingerprints_endpoint.PATH):
            copies = await fingerprints_endpoint.of_server(scope["app"].state.engine_client)
            await JSONResponse(copies)(scope, receive, send)
        else:
            await self._app(scope, receive, send)

    async def _sample(self, scope: Scope, receive: Receive, send: Send) -> None:
        state = scope["app"].state
        self._grammars = self._grammars or Grammars(state.engine_client)
        try:
            options = samples_wire.read_options(scope["query_string"])
            call = samples_wire.read_call(await _read_body(Request(scope, receive)), state.engine_client.model_config)
            answer = _Answer(state, call, options, self._grammars)
        except (BadCallError, VLLMClientError) as error:
            line = " ".join(str(error).split())
            await PlainTextResponse(f"{line}\n", status_code=400)(scope, receive, send)
        except ClientDisconnect:
            return
        else:
            await answer.stream(receive, send)


class _Answer:
    """A call in progress: one task per row, whose lines go into one queue."""

    def __init__(self, state: State, call: Call, options: Options, grammars: Grammars) -> None:
        self._engine: EngineClient = state.engine_client
        self._grammars = grammars
        self._call, self._options, self._adapter = call, options, policy_adapter(state)
        self._params = [_sampling_params(call, row) for row in range(len(call.rows))]
        self._inputs = ImageInputs(self._engine, call)
        self._asking = asyncio.Lock()  # one row at a time asks whether the engine is paused
        self._name = f"gvm-{uuid4().hex[:16]}"
        # There is at most one line per row, and the number of rows is limited, so a slow client only affects itself.
        self._lines: asyncio.Queue[bytes] = asyncio.Queue()

    async def stream(self, receive: Receive, send: Send) -> None:
        tasks = [asyncio.create_task(self._draw(row)) for row in range(len(self._call.rows))]
        tasks.append(asyncio.create_task(self._watch(receive)))
        if self._options.heartbeat is not None:
            tasks.append(asyncio.create_task(self._send_heartbeats(self._options.heartbeat)))
        try:
            headers = [(b"content-type", b"application/x-ndjson")]
            await send({"type": "http.response.start", "status": 200, "headers": headers})
            num_left = len(self._call.rows)
            while num_left:
                lines = [await self._lines.get()]
                lines += (self._lines.get_nowait() for _ in range(self._lines.qsize()))
                num_left -= len(lines) - lines.count(_ALIVE)
                await send({"type": "http.response.body", "body": b"".join(lines), "more_body": True})
            await send({"type": "http.response.body", "body": samples_wire.write_line(EndLine(len(self._call.rows)))})
        except asyncio.QueueShutDown:  # the client has disconnected
            return
        finally:
            tasks += self._inputs.tasks.values()
            for task in tasks:
                task.cancel()  # which aborts its row in the engine
            await asyncio.gather(*tasks, return_exceptions=True)

    async def _watch(self, receive: Receive) -> None:
        while (await receive())["type"] != "http.disconnect":
            pass
        self._lines.shutdown(immediate=True)

    async def _send_heartbeats(self, seconds: float) -> None:
        """Tell the client that the engine is working, because its rows may wait long behind those of other calls."""
        before = None
        while True:
            await asyncio.sleep(seconds)
            if (now := num_processed()) != before and self._lines.empty():
                self._lines.put_nowait(_ALIVE)
            before = now

    async def _draw(self, row: int) -> None:
        try:
            line = await self._generate_after_pauses(row)
        except ConstraintError as error:
            line = ErrorLine(row, str(error), is_refused=True)
        except Exception as error:  # noqa: BLE001  # the client must learn of every failure
            line = ErrorLine(row, f"{type(error).__name__}: {error}")
        self._lines.put_nowait(samples_wire.write_line(line))

    async def _generate_after_pauses(self, row: int) -> SampleLine | ErrorLine:
        """Hold a row while the engine is paused for a weight sync. vLLM 0.32 does that; later releases reject it."""
        may_have_resumed = True
        while True:
            try:
                return await self._generate(row)
            except RetryableRequestError:
                # The pause may have ended just after the rejection. A second one without a pause has another cause.
                if await self._wait_while_paused():
                    may_have_resumed = True
                elif may_have_resumed:
                    may_have_resumed = False
                else:
                    raise

    async def _wait_while_paused(self) -> bool:
        """Returns whether the engine was paused. The client has the deadline: its departure cancels the wait."""
        was_paused = False
        async with self._asking:
            while await self._engine.is_paused():
                was_paused = True
                await asyncio.sleep(_PAUSED_SECONDS)
        return was_paused

    async def _generate(self, row: int) -> SampleLine | ErrorLine:
        constraint = self._call.constraint(row)
        grammar = None if constraint is None else await self._grammars.of(constraint)
        if grammar is None:
            return _line(row, await self._ask_engine(row))

        self._params[row].structured_outputs = grammar.params()
        output = await self._ask_engine(row, reasoning_ended=True)  # the grammar itself lets the model reason
        if output.finish_reason == "error":  # the engine has drawn a token that the grammar rejects
            raise ConstraintError(NO_TOKEN_FITS)
        line = _line(row, output)
        if isinstance(line, ErrorLine):
            return line
        allowed = await self._grammars.allowed(grammar, self._params[row], output.token_ids)
        return msgspec.structs.replace(line, allowed=Allowed(allowed.sets, allowed.indices.tolist()))

    async def _ask_engine(self, row: int, **options: Any) -> CompletionOutput:
        prompt, _ = self._call.rows[row]
        inputs = await self._inputs.engine_input(prompt)
        options |= {"lora_request": self._adapter, "priority": -1 if row < self._options.urgent else 0}
        async for output in self._engine.generate(inputs, self._params[row], f"{self._name}-{row}", **options):
            last = output.outputs[0]
        return last


def _line(row: int, output: CompletionOutput) -> SampleLine | ErrorLine:
    if output.finish_reason not in ("stop", "length"):
        return ErrorLine(row, f"ended by {output.finish_reason!r}")
    logprobs = output.logprobs.logprobs  # flat: one number per token
    if len(logprobs) != len(output.token_ids):
        return ErrorLine(row, f"{len(logprobs)} logprobs for {len(output.token_ids)} tokens")
    spans = output.weight_versions or []
    versions, switches = [span.version for span in spans], [span.start for span in spans[1:]]
    return SampleLine(
        row, output.token_ids, samples_wire.pack_logprobs(logprobs), output.finish_reason, versions, switches
    )


def _sampling_params(call: Call, row: int) -> SamplingParams:
    return SamplingParams(
        seed=call.rows[row][1],
        max_tokens=call.limit(row),
        temperature=call.temperature,
        top_p=call.top_p,
        top_k=call.top_k,
        stop_token_ids=call.stop_token_ids,
        stop=call.stop,
        logprobs=0,  # only the drawn token's own
        flat_logprobs=True,
        detokenize=bool(call.stop),
        # Stop strings may contain special tokens.
        skip_special_tokens=False,
        spaces_between_special_tokens=False,
        output_kind=RequestOutputKind.FINAL_ONLY,
        skip_clone=True,  # used by a single request
    )


async def _read_body(request: Request) -> bytes:
    """Raises BadCallError if it is too long, and ClientDisconnect."""
    body = bytearray()
    async for chunk in request.stream():
        body += chunk
        if len(body) > samples_wire.MAX_BODY_BYTES:
            raise BadCallError(
                f"the call is longer than {samples_wire.MAX_BODY_BYTES} bytes: ask for fewer rows at a time"
            )
    return bytes(body)
