"""The learner's side against real vLLM servers on the CPU, one per weight-transfer backend.

Cases: ids in and out with EOS; logprobs equal to transformers'; one call of n = n calls; sync by http and by
filesystem, of all weights or an adapter, merged or by vLLM's LoRA support; the server's own version; broken transfers;
a version that a restarted server does not have. Many rows in one call: the samples of vLLM's own endpoints, whatever
the company; a client that goes away; the version of each row.
"""

import asyncio
import base64
import functools
import json
import os
import signal
import subprocess
from collections.abc import Callable, Coroutine, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple
from unittest import mock

import httpx2
import numpy as np
import psutil
import pytest
import torch
from drawn_samples import rollout_of
from listed_weights import ListedWeights
from probes import containers
from prometheus_client.parser import text_string_to_metric_families
from tokenizers import Tokenizer, decoders, models, pre_tokenizers
from transformers import AutoTokenizer, PreTrainedTokenizerFast, Qwen2Config, Qwen2ForCausalLM
from vllm_servers import start_server

from gvm_api.resolved import CPU_BLOCK_SIZE
from gvm_api.spec import JobSpec, LoraSpec, RewardSpec
from gvm_cli.run.ports import free_ports
from gvm_operator.children.containers import ADAPTER_MIDDLEWARE
from gvm_tasks.datatypes.completion import Completion, SampleRequest
from gvm_tasks.datatypes.samples import Group, Prompt, Rollout, TrainingSample
from gvm_tasks.rewards.response_text import ResponseText
from gvm_trainer.engine.fingerprint import fingerprint
from gvm_trainer.engine.model.adapter import add_adapter, weights
from gvm_trainer.extensions.teacher.server import TeacherServer
from gvm_trainer.records.prefix_cache import tokens_prefilled
from gvm_trainer.rollouts import samples_api
from gvm_trainer.rollouts.client import RolloutClient
from gvm_trainer.rollouts.messages import NotDrawn, SamplingParams, Stop
from gvm_trainer.rollouts.servers import RolloutError
from gvm_trainer.weight_sync.arrival import Arrival
from gvm_trainer.weight_sync.contract import WeightSync, WeightSyncError
from gvm_trainer.weight_sync.control import ServerControl
from gvm_trainer.weight_sync.fingerprints import Fingerprinted
from gvm_trainer.weight_sync.parity import Difference
from gvm_trainer.weight_sync.shards import Shard
from gvm_trainer.weight_sync.staged import FilesystemWeightSync, HttpWeightSync
from gvm_vllm import engine_facts

pytestmark = pytest.mark.servers


EOS = 1
PROMPT = Prompt(id="0", text="2+3=", token_ids=(5, 13, 6, 17), answer="5")


@dataclass(frozen=True)
class Servers:
    """One server for each backend; both serve the policy in `path`."""

    path: Path
    http: str
    filesystem: str
    http_pid: int


@pytest.fixture(scope="module")
def servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Servers]:
    root = tmp_path_factory.mktemp("servers")
    save_policy(root / "policy")
    ports = free_ports(2)
    processes = [
        start_server(root / "policy", port, backend, root / f"{backend}.log", "--block-size", str(CPU_BLOCK_SIZE))
        for port, backend in zip(ports, ("gvm_http", "gvm_filesystem"), strict=True)
    ]
    urls = [f"http://127.0.0.1:{port}" for port in ports]
    try:
        asyncio.run(wait_until_ready(urls))
        yield Servers(root / "policy", *urls, processes[0].pid)
    finally:
        for process in processes:
            os.killpg(process.pid, signal.SIGTERM)
        for process in processes:
            process.wait(timeout=60)


async def wait_until_ready(urls: Sequence[str]) -> None:
    async with open_client(urls) as client:
        await client.wait_until_ready(600)


def save_policy(path: Path) -> None:
    characters = "0123456789+-*/=;#,.?!()"
    vocab = {"<pad>": 0, "<eos>": EOS, "<bos>": 2} | {c: 3 + i for i, c in enumerate(characters)}
    vocab |= {f"<{i}>": i for i in range(len(vocab), 32)}
    tokenizer = Tokenizer(models.WordLevel(vocab, unk_token="<pad>"))
    tokenizer.pre_tokenizer = pre_tokenizers.Split("", "isolated")
    tokenizer.decoder = decoders.Fuse()
    wrapped = PreTrainedTokenizerFast(  # type: ignore[no-untyped-call]  # transformers types it in part
        tokenizer_object=tokenizer, eos_token="<eos>", pad_token="<pad>"
    )
    wrapped.save_pretrained(path)
    torch.manual_seed(0)
    config = Qwen2Config(
        vocab_size=32,
        hidden_size=128,
        intermediate_size=384,
        num_hidden_layers=4,
        num_attention_heads=4,
        num_key_value_heads=2,
        tie_word_embeddings=True,
        eos_token_id=EOS,
        pad_token_id=0,
        initializer_range=0.08,
    )
    Qwen2ForCausalLM(config).save_pretrained(path)  # type: ignore[no-untyped-call]  # as above


