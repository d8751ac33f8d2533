"""The servers' endpoint for many rows, asked by the learner's own client; the engine is a fake that draws by seed.

Cases: rows as the engine drew them; what the engine is asked for; failed, aborted and mixed rows; bad calls by row and
field; a client that goes away; everything else passes through.
"""

import asyncio
import json
from collections.abc import AsyncGenerator, Callable
from types import SimpleNamespace
from typing import Any

import httpx2
import numpy as np
import pytest
from starlette.applications import Starlette
from starlette.responses import PlainTextResponse
from starlette.routing import Route
from vllm.exceptions import RetryableRequestError

from gvm_tasks.datatypes.completion import Completion, SampleRequest
from gvm_trainer.rollouts import samples_api
from gvm_trainer.rollouts.messages import NotDrawn, SamplingParams
from gvm_trainer.rollouts.servers import RolloutError
from gvm_vllm import samples_endpoint
from gvm_vllm.samples_endpoint import PATH, SamplesEndpoint

URL = "http://server"
PARAMS = SamplingParams(max_tokens=8, temperature=0.7, top_p=0.9)
GOOD = {"prompts": [[5, 6]], "rows": [[0, 1]], "max_tokens": 8, "temperature": 1.0, "top_p": 1.0}


class FakeEngine:
    """Draws seed % 5 + 1 tokens, the larger the seed the sooner; seeds over 900 misbehave."""

    def __init__(self) -> None:
        self.model_config = SimpleNamespace(max_model_len=16, get_vocab_size=lambda: 100)
        self.asked: list[tuple[dict[str, Any], Any, str]] = []
        self.aborted = 0
        self.versions = ["3"]

    async def generate(self, inputs: dict[str, Any], params: Any, request_id: str, **_: Any) -> AsyncGenerator[Any]:
        self.asked.append((inputs, params, request_id))
        try:
            if params.seed == 999:
                await asyncio.Event().wait()
            for _ in range(900 - params.seed):
                await asyncio.sleep(0)
        except asyncio.CancelledError:
            self.aborted += 1
            raise
        if params.seed == 901:
            raise RuntimeError("engine\nis dead")
        tokens = [inputs["prompt_token_ids"][0] + i for i in range(params.seed % 5 + 1)]
        output = SimpleNamespace(
            token_ids=tokens,
            logprobs=SimpleNamespace(logprobs=[float(np.float32(-0.1 * token)) for token in tokens]),
            finish_reason="abort" if params.seed == 902 else "stop",
            weight_versions=[SimpleNamespace(version=each, start=2 * at) for at, each in enumerate(self.versions)],
        )
        yield SimpleNamespace(outputs=[output])


def app_of(engine: FakeEngine) -> Starlette:
    app = Starlette(routes=[Route(PATH, lambda _: PlainTextResponse("mine"), methods=["GET"])])
    app.add_middleware(SamplesEndpoint)
    app.state.engine_client = engine
    app.state.openai_serving_models = SimpleNamespace(lora_requests={}, model_name=lambda: "policy")
    return app


def request(seed: int, *tokens: int) -> SampleRequest:
    return SampleRequest(token_ids=tokens, seed=seed)


def ask(engine: FakeEngine, *requests: SampleRequest) -> list[Completion | NotDrawn]:
    async def collect() -> list[Completion | NotDrawn]:
        async with httpx2.AsyncClient(transport=httpx2.ASGITransport(app_of(engine))) as http:
            answers = samples_api.stream(http, URL, requests, PARAMS, silence_seconds=5)
            return [answer async for answer in answers]

    return asyncio.run(collect())


def post(engine: FakeEngine, body: bytes) -> httpx2.Response:
    async def call() -> httpx2.Response:
        async with httpx2.AsyncClient(transport=httpx2.ASGITransport(app_of(engine)), base_url=URL) as http:
            return await http.post(PATH, content=body)

    return asyncio.run(call())


def test_rows_come_back_as_they_finish_with_ids_exact_logprobs_and_version() -> None:
    slow, fast = request(11, 5, 6), request(503, 40)

    first, second = ask(FakeEngine(), slow, fast)

    assert isinstance(first, Completion)
    assert isinstance(second, Completion)
    assert (first.request, second.request) == (fast, slow)
    assert (first.token_ids.tolist(), second.token_ids.tolist()) == ([40, 41, 42, 43], [5, 6])
    assert tuple(second.logprobs.tolist()) == (float(np.float32(-0.5)), float(np.float32(-0.6)))
    assert (first.finish_reason, first.policy_version) == ("stop", 3)


def test_the_engine_is_asked_for_each_row_with_its_own_seed_and_for_no_text() -> None:
    engine = FakeEngine()

    ask(engine, request(500, 5, 6), request(501, 5, 6), request(7, 9))

    assert [(inputs["prompt_token_ids"], params.seed) for inputs, params, _ in engine.asked] == [
        ([5, 6], 500),
        ([5, 6], 501),
        ([9], 7),
    ]
    assert len({name for _, _, name in engine.asked}) == 3
    params = engine.asked[0][1]
    assert (params.n, params.max_tokens, params.temperature, params.top_p) == (1, 8, 0.7, 0.9)
    assert (params.logprobs, params.prompt_logprobs, params.detokenize) == (0, None, False)


