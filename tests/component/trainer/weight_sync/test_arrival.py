"""Sync faults that the parity check on fixed tokens misses, injected into a server with one number per weight."""

import asyncio
import base64
import json
from types import SimpleNamespace

import httpx
import numpy as np
import pytest
import torch
from cluster_in_memory import new_job
from listed_weights import ListedWeights
from rollout_servers import A, open_client

from gvm_api.spec import GVMTrainingJob
from gvm_trainer.records.prometheus import LearnerMetrics
from gvm_trainer.weight_sync import SyncResult, WeightSyncError, policy_sync

SOURCES = {
    "model.embed_tokens.weight": ["model.embed_tokens.weight"],
    "model.layers.0.self_attn.qkv_proj.weight": [f"model.layers.0.self_attn.{each}_proj.weight" for each in "qkv"],
    "model.layers.0.self_attn.o_proj.weight": ["model.layers.0.self_attn.o_proj.weight"],
    "model.layers.1.self_attn.o_proj.weight": ["model.layers.1.self_attn.o_proj.weight"],
}
"""The learner's weights by the server's weight that they go into."""
NAMES = [name for names in SOURCES.values() for name in names]


class Both:
    """Learner, sync and server. All log-probabilities are −1, as updates are too small to show in them."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, **spec) -> None:
        self.trained = dict.fromkeys(NAMES, 1.0)
        self.served, self.version = dict(self.trained), "default"
        self.missed: list[str] = []
        self.decode = lambda: -1.0 if any(self.served.values()) else -9.0
        self.temperatures = []
        manifest = new_job("math")
        manifest["spec"] |= spec
        job = GVMTrainingJob.model_validate(manifest)
        monkeypatch.setattr(policy_sync, "LiveWeights", lambda *_: self.weights())
        self.engine, self.gang = self, SimpleNamespace(device=torch.device("cpu"))
        client = open_client(httpx.MockTransport(self.answer), [A])
        self.sync = policy_sync.PolicySync(
            spec=job.spec, sync=self, client=client, collective=self, metrics=LearnerMetrics(job)
        )

    def weights(self) -> ListedWeights:
        return ListedWeights((name, torch.tensor([value])) for name, value in self.trained.items())

    async def call(self, method, *args):
        return method(*args)

    def score(self, sequences, _coefficients, _with_norms, temperature):
        self.temperatures.append(temperature)
        return [SimpleNamespace(logprobs=-np.ones(len(s.response_token_ids))) for s in sequences], []

    async def push(self, weights, version: int) -> SyncResult:
        self.served |= await weights.read(lambda each: {n: float(t) for n, t in each if n not in self.missed})
        self.version = str(version)
        return SyncResult(seconds=0.1, num_bytes=24, num_servers=1)

    def answer(self, request: httpx.Request) -> httpx.Response:
        body = json.loads(request.content or "{}")
        if request.url.path == "/gvm/v1/samples":
            logprobs = base64.b64encode(np.full(2, self.decode(), "<f4").tobytes()).decode()
            line = {
                "token_ids": [5, 6],
                "logprobs": logprobs,
                "finish_reason": "length",
                "weight_versions": [self.version],
            }
            lines = [*({"row": row, **line} for row in range(len(body["rows"]))), {"end": len(body["rows"])}]
            return httpx.Response(200, text="".join(f"{json.dumps(each)}\n" for each in lines))
        if body.get("action") == "reset":
            self.served = dict.fromkeys(NAMES, 0.0)
        self.version = body.get("new_version", self.version)
        answer = {
            "weight_version": self.version,
            "checksums": {
                f"tp0:{served_name}": str([self.served[n] for n in names]) for served_name, names in SOURCES.items()
            },
            "choices": [{"weight_versions": [{"version": self.version}]}],
            "prompt_logprobs": [{str(token): {"logprob": -1.0}} for token in body.get("token_ids", ())],
        }
        return httpx.Response(200, json=answer)

    def iterate(self, version: int, changed=NAMES) -> None:
        self.trained |= dict.fromkeys(changed, 1 + version * 1e-6)
        self.sync.client._dispatcher._changed = asyncio.Event()  # each call has its own event loop
        asyncio.run(self.sync.push([(1, 2, 3)], version=version))


def test_syncs_pass_whether_all_weights_some_or_none_have_changed(monkeypatch) -> None:
    both = Both(monkeypatch)
    for version, changed in enumerate((NAMES, NAMES, NAMES[:2], [])):
        both.iterate(version, changed)
    assert both.served == pytest.approx(both.trained, abs=1e-7)


@pytest.mark.parametrize("version", [0, 1, 2])
@pytest.mark.parametrize(
    ("missed", "says"),
    [
        (NAMES, "left 4 of 4 weights as they were"),
        (NAMES[-1:], r"left 1 of 4 weights as they were, first model\.layers\.1\.self_attn\.o_proj\.weight"),
        (NAMES[1:4], r"left 1 of 4 weights as they were, first model\.layers\.0\.self_attn\.qkv_proj\.weight"),
    ],
    ids=["everything", "one layer", "a fused layer"],
)
def test_a_sync_that_misses_weights_ends_the_run(monkeypatch, version: int, missed: list[str], says: str) -> None:
    both = Both(monkeypatch)
    for earlier in range(version):
        both.iterate(earlier)
    both.missed = missed
    with pytest.raises(WeightSyncError, match=f"{A}: the sync to version {version} {says}"):
        both.iterate(version)


def test_decoding_from_a_copy_that_syncs_do_not_reach_is_found_at_the_first_sync(monkeypatch) -> None:
    both = Both(monkeypatch)
    both.decode = lambda: -1.0
    with pytest.raises(WeightSyncError, match="decodes the same with the learner's weights as with zeros"):
        both.iterate(0)


def test_sampled_tokens_are_compared_at_the_temperature_of_training(monkeypatch) -> None:
    both = Both(monkeypatch, rollout={"temperature": 0.7})
    both.iterate(0)
    assert both.temperatures == [1.0, 0.7]

    both.decode = lambda: -1.2
    with pytest.raises(WeightSyncError, match=r"for sampled tokens of servers and learner differ by 0\.2 nats"):
        both.iterate(1)


def test_an_fp8_cache_may_differ_more_in_prompts_than_in_sampled_tokens(monkeypatch) -> None:
    rollout = {"engineArgs": {"kv-cache-dtype": "fp8"}}
    both = Both(monkeypatch, rollout=rollout)
    assert both.sync.tolerance == 0.5
    both.decode = lambda: logprob if any(both.served.values()) else -9.0
    logprob = -1.05
    both.iterate(0)
    logprob = -1.2
    with pytest.raises(WeightSyncError, match=r"sampled tokens .*parityTolerance 0\.1: .* without kv-cache-dtype$"):
        both.iterate(1)
    assert Both(monkeypatch, rollout=rollout, weightSync={"parityTolerance": 0.02}).sync.tolerance == 0.02


def test_a_server_whose_weights_cannot_be_checked_is_named_with_its_version(monkeypatch) -> None:
    class Newer(Both):
        def answer(self, request):
            routes = {"/weight_checker": httpx.Response(404), "/version": httpx.Response(200, json={"version": "0.99"})}
            return routes.get(request.url.path) or super().answer(request)

    for both, num_warnings in ((Both(monkeypatch), 0), (Newer(monkeypatch), 1)):
        both.iterate(0)
        assert len(both.sync.warnings) == num_warnings
    assert f"are off, because rollout server {A} (vLLM 0.99) has no /weight_checker" in both.sync.warnings[0]