def load_policy(path: Path, *, noise: float = 0.0, seed: int = 0) -> Qwen2ForCausalLM:
    """The policy that the servers started with, every weight moved by Gaussian noise."""
    model: Qwen2ForCausalLM = Qwen2ForCausalLM.from_pretrained(path, dtype=torch.float32)
    generator = torch.Generator().manual_seed(seed)
    with torch.no_grad():
        for parameter in model.parameters():
            parameter.add_(noise * torch.randn(parameter.shape, generator=generator))
    return model


def with_adapter(path: Path, *, seed: int) -> Qwen2ForCausalLM:
    """The policy that the servers started with, and an adapter that changes it."""
    torch.manual_seed(seed)
    model = load_policy(path)
    add_adapter(model, LoraSpec(rank=4))
    with torch.no_grad():
        for name, parameter in model.named_parameters():
            if ".lora_B." in name:
                parameter.normal_(0.0, 0.05)
    return model


def adapter_of(model: Qwen2ForCausalLM) -> ListedWeights:
    return ListedWeights((weight.name, weight.read()) for weight in weights(model, trained_only=True))


def score(model: Qwen2ForCausalLM, tokens: Sequence[int]) -> list[float]:
    with torch.no_grad():
        logits = model(torch.tensor([tokens])).logits[0, :-1]
    chosen = logits.log_softmax(-1).gather(1, torch.tensor(tokens[1:])[:, None])
    return [float(logprob) for logprob in chosen]


def open_client(urls: Sequence[str], **settings: Any) -> RolloutClient:
    defaults: dict[str, Any] = {"max_tokens": 48, "concurrency": 64, "timeout_seconds": 60, "retries": 1}
    return RolloutClient(urls, **(defaults | settings))


async def collect(
    client: RolloutClient, requests: Sequence[SampleRequest], params: SamplingParams | None = None
) -> list[Completion]:
    async with client.stream(params) as stream:
        return await asyncio.gather(*(stream.draw(request) for request in requests))


def draw(servers: Servers, url: str, count: int, *, params: SamplingParams | None = None) -> list[Completion]:
    async def run() -> list[Completion]:
        async with open_client(
            [url],
        ) as client:
            return await collect(client, sample_requests(count), params)

    return asyncio.run(run())


def sample_requests(count: int) -> list[SampleRequest]:
    return [SampleRequest(token_ids=PROMPT.token_ids, seed=500 + i) for i in range(count)]


@functools.cache
def decoder(path: Path) -> ResponseText:
    return ResponseText(AutoTokenizer.from_pretrained(path), RewardSpec())


def text_of(servers: Servers, completion: Completion) -> str:
    prompt = Prompt(id="", text="", token_ids=completion.request.token_ids, answer="")
    return decoder(servers.path).read(prompt, completion.token_ids, is_cut_off=completion.finish_reason != "stop")[0]


def compare(servers: Servers, url: str, model: Qwen2ForCausalLM) -> Difference:
    gaps = np.concatenate(
        [
            abs(c.logprobs - score(model, (*PROMPT.token_ids, *c.token_ids.tolist()))[len(PROMPT.token_ids) - 1 :])
            for c in draw(servers, url, 4)
        ]
    )
    return Difference(gaps.mean(), gaps.max(), len(gaps))


async def call[T](url: str, step: Callable[[ServerControl], Coroutine[Any, Any, T]]) -> T:
    async with httpx2.AsyncClient() as http:
        return await step(ServerControl(http, url, timeout_seconds=10))


def version_of(url: str) -> str:
    return asyncio.run(call(url, lambda control: control.version()))


def http_sync(url: str, directory: Path) -> WeightSync:
    return HttpWeightSync(
        [url], directory=directory, advertise_host="127.0.0.1", bind_host="127.0.0.1", port=0, timeout_seconds=30
    )


def open_sync(backend: str, servers: Servers, directory: Path) -> WeightSync:
    if backend == "http":
        return http_sync(servers.http, directory)
    return FilesystemWeightSync([servers.filesystem], directory=directory, timeout_seconds=30)


def push(sync: WeightSync, model: Qwen2ForCausalLM, version: int) -> None:
    asyncio.run(sync.push(ListedWeights((n, p.detach()) for n, p in model.named_parameters()), version))


def test_token_ids_come_back_with_eos_its_logprob_and_the_version(servers: Servers) -> None:
    completions = draw(servers, servers.http, 64)

    stopped = [c for c in completions if c.finish_reason == "stop"]
    assert [c.request for c in completions] == sample_requests(64)
    assert 5 < len(stopped) < 64
    assert all(c.token_ids[-1] == EOS and EOS not in c.token_ids[:-1] for c in stopped)
    assert all("<eos>" not in text_of(servers, c) for c in completions)
    assert all(len(c.token_ids) == 48 and EOS not in c.token_ids for c in completions if c not in stopped)
    assert {c.policy_version for c in completions} <= {-1, 0, 1, 2, 3}


def test_logprobs_of_samples_are_those_of_transformers(servers: Servers) -> None:
    model = load_policy(servers.path, noise=0.02, seed=1)
    sync = FilesystemWeightSync([servers.filesystem], directory=servers.path.parent / "own", timeout_seconds=30)
    push(sync, model, 1)

    for completion in draw(servers, servers.filesystem, 8):
        expected = score(model, (*PROMPT.token_ids, *completion.token_ids.tolist()))[len(PROMPT.token_ids) - 1 :]
        assert completion.logprobs == pytest.approx(expected, abs=1e-4)