def test_a_row_that_fails_is_named_with_its_cause_and_the_others_are_drawn() -> None:
    failed, aborted, good = request(901, 5), request(902, 5), request(3, 5)

    answers = ask(FakeEngine(), failed, aborted, good)

    causes = {answer.request.seed: answer.cause for answer in answers if isinstance(answer, NotDrawn)}
    assert causes == {901: "RuntimeError: engine\nis dead", 902: "ended by 'abort'"}
    assert [answer.request for answer in answers if isinstance(answer, Completion)] == [good]


@pytest.mark.parametrize(
    ("versions", "cause"),
    [
        (["undefined"], "its weights are 'undefined', not those of a policy version"),
        ([], "it does not say which weights answered"),
    ],
)
def test_row_without_a_policy_version_is_not_returned(versions: list[str], cause: str) -> None:
    engine = FakeEngine()
    engine.versions = versions

    (answer,) = ask(engine, request(3, 5))

    assert answer == NotDrawn(request=request(3, 5), cause=cause, is_unversioned=versions == ["undefined"])


def test_a_row_says_at_which_token_the_weights_changed() -> None:
    engine = FakeEngine()
    engine.versions = ["3", "4"]

    (answer,) = ask(engine, request(3, 5))

    assert isinstance(answer, Completion)
    assert (answer.policy_version, answer.switches) == (3, ((2, 4),))


def test_spans_with_the_same_version_count_as_one_version() -> None:
    engine = FakeEngine()
    engine.versions = ["default", "default"]

    (answer,) = ask(engine, request(3, 5))

    assert isinstance(answer, Completion)
    assert answer.policy_version == -1


@pytest.mark.parametrize(
    ("change", "says"),
    [
        ({"rows": [[0, 1], [0, "x"]]}, "Expected `int`, got `str` - at `$.rows[1][1]`"),
        ({"rows": [[0, 1], [0, -1]]}, "Expected `int` >= 0 - at `$.rows[1][1]`"),
        ({"rows": [[0, 1], [0]]}, "Expected `array` of length 2 - at `$.rows[1]`"),
        ({"rows": [[0, 1], [1, 1]]}, "rows[1][0] is 1; the number of prompts is 1"),
        ({"rows": []}, "Expected `array` of length >= 1 - at `$.rows`"),
        ({"prompts": [[5], []]}, "Expected `array` of length >= 1 - at `$.prompts[1]`"),
        ({"prompts": [[5], [5, 100]]}, "prompts[1] holds token id 100; the vocabulary has 100 tokens"),
        ({"prompts": [[5] * 16]}, "prompts[0] has 16 tokens; with one to draw the model takes 16"),
        ({"max_tokens": 0}, "Expected `int` >= 1 - at `$.max_tokens`"),
        ({"top_p": 0}, "Expected `float` > 0.0 - at `$.top_p`"),
        ({"temperature": -1}, "Expected `float` >= 0.0 - at `$.temperature`"),
        ({"temperature": 2.5}, "temperature must be in [0, 2], got 2.5. (parameter=temperature, value=2.5)"),
        ({"logprobs": 3}, "Object contains unknown field `logprobs`"),
    ],
)
def test_a_bad_call_is_refused_in_one_line_that_names_row_and_field(change: dict[str, Any], says: str) -> None:
    engine = FakeEngine()

    response = post(engine, json.dumps(GOOD | change).encode())

    assert (response.status_code, response.text) == (400, f"{says}\n")
    assert engine.asked == []


def test_refusal_reaches_the_learner_with_the_server_message() -> None:
    with pytest.raises(
        RolloutError, match=r"http://server rejected a request \(400\): prompts\[0\] holds token id 100"
    ):
        ask(FakeEngine(), request(1, 100))


def test_oversized_request_body_is_refused_while_streaming() -> None:
    async def call() -> list[dict[str, Any]]:
        sent: list[dict[str, Any]] = []
        chunk = b" " * 2**24

        async def receive() -> dict[str, Any]:
            return {"type": "http.request", "body": chunk, "more_body": True}

        await run_app(FakeEngine(), receive, sent)
        return sent

    start, body = asyncio.run(call())

    assert start["status"] == 400
    assert body["body"] == b"the call is longer than 268435456 bytes: ask for fewer rows at a time\n"


def test_a_client_that_goes_away_leaves_no_row_running() -> None:
    engine = FakeEngine()
    rows = {"rows": [[0, 999], [0, 850], [0, 999]]}

    async def call() -> list[dict[str, Any]]:
        sent: list[dict[str, Any]] = []
        messages = [{"type": "http.request", "body": json.dumps(GOOD | rows).encode(), "more_body": False}]

        async def receive() -> dict[str, Any]:
            if messages:
                return messages.pop()
            while len(sent) < 2:  # until the one row that can be drawn has been sent
                await asyncio.sleep(0)
            return {"type": "http.disconnect"}

        async with asyncio.timeout(5):
            await run_app(engine, receive, sent)
        return sent

    start, row = asyncio.run(call())

    assert start["status"] == 200
    assert json.loads(row["body"])["row"] == 1
    assert engine.aborted == 2


