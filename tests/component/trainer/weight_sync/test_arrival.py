"""Sync faults that the parity check misses, in a server with one number per weight."""

import asyncio
import base64
import json
from types import SimpleNamespace

import httpx2
import numpy as np
import pytest
import torch
from cluster_in_memory import new_job
from listed_weights import ListedWeights
from rollout_servers import A, open_client, requests_for, sample

from gvm_api.spec import GVMTrainingJob
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.prompts.prompt_set import PromptSet
from gvm_trainer.engine.fingerprint import fingerprint
from gvm_trainer.records.prometheus import LearnerMetrics
from gvm_trainer.rollouts.servers import RolloutError
from gvm_trainer.weight_sync import policy_sync
from gvm_trainer.weight_sync.contract import SyncResult, WeightSyncError
from gvm_trainer.weight_sync.parity import ParityCheck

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
        self.num_updates = self.num_sent = self.num_scored = 0
        manifest = new_job("math")
        manifest["spec"] |= spec
        job = GVMTrainingJob.model_validate(manifest)
        monkeypatch.setattr(policy_sync, "LiveWeights", lambda *_: self.weights())
        self.engine, self.gang = self, SimpleNamespace(device=torch.device("cpu"))
        client = open_client(httpx2.MockTransport(self.answer), [A])
        parts = {"spec": job.spec, "client": client, "collective": self, "metrics": LearnerMetrics(job)}
        training = PromptSet(prompts=[Prompt(id="a", text="", token_ids=(1, 2), answer="")], num_dropped=0)
        self.sync = policy_sync.PolicySync(sync=self, parity=ParityCheck(training=training, **parts), **parts)

    def weights(self) -> ListedWeights:
        return ListedWeights((name, torch.tensor([value])) for name, value in self.trained.items())

    async def call(self, method, *args):
        return method(*args)

    def score(self, sequences, *_):
        self.num_scored += 1
        return [SimpleNamespace(logprobs=-np.ones(len(s.response_token_ids))) for s in sequences], []

    async def push(self, weights, version: int) -> SyncResult:
        self.served |= await weights.read(lambda each: {n: float(t) for n, t in each if n not in self.missed})
        self.version, self.num_sent = str(version), self.num_sent + 1
        return SyncResult(seconds=0.1, num_bytes=24, num_servers=1)

    def answer(self, request: httpx2.Request) -> httpx2.Response:
        body = json.loads(request.content or "{}")
        if request.url.path == "/gvm/v1/fingerprints":
            return httpx2.Response(200, json=[[{"parameters": {}}]])  # as with quantised weights
        if request.url.path == "/gvm/v1/samples":
            logprobs = base64.b64encode(np.full(2, self.decode(), "<f4").tobytes()).decode()
            line = {
                "token_ids": [5, 6],
                "logprobs": logprobs,
                "finish_reason": "length",
                "weight_versions": [self.version],
            }
            lines = [*({"row": row, **line} for row in range(len(body["rows"]))), {"end": len(body["rows"])}]
            return httpx2.Response(200, text="".join(f"{json.dumps(each)}\n" for each in lines))
        if body.get("action") == "reset":
            self.served = dict.fromkeys(NAMES, 0.0)
        self.version = body.get("new_version", self.version)
        answer = {
            "weight_version": self.version,
            "checksums": {
                f"tp0:{served_name}": str([self.served[n] for n in names]) for served_name, names in SOURCES.items()
            },
        }
        return httpx2.Response(200, json=answer)

    def iterate(self, version: int, changed=NAMES, num_updates=1):
        self.num_updates += num_updates
        self.trained |= dict.fromkeys(changed, 1 + version * 1e-6)
        self.sync.client.dispatcher._changed = asyncio.Event()  # each call has its own event loop
        return asyncio.run(self.sync.push(version=version))


class WithFingerprints(Both):
    def answer(self, request):
        if request.url.path != "/gvm/v1/fingerprints":
            return super().answer(request)
        held = {name: fingerprint(torch.tensor([value])) for name, value in self.served.items()}
        return httpx2.Response(200, json=[[{"parameters": held}]])