def teacher_job(url: str, *, max_response_tokens: int = 48, **teacher: str) -> JobSpec:
    return JobSpec.model_validate(
        {
            "model": {"path": "m"},
            "dataset": {"path": "d", "maxPromptTokens": 8},
            "algorithm": {"teacher": {"url": url, **teacher}, "rewardWeight": 0},
            "allocation": {"policy": "uniform"},
            "rollout": {"maxResponseTokens": max_response_tokens},
        }
    )


async def taught(spec: JobSpec, tokenizer: Any, samples: Sequence[TrainingSample] = ()) -> list[TrainingSample]:
    spec = spec.model_copy(update={"model": spec.model.model_copy(update={"path": tokenizer.name_or_path})})
    async with TeacherServer(spec, tokenizer) as teacher:
        await teacher.check()
        return await teacher.score_samples(samples)


def test_a_server_as_a_teacher_gives_the_logprobs_of_transformers(servers: Servers, tmp_path: Path) -> None:
    model = load_policy(servers.path, noise=0.02, seed=2)
    push(open_sync("filesystem", servers, tmp_path), model, 2)
    rollouts = [rollout_of("rejected", token_ids=tokens) for tokens in ((7, 8, 9, 20, EOS), (EOS,))]
    samples = [TrainingSample.of(PROMPT, rollout, advantage=0.0, weight=1.0) for rollout in rollouts]
    for sample in asyncio.run(
        taught(teacher_job(servers.filesystem), PreTrainedTokenizerFast.from_pretrained(servers.path), samples)
    ):
        expected = score(model, (*PROMPT.token_ids, *sample.response_token_ids.tolist()))[len(PROMPT.token_ids) - 1 :]
        assert sample.teacher_logprobs == pytest.approx(expected, abs=1e-4)


def test_a_server_that_does_not_suit_the_policy_is_refused_as_a_teacher(servers: Servers) -> None:
    same, longer = (PreTrainedTokenizerFast.from_pretrained(servers.path) for _ in range(2))
    longer.add_tokens(["<think>"])
    for spec, tokenizer, says in (
        (teacher_job(servers.http), longer, f"another vocabulary than the policy: token {len(same)} is '' for the"),
        (
            teacher_job(servers.http),
            PreTrainedTokenizerFast.from_pretrained(servers.path, eos_token="#"),
            "not end a response",
        ),
        (teacher_job(servers.http, model="large"), same, "teacher.model: is large, but the server has policy"),
        (teacher_job(servers.http, max_response_tokens=248), same, "takes 256 tokens, but .* needs 257"),
    ):
        with pytest.raises(ValueError, match=says):
            asyncio.run(taught(spec, tokenizer))


def test_samples_drawn_together_and_alone_are_the_same(servers: Servers) -> None:
    together = draw(servers, servers.http, 8)
    alone = [draw_rows(servers.http, [request])[request] for request in sample_requests(8)]

    assert [c.token_ids.tolist() for c in together] == [row.token_ids.tolist() for row in alone]
    assert len({tuple(c.token_ids) for c in together}) == 8


def test_greedy_samples_take_the_likeliest_token(servers: Servers) -> None:
    first, second = draw(servers, servers.http, 2, params=SamplingParams(max_tokens=8, temperature=0.0))

    assert first.token_ids.tolist() == second.token_ids.tolist()
    assert len(first.token_ids) <= 8


def test_top_k_limits_the_tokens_that_are_drawn(servers: Servers) -> None:
    def first_tokens(top_k: int | None) -> set[int]:
        params = SamplingParams(max_tokens=1, temperature=2.0, top_k=top_k)
        return {int(each.token_ids[0]) for each in draw(servers, servers.http, 64, params=params)}

    assert len(first_tokens(1)) == 1 < len(first_tokens(None))


@pytest.mark.parametrize("backend", ["http", "filesystem"])
def test_a_sync_puts_the_learners_weights_in_place_under_their_version(
    servers: Servers, tmp_path: Path, backend: str
) -> None:
    url = servers.http if backend == "http" else servers.filesystem
    sync = open_sync(backend, servers, tmp_path / "weights")
    older, newer = (load_policy(servers.path, noise=0.02, seed=seed) for seed in (2, 3))
    push(sync, older, 2)
    before = draw(servers, url, 8)

    push(sync, newer, 3)
    after = draw(servers, url, 8)

    assert compare(servers, url, newer).max_abs < 1e-4
    assert compare(servers, url, older).max_abs > 0.05
    assert {c.policy_version for c in before} == {2}
    assert {c.policy_version for c in after} == {3}
    assert [c.logprobs.tolist() for c in before] != [c.logprobs.tolist() for c in after]
    sync.close()