def test_a_client_that_goes_away_in_mid_call_is_not_answered() -> None:
    engine = FakeEngine()

    async def call() -> list[dict[str, Any]]:
        sent: list[dict[str, Any]] = []
        messages = [{"type": "http.disconnect"}, {"type": "http.request", "body": b"{", "more_body": True}]

        async def receive() -> dict[str, Any]:
            return messages.pop()

        await run_app(engine, receive, sent)
        return sent

    assert asyncio.run(call()) == []
    assert engine.asked == []


def test_other_requests_pass_through() -> None:
    async def call() -> list[tuple[int, str]]:
        async with httpx2.AsyncClient(transport=httpx2.ASGITransport(app_of(FakeEngine())), base_url=URL) as http:
            answers = [await http.get(PATH), await http.post("/v1/completions")]
            return [(answer.status_code, answer.text) for answer in answers]

    assert asyncio.run(call()) == [(200, "mine"), (404, "Not Found")]


async def run_app(
    engine: FakeEngine, receive: Callable[[], Any], sent: list[dict[str, Any]], query: bytes = b""
) -> None:
    async def send(message: Any) -> None:
        sent.append(message)

    scope = {"type": "http", "method": "POST", "path": PATH, "headers": [], "query_string": query}
    await app_of(engine)(scope, receive, send)


def test_a_row_has_the_smaller_of_its_own_limit_and_that_of_the_call() -> None:
    engine = FakeEngine()

    ask(engine, *(SampleRequest(token_ids=(5,), seed=800, max_tokens=limit) for limit in (3, None, 20)))

    assert [params.max_tokens for _, params, _ in engine.asked] == [3, 8, 8]


@pytest.mark.parametrize(("progress", "num_beats"), [([1, 2, 3, 4], 4), ([7, 7, 7, 7], 1)], ids=["busy", "stuck"])
def test_waiting_call_gets_heartbeats_while_the_engine_makes_progress(monkeypatch, progress, num_beats) -> None:
    async def call() -> list[dict[str, Any]]:
        sent: list[dict[str, Any]] = []
        messages = [{"type": "http.request", "body": json.dumps(GOOD | {"rows": [[0, 999]]}).encode()}]
        counts, is_over = [*progress], asyncio.Event()

        def num_processed() -> int:
            if not counts:
                is_over.set()
            return counts.pop(0) if counts else progress[-1]

        async def receive() -> dict[str, Any]:
            if messages:
                return messages.pop()
            await is_over.wait()
            return {"type": "http.disconnect"}

        monkeypatch.setattr(samples_endpoint, "num_processed", num_processed)
        async with asyncio.timeout(5):
            await run_app(FakeEngine(), receive, sent, b"heartbeat=0.005")
        return sent

    _, *beats = asyncio.run(call())

    assert [beat["body"] for beat in beats] == [b"\n"] * num_beats
    assert samples_api.AnswerReader([request(999, 5)], max_tokens=8).feed(b"\n" * num_beats) == []


class PausedEngine(FakeEngine):
    """Rejects requests as vLLM 0.33 does, until it has been asked `num_questions` times whether it is paused."""

    def __init__(self, num_questions: int, *, always_rejects: bool = False) -> None:
        super().__init__()
        self.num_questions, self.always_rejects = num_questions, always_rejects
        self.num_rejected = 0

    async def is_paused(self) -> bool:
        await asyncio.sleep(0)
        self.num_questions -= 1
        return self.num_questions > 0

    async def generate(self, *arguments: Any, **options: Any) -> AsyncGenerator[Any]:
        if self.num_questions > 0 or self.always_rejects:
            self.num_rejected += 1
            raise RetryableRequestError("Generation is paused. Please retry after it resumes.")
        async for output in super().generate(*arguments, **options):
            yield output


@pytest.mark.parametrize("num_questions", [1, 3], ids=["it has just resumed", "it resumes later"])
def test_rows_that_a_paused_engine_rejects_are_drawn_when_it_resumes(num_questions: int) -> None:
    engine = PausedEngine(num_questions)
    answers = ask(engine, *(request(seed, 5, 6) for seed in range(890, 898)))
    assert [type(answer) for answer in answers] == [Completion] * 8
    assert engine.num_rejected == 8


def test_a_rejection_without_a_pause_is_an_error_of_the_row() -> None:
    engine = PausedEngine(0, always_rejects=True)
    (answer,) = ask(engine, request(890, 5, 6))
    assert isinstance(answer, NotDrawn)
    assert (answer.cause.partition(":")[0], engine.num_rejected) == ("RetryableRequestError", 2)