def test_syncs_pass_whether_all_weights_some_or_none_have_changed(monkeypatch) -> None:
    both = Both(monkeypatch)
    for version, changed in enumerate((NAMES, NAMES, NAMES[:2], [])):
        both.iterate(version, changed)
    assert both.served == pytest.approx(both.trained, abs=1e-7)


@pytest.mark.parametrize("version", [0, 1, 2, 6])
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


def test_checksums_of_a_large_model_are_compared_whenever_the_number_of_syncs_has_doubled(monkeypatch):
    monkeypatch.setattr(policy_sync, "_SMALL_BYTES", 0)
    both = Both(monkeypatch)
    for version in range(7):
        both.missed = NAMES[-1:] if version >= 4 else []
        both.iterate(version)
    with pytest.raises(WeightSyncError, match="the sync to version 7 left 1 of 4 weights as they were"):
        both.iterate(7)


@pytest.mark.parametrize("version", [1, 2, 6, 70])
def test_a_weight_that_arrives_with_a_wrong_value_is_found_in_any_later_sync(monkeypatch, version):
    both = WithFingerprints(monkeypatch)
    for earlier in range(version):
        both.iterate(earlier)
    both.missed, both.served[NAMES[0]] = NAMES[:1], 2.0  # its checksum changes, as it should
    with pytest.raises(WeightSyncError, match=f"after the sync to version {version}, 1 of 6 weights are not the learn"):
        both.iterate(version)


def test_decoding_from_a_copy_that_syncs_do_not_reach_is_found_at_the_first_sync(monkeypatch) -> None:
    both = Both(monkeypatch)
    both.decode = lambda: -1.0
    with pytest.raises(WeightSyncError, match="decodes the same with the learner's weights as with zeros"):
        both.iterate(0)


def test_without_an_update_nothing_is_sent_but_samples_have_the_new_version(monkeypatch):
    both = Both(monkeypatch)
    sent, skipped = both.iterate(0), both.iterate(1, [], num_updates=0)
    assert (sent.sync_seconds, sent.sync_bytes, skipped.sync_seconds, skipped.sync_bytes) == (0.1, 24, 0, 0)
    exposed = both.sync.metrics.registry.prometheus.get_sample_value
    assert exposed("gvm_weight_sync_bytes_total", {"namespace": "default", "job": "math"}) == 24
    assert (both.num_sent, both.version) == (1, "0")
    assert sample(both.sync.client, requests_for("p", 1))[0].policy_version == 1


def test_with_nccl_a_restarted_server_gets_the_weights_although_they_are_unchanged(monkeypatch):
    gpu = {"resources": {"limits": {"nvidia.com/gpu": 1}}}
    both = Both(monkeypatch, weightSync={"backend": "nccl"}, rollout=gpu, learner=gpu)
    both.iterate(0)
    assert both.iterate(1, [], num_updates=0).sync_bytes == 0
    both.version = "default"
    assert both.iterate(2, [], num_updates=0).sync_bytes == 24


def test_a_server_that_is_restored_with_wrong_weights_draws_no_sample(monkeypatch):
    async def restore(_url):
        both.version, both.served[NAMES[0]] = "0", 0.0

    both = WithFingerprints(monkeypatch)
    both.iterate(0)
    assert not both.sync.warnings
    both.version, both.sync.client.dispatcher._on_stale = "default", restore
    with pytest.raises(RolloutError, match="1 of 6 weights are not the learner's"):
        sample(both.sync.client, requests_for("p", 1))


@pytest.mark.parametrize(("max_staleness", "num_probed"), [(0, 3), (1, 64)])
def test_probes_are_rare_unless_sampling_overlaps_training(monkeypatch, max_staleness, num_probed):
    both = Both(monkeypatch, algorithm={"maxStaleness": max_staleness})
    for version in range(64):
        both.iterate(version)
    assert both.num_scored == num_probed


def test_a_server_whose_weights_cannot_be_checked_gets_a_warning(monkeypatch) -> None:
    class Newer(Both):
        def answer(self, request):
            return httpx2.Response(404) if request.url.path == "/weight_checker" else super().answer(request)

    for both, says in (
        (Both(monkeypatch), "only checked in part, because the servers keep them in another format"),
        (Newer(monkeypatch), f"are off, because the vLLM of rollout server {A} has no /weight_checker"),
    ):
        both.iterate(0)
        (warning,) = both.sync.warnings
        assert says in warning