def test_an_adapter_sent_alone_is_merged_into_what_the_server_started_with(servers: Servers, tmp_path: Path) -> None:
    sync = open_sync("filesystem", servers, tmp_path / "weights")
    push(sync, load_policy(servers.path, noise=0.02, seed=11), 20)
    model = with_adapter(servers.path, seed=0)

    adapter = adapter_of(model)
    asyncio.run(sync.push(adapter, 21))

    assert compare(servers, servers.filesystem, model).max_abs < 1e-4
    assert compare(servers, servers.filesystem, load_policy(servers.path)).max_abs > 0.05
    foreign = ListedWeights([("model.layers.9.mlp.up_proj.lora_A", torch.ones(4, 128))])
    with pytest.raises(WeightSyncError, match=r"the model has no weight for model\.layers\.9"):
        asyncio.run(sync.push(foreign, 22))
    asyncio.run(sync.push(adapter, 23))
    assert compare(servers, servers.filesystem, model).max_abs < 1e-4


def test_many_small_shards_arrive_as_one(servers: Servers, tmp_path: Path) -> None:
    sync = HttpWeightSync(
        [servers.http],
        directory=tmp_path / "weights",
        advertise_host="127.0.0.1",
        bind_host="127.0.0.1",
        port=0,
        timeout_seconds=30,
        shard_bytes=100_000,
    )
    model = load_policy(servers.path, noise=0.02, seed=4)

    push(sync, model, 4)

    assert len(list((tmp_path / "weights" / "4").iterdir())) > 10
    assert compare(servers, servers.http, model).max_abs < 1e-4
    sync.close()


class TruncatingSync(FilesystemWeightSync):
    """Loses the last byte of what was announced, as a full disk would."""

    def _location(self, shard: Shard) -> str:
        os.truncate(shard.path, shard.num_bytes - 1)
        return super()._location(shard)


class FlippingSync(FilesystemWeightSync):
    """Changes one bit of what was announced."""

    def _location(self, shard: Shard) -> str:
        with shard.path.open("rb+") as file:
            file.seek(-1, os.SEEK_END)
            last = file.read(1)[0]
            file.seek(-1, os.SEEK_END)
            file.write(bytes([last ^ 1]))
        return super()._location(shard)


@pytest.mark.parametrize(("broken", "says"), [(TruncatingSync, "bytes"), (FlippingSync, "BLAKE3")])
def test_a_broken_transfer_is_an_error_and_leaves_the_server_as_it_was(
    servers: Servers, tmp_path: Path, broken: type[FilesystemWeightSync], says: str
) -> None:
    url = servers.filesystem
    good, bad = (load_policy(servers.path, noise=0.02, seed=seed) for seed in (5, 6))
    sync = FilesystemWeightSync([url], directory=tmp_path / "weights", timeout_seconds=30)
    push(sync, good, 5)

    with pytest.raises(WeightSyncError, match=f"{url}: update_weights failed.*{says}"):
        push(broken([url], directory=tmp_path / "broken", timeout_seconds=30), bad, 6)

    assert version_of(url) == "5"
    assert compare(servers, url, good).max_abs < 1e-4
    push(sync, bad, 7)
    assert compare(servers, url, bad).max_abs < 1e-4


def test_an_http_body_that_is_not_what_was_announced_is_refused(servers: Servers, tmp_path: Path) -> None:
    class Truncating(HttpWeightSync):
        def _location(self, shard: Shard) -> str:
            os.truncate(shard.path, shard.num_bytes - 1)
            return super()._location(shard)

    before = version_of(servers.http)
    sync = Truncating(
        [servers.http],
        directory=tmp_path / "weights",
        advertise_host="127.0.0.1",
        bind_host="127.0.0.1",
        port=0,
        timeout_seconds=30,
    )

    with pytest.raises(WeightSyncError, match="gave up after 3 attempts"):
        push(sync, load_policy(servers.path), 8)

    assert version_of(servers.http) == before
    sync.close()


def test_missing_weights_make_the_server_refuse_to_be_sampled(servers: Servers, tmp_path: Path) -> None:
    url = servers.filesystem
    model = load_policy(servers.path, noise=0.02, seed=7)
    sync = FilesystemWeightSync([url], directory=tmp_path / "weights", timeout_seconds=30)
    some = ListedWeights((n, p.detach()) for n, p in model.named_parameters() if "layers.3." not in n)

    with pytest.raises(WeightSyncError, match=r"no weights came for model\.layers\.3"):
        asyncio.run(sync.push(some, 9))
    with pytest.raises(RolloutError, match=r"its weights are 'undefined'"):
        draw(servers, url, 1)

    push(sync, model, 10)
    assert compare(servers, url, model).max_abs < 1e-4


def test_a_server_that_lost_the_weights_gets_them_again_before_it_is_sampled(servers: Servers, tmp_path: Path) -> None:
    sync = open_sync("http", servers, tmp_path / "weights")
    model = load_policy(servers.path, noise=0.02, seed=8)
    push(sync, model, 11)

    async def forget_and_draw() -> set[int]:
        await call(servers.http, lambda control: control.set_version("default"))
        async with open_client([servers.http], max_tokens=8, concurrency=8, retries=0, on_stale=sync.restore) as client:
            client.expected_version = 11
            return {completion.policy_version for completion in await collect(client, sample_requests(4))}

    assert asyncio.run(forget_and_draw()) == {11}
    sync.close()


