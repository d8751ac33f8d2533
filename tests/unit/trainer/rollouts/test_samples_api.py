"""The learner's side of /gvm/v1/samples: what it asks, and what it makes of good, broken and foreign answers."""

import asyncio
import base64
import json
from collections.abc import Callable, Coroutine
from typing import Any

import httpx2
import numpy as np
import pytest
from drawn_samples import plain

from gvm_tasks.datatypes.completion import Completion, SampleRequest
from gvm_trainer.rollouts import samples_api
from gvm_trainer.rollouts.messages import NotDrawn, SamplingParams, Stop, UnusableAnswerError
from gvm_trainer.rollouts.samples_api import AnswerReader, call_body, silence_limit
from gvm_trainer.rollouts.servers import RolloutError

PARAMS = SamplingParams(max_tokens=8)


def request(seed: int, *tokens: int) -> SampleRequest:
    return SampleRequest(token_ids=tokens or (5,), seed=seed)


def line(row: int, /, **changes: Any) -> bytes:
    fields = {
        "row": row,
        "token_ids": [7, 8],
        "logprobs": base64.b64encode(np.array([-0.5, -0.25], "<f4").tobytes()).decode(),
        "finish_reason": "length",
        "weight_versions": ["4"],
    }
    return json.dumps(fields | changes).encode() + b"\n"


REQUESTS = [request(1), request(2), request(3)]
WHOLE = line(2) + b'{"row": 0, "error": "aborted"}\n' + line(1) + b'{"end": 3}\n'


def read(*chunks: bytes) -> list[Completion | NotDrawn]:
    reader = AnswerReader(REQUESTS, max_tokens=8)
    answers = [answer for chunk in chunks for answer in reader.feed(chunk)]
    reader.close()
    return answers


def test_token_ids_of_a_prompt_are_sent_once() -> None:
    requests = [request(1, 5, 6), request(9, 7), request(2, 5, 6)]

    assert call_body(requests, SamplingParams(max_tokens=80, temperature=0.5, top_p=0.9), Stop(token_ids=(3,))) == {
        "prompts": [(5, 6), (7,)],
        "rows": [(0, 1), (1, 9), (0, 2)],
        "max_tokens": 80,
        "temperature": 0.5,
        "top_p": 0.9,
        "stop_token_ids": [3],
        "stop": [],
        "row_max_tokens": [],
        "images": [],
        "places": [],
    }


def test_rows_in_any_order_find_their_requests() -> None:
    third, first, second = read(WHOLE)

    assert (third.token_ids.dtype, third.logprobs.dtype) == (np.int32, np.float32)
    assert plain(third) == plain(
        Completion(
            request=REQUESTS[2], token_ids=(7, 8), logprobs=(-0.5, -0.25), finish_reason="length", policy_version=4
        )
    )
    assert first == NotDrawn(request=REQUESTS[0], cause="aborted")
    assert second.request == REQUESTS[1]


@pytest.mark.parametrize("size", [1, 2, 7, 64])
def test_it_does_not_matter_how_the_answer_is_cut_into_chunks(size: int) -> None:
    assert plain(read(*(WHOLE[i : i + size] for i in range(0, len(WHOLE), size)))) == plain(read(WHOLE))


def test_an_answer_cut_off_anywhere_is_noticed_and_whole_rows_before_the_cut_are_kept() -> None:
    for cut in range(len(WHOLE)):
        reader = AnswerReader(REQUESTS, max_tokens=8)
        kept = reader.feed(WHOLE[:cut])
        assert plain(kept) == plain(read(WHOLE)[: len(kept)])
        assert len(kept) == WHOLE[:cut].count(b"\n")
        with pytest.raises(UnusableAnswerError, match=rf"broke off with {3 - len(kept)} of 3 samples to come"):
            reader.close()