ROWS = [
    SampleRequest(token_ids=prompt.token_ids, seed=500 + i)
    for prompt in (PROMPT, Prompt(id="1", text="1+1=", token_ids=(4, 13, 4, 17), answer="2"))
    for i in range(48)
]


def ask_rows(url: str, rows: Sequence[SampleRequest], *, ends: Sequence[int] = ()) -> list[Completion | NotDrawn]:
    """What one call makes of the rows, as they finish."""

    async def collect() -> list[Completion | NotDrawn]:
        async with httpx2.AsyncClient() as http:
            params = SamplingParams(max_tokens=48)
            answers = samples_api.stream(http, url, rows, params, stop=Stop(token_ids=tuple(ends)), silence_seconds=60)
            return [answer async for answer in answers]

    return asyncio.run(collect())


def draw_rows(url: str, rows: Sequence[SampleRequest]) -> dict[SampleRequest, Completion]:
    """The rows of one call by request; all must be drawn."""
    answers = ask_rows(url, rows)
    drawn = [answer for answer in answers if isinstance(answer, Completion)]
    assert len(drawn) == len(answers) == len(rows)
    return {row.request: row for row in drawn}


def test_many_rows_in_one_call_are_the_samples_of_vllm_s_own_endpoint(servers: Servers) -> None:
    rows = draw_rows(servers.http, ROWS)

    for request in ROWS[::12]:
        body = {"model": "policy", "prompt": list(request.token_ids), "seed": request.seed, "max_tokens": 48}
        body |= {"logprobs": 0, "return_token_ids": True}
        answer = httpx2.post(f"{servers.http}/v1/completions", json=body, timeout=60)
        (choice,) = answer.raise_for_status().json()["choices"]
        row = rows[request]
        assert row.token_ids.tolist() == choice["token_ids"]
        assert row.logprobs == pytest.approx(choice["logprobs"]["token_logprobs"], abs=1e-5)
        assert text_of(servers, row) == choice["text"]


def test_a_response_also_ends_at_the_tokens_that_the_call_names(servers: Servers) -> None:
    (whole,) = draw_rows(servers.http, ROWS[:1]).values()
    token_ids = whole.token_ids.tolist()
    end = token_ids[len(token_ids) // 2]
    (stopped,) = ask_rows(servers.http, ROWS[:1], ends=(end,))
    assert isinstance(stopped, Completion)
    assert stopped.token_ids.tolist() == token_ids[: token_ids.index(end) + 1]
    assert stopped.finish_reason == "stop"


def test_row_is_independent_of_its_batch_and_order(servers: Servers) -> None:
    together = draw_rows(servers.http, ROWS)
    reversed_ = draw_rows(servers.http, ROWS[::-1])
    halves = draw_rows(servers.http, ROWS[::2]) | draw_rows(servers.http, ROWS[1::2])

    for other in (reversed_, halves):
        assert all(other[request].token_ids.tolist() == together[request].token_ids.tolist() for request in ROWS)
    assert len({tuple(row.token_ids) for row in together.values()}) > 80, "a few short ones may be alike"


def test_rows_that_nobody_waits_for_are_not_drawn(servers: Servers) -> None:
    def num_tokens() -> float:
        lines = httpx2.get(f"{servers.http}/metrics", timeout=60).text.splitlines()
        return sum(float(line.split()[-1]) for line in lines if line.startswith("vllm:generation_tokens_total"))

    before = num_tokens()
    httpx2.post(f"{servers.http}/pause", params={"mode": "keep"}, timeout=60).raise_for_status()
    try:
        body = samples_api.call_body(ROWS, SamplingParams(max_tokens=48))
        with (
            pytest.raises(httpx2.ReadTimeout),
            httpx2.stream("POST", servers.http + samples_api.PATH, json=body, timeout=1) as response,
        ):
            list(response.iter_bytes())
    finally:
        httpx2.post(f"{servers.http}/resume", timeout=60).raise_for_status()
    draw_rows(servers.http, ROWS[:1])

    assert num_tokens() - before <= 48


def test_each_row_bears_the_version_of_the_weights_that_drew_it(servers: Servers, tmp_path: Path) -> None:
    sync = open_sync("http", servers, tmp_path / "weights")
    push(sync, load_policy(servers.path, noise=0.02, seed=9), 12)
    older = draw_rows(servers.http, ROWS[:8])
    push(sync, load_policy(servers.path, noise=0.02, seed=10), 13)
    newer = draw_rows(servers.http, ROWS[:8])

    assert {row.policy_version for row in older.values()} == {12}
    assert {row.policy_version for row in newer.values()} == {13}
    assert [row.logprobs.tolist() for row in older.values()] != [row.logprobs.tolist() for row in newer.values()]
    asyncio.run(call(servers.http, lambda control: control.set_version("undefined")))
    (refused,) = ask_rows(servers.http, ROWS[:1])
    assert isinstance(refused, NotDrawn)
    assert refused.cause == "its weights are 'undefined', not those of a policy version"
    asyncio.run(call(servers.http, lambda control: control.set_version("13")))
    sync.close()


class OwnServer(NamedTuple):
    """A server with vLLM's LoRA support, which the last test stops."""

    url: str
    process: subprocess.Popen[bytes]


@pytest.fixture(scope="module")
def lora_server(servers: Servers) -> Iterator[OwnServer]:
    (port,) = free_ports(1)
    log = servers.path.with_name("lora.log")
    options = ("--enable-lora", "--middleware", ADAPTER_MIDDLEWARE)
    server = OwnServer(f"http://127.0.0.1:{port}", start_server(servers.path, port, "gvm_http", log, *options))
    try:
        asyncio.run(wait_until_ready([server.url]))
        assert compare(servers, server.url, load_policy(servers.path)).max_abs < 1e-4, "it starts without an adapter"
        yield server
    finally:
        server.process.kill()
        server.process.wait()


@pytest.mark.parametrize(
    "kind", ["http", "filesystem", "merged adapter", pytest.param("served adapter", marks=pytest.mark.slow)]
)
def test_each_token_keeps_the_logprob_with_which_it_was_drawn_across_a_sync(
    servers: Servers, request: pytest.FixtureRequest, tmp_path: Path, kind: str
) -> None:
    has_adapter = kind.endswith("adapter")
    policies = {
        version: with_adapter(servers.path, seed=version)
        if has_adapter
        else load_policy(servers.path, noise=0.02, seed=version)
        for version in (1, 2)
    }
    sent = {v: adapter_of(p) if has_adapter else ListedWeights(p.named_parameters()) for v, p in policies.items()}
    settings: dict[str, Any] = {"directory": tmp_path / "weights", "timeout_seconds": 60, "mid_response": True}
    if kind == "filesystem":
        sync: WeightSync = FilesystemWeightSync([url := servers.filesystem], **settings)
    else:
        url = request.getfixturevalue("lora_server").url if kind == "served adapter" else servers.http
        sync = HttpWeightSync([url], advertise_host="127.0.0.1", bind_host="127.0.0.1", port=0, **settings)

    async def run() -> list[Completion]:
        await sync.push(sent[1], 1)
        await sync.send_ahead(sent[2], 2)
        async with open_client([url], max_tokens=96, concurrency=192, retries=0) as client, client.stream() as stream:
            client.expected_version = 1
            draws = [asyncio.create_task(stream.draw(each)) for each in sample_requests(192)]
            await asyncio.wait(draws, return_when=asyncio.FIRST_COMPLETED)
            async with client.dispatcher.syncing(2):
                await sync.push(sent[2], 2)
                client.expected_version = 2
            return await asyncio.gather(*draws)

    with closing(sync):
        completions = asyncio.run(run())
        if kind != "served adapter":  # for the other tests
            asyncio.run(sync.push(ListedWeights(load_policy(servers.path).named_parameters()), 0))
    mixed = [completion for completion in completions if completion.switches]
    assert mixed
    for completion in [*mixed[:16], *completions[-4:]]:
        tokens = (*PROMPT.token_ids, *completion.token_ids.tolist())
        old, new = (score(policy, tokens)[len(PROMPT.token_ids) - 1 :] for policy in policies.values())
        num_old = 0 if completion.policy_version == 2 else len(old) - completion.later_versions
        assert completion.logprobs.tolist() == pytest.approx(old[:num_old] + new[num_old:], abs=1e-4)
        assert old != pytest.approx(new, abs=1e-3)


@pytest.mark.slow
def test_vllm_s_lora_support_samples_with_the_adapter_of_each_version(
    servers: Servers, lora_server: OwnServer, tmp_path: Path
) -> None:
    url = lora_server.url
    older, newer = (with_adapter(servers.path, seed=seed) for seed in (1, 2))
    body = samples_api.call_body(ROWS[:1], SamplingParams(max_tokens=48))
    with closing(http_sync(url, tmp_path / "weights")) as sync:
        httpx2.post(f"{url}/pause", params={"mode": "keep"}, timeout=60).raise_for_status()
        with httpx2.stream("POST", url + samples_api.PATH, json=body, timeout=60) as waiting:
            with mock.patch.object(ServerControl, "pause"):  # it is paused, and would wait for this request
                asyncio.run(sync.push(adapter_of(older), 1))
            row = json.loads(next(waiting.iter_lines()))
        assert row["weight_versions"] == ["1"]
        expected = score(older, (*PROMPT.token_ids, *row["token_ids"]))[len(PROMPT.token_ids) - 1 :]
        assert np.frombuffer(base64.b64decode(row["logprobs"]), "<f4") == pytest.approx(expected, abs=1e-4)

        asyncio.run(sync.push(adapter_of(newer), 2))

    assert compare(servers, url, newer).max_abs < 1e-4
    assert compare(servers, url, older).max_abs > 0.05
    for completion in draw(servers, url, 4):
        expected = score(newer, (*PROMPT.token_ids, *completion.token_ids.tolist()))[len(PROMPT.token_ids) - 1 :]
        assert (completion.policy_version, completion.logprobs.tolist()) == (2, pytest.approx(expected, abs=1e-4))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "rank", "says"),
    [
        ("model.layers.9.mlp.up_proj.lora_A", 4, r"vLLM has no LoRA layer for model\.layers\.9\.mlp\.up_proj"),
        ("model.layers.0.mlp.up_proj.lora_A", 32, "rank 32 is greater than max_lora_rank"),
        ("model.layers.0.mlp.up_proj.bias", 4, "needs an adapter that fits it"),
    ],
)
def test_what_vllm_s_lora_support_cannot_use_is_an_error_of_the_sync(  # three are a case
    servers: Servers, lora_server: OwnServer, tmp_path: Path, name: str, rank: int, says: str
) -> None:
    model = with_adapter(servers.path, seed=3)
    with closing(http_sync(lora_server.url, tmp_path / "weights")) as sync:
        with pytest.raises(WeightSyncError, match=says):
            asyncio.run(sync.push(ListedWeights([(name, torch.ones(rank, 128))]), 3))
        asyncio.run(sync.push(adapter_of(model), 4))
    assert compare(servers, lora_server.url, model).max_abs < 1e-4