@pytest.mark.parametrize(
    ("answer", "says"),
    [
        (line(1) + line(1), "sent row 1, which was not asked for or came before"),
        (line(3), "sent row 3, which was not asked for"),
        (line(1, row="1"), "sent row 1, which was not asked for"),
        (line(1, row=[]), "is not a sample"),
        (line(1, token_ids=[7]), "2 logprobs for 1 tokens"),
        (line(1, token_ids=None), "is not a sample"),
        (line(1, token_ids=[7, 2**40]), "is not a sample"),
        (line(1, token_ids=[[7], [8]]), "is not a sample"),
        (line(1, logprobs="@@@@"), "is not a sample.*logprobs"),
        (line(1, logprobs="AAA="), "is not a sample"),
        (line(1, finish_reason="abort"), "finish_reason 'abort'"),
        (line(1).replace(b"weight_versions", b"versions"), "weight_versions"),
        (b"<html>502 Bad Gateway</html>\n", "is not a sample.*502 Bad Gateway"),
        (b"[1, 2]\n", "is not a sample"),
        (b"\xff\xfe\n", "is not a sample"),
        (b" \n", "is not a sample"),
        (b"x" * 5000, "sent a line of more than 4352 bytes"),
        (line(1) + b'{"end": 3}\n', "ended after 3 rows with 2 of 3 samples to come"),
        (line(0) + line(1) + line(2) + b'{"end": 2}\n', "ended after 2 rows with 0 of 3"),
        (WHOLE + line(1), "went on after its end"),
    ],
)
def test_unusable_answer_is_quoted_in_the_error(answer: bytes, says: str) -> None:
    with pytest.raises(UnusableAnswerError, match=says):
        read(answer)


def test_a_long_response_may_be_silent_for_longer() -> None:
    assert silence_limit(80, floor_seconds=60) == 60
    assert silence_limit(32_768, floor_seconds=60) == pytest.approx(3276.8)


async def collect(http: httpx2.AsyncClient, url: str, *, silence_seconds: float = 5) -> list[Any]:
    """The samples that came, and the error that ended the stream, if one did."""
    came: list[Any] = []
    try:
        async for answer in samples_api.stream(http, url, REQUESTS, PARAMS, silence_seconds=silence_seconds):
            came.append(answer.request.seed)  # noqa: PERF401  # what came before an error stays
    except (httpx2.HTTPError, UnusableAnswerError, RolloutError) as error:
        came.append(error)
    return came


Behaviour = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Coroutine[Any, Any, None]]


def exchange(behave: Behaviour, *, silence_seconds: float = 5) -> list[Any]:
    """What `stream` makes of a server that behaves so after its head."""
    served: list[asyncio.Task[None]] = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
        await behave(reader, writer)
        writer.close()
        await writer.wait_closed()

    async def run() -> list[Any]:
        server = await asyncio.start_server(lambda r, w: served.append(asyncio.create_task(serve(r, w))), "127.0.0.1")
        port = server.sockets[0].getsockname()[1]
        async with server, httpx2.AsyncClient(trust_env=False) as http:
            came = await collect(http, f"http://127.0.0.1:{port}", silence_seconds=silence_seconds)
        await asyncio.gather(*served)
        return came

    return asyncio.run(run())


def chunk(data: bytes) -> bytes:
    return b"%x\r\n%s\r\n" % (len(data), data)


def test_a_server_that_dies_in_mid_answer_leaves_the_samples_that_came() -> None:
    async def die(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(chunk(line(2)) + chunk(line(0)[:20]))
        await writer.drain()

    third, error = exchange(die)

    assert third == 3
    assert isinstance(error, httpx2.RemoteProtocolError)


def test_an_answer_that_ends_early_by_the_rules_of_http_is_noticed_too() -> None:
    async def end(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(chunk(line(2)) + chunk(b""))
        await writer.drain()

    third, error = exchange(end)

    assert third == 3
    assert "broke off with 2 of 3 samples to come" in str(error)


def test_silent_stream_times_out_after_delivering_earlier_samples() -> None:
    async def stall(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(chunk(line(2)))
        await writer.drain()
        await reader.read()  # until the client gives up

    third, error = exchange(stall, silence_seconds=0.05)

    assert third == 3
    assert isinstance(error, httpx2.ReadTimeout)


@pytest.mark.parametrize(
    ("status", "expected", "says"),
    [
        (400, RolloutError, r"rollout server http://s rejected a request \(400\): rows\[1\] is bad"),
        (404, RolloutError, r"rejected a request \(404\)"),
        (429, httpx2.HTTPStatusError, "429"),
        (503, httpx2.HTTPStatusError, "503"),
    ],
)
def test_a_refusal_is_final_and_an_overload_is_not(status: int, expected: type[Exception], says: str) -> None:
    async def run() -> list[Any]:
        transport = httpx2.MockTransport(lambda _: httpx2.Response(status, text="rows[1] is bad\n"))
        async with httpx2.AsyncClient(transport=transport) as http:
            return await collect(http, "http://s")

    (error,) = asyncio.run(run())

    assert type(error) is expected
    with pytest.raises(expected, match=says):
        raise error