DOWN = "model.layers.{}.mlp.down_proj.weight".format


def sync_and_check(url, sync, weights_of_learner, faulty, base=None, *, is_merged=False):
    """Send the learner's weights, which must pass, and then `faulty` ones in their place."""

    async def run():
        async with open_client([url]) as client:
            arrival = Arrival(client, 30)
            arrival.expected.base = {name: fingerprint(weight) for name, weight in (base or {}).items()}
            arrival.expected.is_merged = is_merged
            await sync.push(Fingerprinted(ListedWeights(weights_of_learner.items()), arrival.expected.sent), 1)
            await arrival.check_fingerprints(version=1)
            await sync.push(ListedWeights(faulty.items()), 2)
            await arrival.check_fingerprints(version=2)

    asyncio.run(run())


@pytest.mark.parametrize(("fault", "num_wrong"), [("missed", 30), ("zeroed", 1), ("swapped", 2)])
def test_fingerprints_find_any_change_of_the_weights(servers, tmp_path, fault, num_wrong):
    old, new = (dict(load_policy(servers.path, noise=noise).state_dict()) for noise in (0.0, 1e-6))
    changes = {
        "missed": old,
        "zeroed": {DOWN(1): torch.zeros_like(new[DOWN(1)])},
        "swapped": {DOWN(1): new[DOWN(2)], DOWN(2): new[DOWN(1)]},
    }
    with pytest.raises(WeightSyncError, match=f"version 2, {num_wrong} of 30 weights are not the learner's"):
        sync_and_check(servers.filesystem, open_sync("filesystem", servers, tmp_path), new, new | changes[fault])


@pytest.mark.parametrize("is_merged", [True, pytest.param(False, marks=pytest.mark.slow)])
def test_fingerprints_find_a_dropped_adapter_and_another_base_model(servers, request, tmp_path, is_merged):
    url = servers.http if is_merged else request.getfixturevalue("lora_server").url
    adapter = {w.name: 1e-3 * w.read() for w in weights(with_adapter(servers.path, seed=0), trained_only=True)}
    dropped = adapter | {name: torch.zeros_like(matrix) for name, matrix in adapter.items() if "lora_B" in name}
    base, other = (dict(load_policy(servers.path, noise=noise).named_parameters()) for noise in (0.0, 1e-6))
    with closing(http_sync(url, tmp_path / "weights")) as sync:
        with pytest.raises(WeightSyncError, match="version 2, 28 of its adapter's 56 matrices are not the learner's"):
            sync_and_check(url, sync, adapter, dropped, base, is_merged=is_merged)
        with pytest.raises(WeightSyncError, match="version 1, it has another base model, in which 50 of 50 weights"):
            sync_and_check(url, sync, adapter, adapter, other, is_merged=is_merged)
        if is_merged:
            with pytest.raises(WeightSyncError, match="version 2, 16 of 26 weights are not the learner's"):
                sync_and_check(url, sync, adapter, {n: w.detach() for n, w in base.items()}, base, is_merged=True)


@pytest.mark.slow
def test_a_server_that_is_stopped_exits_although_a_request_waits_for_its_engine(lora_server: OwnServer) -> None:
    """Its engine is gone by then, so the request would never end."""
    httpx2.post(f"{lora_server.url}/pause", params={"mode": "keep"}, timeout=60).raise_for_status()
    body = samples_api.call_body(ROWS[:1], SamplingParams(max_tokens=48))
    with httpx2.stream("POST", lora_server.url + samples_api.PATH, json=body, timeout=60):
        lora_server.process.terminate()
        lora_server.process.wait(timeout=60)


def test_the_liveness_probe_reveals_nothing_and_only_fails_while_the_engine_hangs(servers: Servers) -> None:
    alive, ready = (containers()["rollout"][probe]["httpGet"]["path"] for probe in ("livenessProbe", "readinessProbe"))
    (engine,) = (child for child in psutil.Process(servers.http_pid).children() if "EngineCor" in child.name())
    engine.suspend()
    try:
        assert httpx2.get(servers.http + ready, timeout=60).status_code == 200
        with pytest.raises(httpx2.ReadTimeout):
            httpx2.get(servers.http + alive, timeout=2)
    finally:
        engine.resume()
    answer = httpx2.get(servers.http + alive, timeout=60)
    assert (answer.status_code, answer.content) == (200, b"")


def test_server_sends_heartbeats_and_reports_its_cache_size(servers: Servers) -> None:
    body = samples_api.call_body(sample_requests(64), SamplingParams(max_tokens=48))

    answer = httpx2.post(servers.http + samples_api.PATH, params={"heartbeat": 0.001}, json=body, timeout=60)
    counted = httpx2.get(servers.http + "/metrics").text

    assert answer.text.startswith("\n")
    assert all(f"\n{name}_total{{" in counted for name in engine_facts._PROGRESS)
    assert httpx2.get(servers.http + samples_api.INFO_PATH).json()["cache_tokens"] > 256
    version = httpx2.get(f"{servers.http}/version").json()["version"]
    assert httpx2.get(servers.http + samples_api.INFO_PATH).json()["vllm_version"] == version


def test_a_response_ends_with_the_token_that_completes_a_stop_string(servers: Servers) -> None:
    async def run(**settings: Any) -> list[Completion]:
        async with open_client([servers.http], **settings) as client:
            return await collect(client, sample_requests(8))

    whole = asyncio.run(run())
    texts = [decoder(servers.path)._tokenizer.decode(each.token_ids[:6]) for each in whole]
    at, text = next((at, text) for at, text in enumerate(texts) if len(text) == 6 and text.index(text[4:]) == 4)

    stopped = asyncio.run(run(stop_strings=[text[4:]]))[at]

    assert (stopped.token_ids.tolist(), stopped.finish_reason) == (whole[at].token_ids[:6].tolist(), "stop")
    assert stopped.logprobs == pytest.approx(whole[at].logprobs[:6], abs=1e-5)


@pytest.mark.parametrize(
    ("missed", "says"),
    [("", "left 30 of 30 weights"), ("layers.2.mlp.down", r"left 1 of 30 .* first model\.layers\.2\.mlp\.down_proj")],
    ids=["everything", "one layer"],
)
def test_a_sync_that_misses_weights_is_found_although_parity_holds(
    servers: Servers, tmp_path: Path, missed, says
) -> None:
    old, new = (dict(load_policy(servers.path, noise=noise).state_dict()) for noise in (0.0, 1e-6))
    sync = open_sync("filesystem", servers, tmp_path / "weights")

    async def run() -> None:
        async with open_client([servers.filesystem]) as client:
            arrival = Arrival(client, 30)
            assert await arrival.why_impossible() == ""
            await arrival.zero(PROMPT.token_ids)
            await sync.push(Fingerprinted(ListedWeights(old.items()), arrival.expected.sent), 1)
            await arrival.check_changes(version=1)
            await Fingerprinted(ListedWeights(new.items()), arrival.expected.sent).read(list)
            await sync.push(ListedWeights((name, (old if missed in name else new)[name]) for name in new), 2)
            await arrival.check_changes(version=2)

    with pytest.raises(WeightSyncError, match=f"the sync to version 2 {says}"):
        asyncio.run(run())
    assert compare(servers, servers.filesystem, load_policy(servers.path, noise=1e-6)).mean_abs < 1e-3


def cache_misses(url: str) -> float:
    families = text_string_to_metric_families(httpx2.get(f"{url}/metrics").text)
    values = {sample.name: sample.value for family in families for sample in family.samples}
    return values["vllm:prefix_cache_queries_total"] - values["vllm:prefix_cache_hits_total"]


@pytest.mark.parametrize(("template", "width", "num_turns"), [(200, 1, 1), (70, 4, 1), (0, 3, 1), (40, 2, 3)], ids=str)
def test_counted_prefill_equals_the_misses_of_the_prefix_cache(
    servers: Servers, template: int, width: int, num_turns: int
) -> None:
    generator, url = np.random.default_rng(template), servers.http

    def tokens(length: int) -> tuple[int, ...]:
        return tuple(generator.integers(3, 32, length).tolist())

    common = tokens(template)
    prompts = [Prompt(id="", text="", token_ids=common + tokens(n), answer="") for n in (1, 24, 26, 27, 32, 33)]

    async def episode(client: RolloutClient, prompt: Prompt) -> Rollout:
        history, mask = list[int](), list[bool]()
        for turn in range(num_turns):
            result = tokens(33 if turn else 0)
            request = SampleRequest(token_ids=(*prompt.token_ids, *history, *result), seed=int(generator.integers(999)))
            (completion,) = await collect(client, [request])
            history += [*result, *completion.token_ids.tolist()]
            mask += [False] * len(result) + [True] * len(completion.token_ids)
        return rollout_of("accepted", token_ids=history, loss_mask=mask)

    async def run() -> list[Group]:
        async with open_client([url], max_tokens=20) as client:
            drawn = await asyncio.gather(
                *(asyncio.gather(*(episode(client, p) for _ in range(width))) for p in prompts)
            )
        return [Group(prompt=prompt, rollouts=tuple(rollouts)) for prompt, rollouts in zip(prompts, drawn, strict=True)]

    before, groups = cache_misses(url), asyncio.run(run())
    assert tokens_prefilled(groups, CPU_BLOCK_SIZE) == cache_misses(url) - before
