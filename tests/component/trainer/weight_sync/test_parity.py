"""The verdicts of the parity check, with a learner and servers whose log-probabilities are given."""

import asyncio
import functools
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest
import torch
from cluster_in_memory import new_job
from rollout_servers import A, B, Servers, open_client
from transformers import AutoModelForCausalLM, AutoTokenizer

from gvm_api.spec import GVMTrainingJob, JobSpec
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.datatypes.samples import SequenceScore
from gvm_tasks.prompts.prompt_set import PromptSet
from gvm_trainer.records.prometheus import LearnerMetrics
from gvm_trainer.weight_sync.contract import WeightSyncError
from gvm_trainer.weight_sync.parity import ParityCheck
from gvm_trainer.weight_sync.probes import Sampled

POLICY = Path(__file__).parents[4] / "examples/arithmetic/policy"
RIGHT = [-0.5, -0.25]
"""What the learner computes, and the servers too for every probe."""


def parity_of(dtype="bfloat16", *, device="cpu", rounding=0.0, **sections):
    async def call(_method, sequences, _coefficients, _with_norms, dither, _seed):
        shift = rounding * dither / 2**-8
        return [SequenceScore(np.resize(RIGHT, len(s.response_token_ids)) - shift, None) for s in sequences], []

    gang = SimpleNamespace(device=torch.device(device))
    return ParityCheck(
        spec=JobSpec.model_validate({"model": {"path": "m", "dtype": dtype}, "dataset": {"path": "d"}} | sections),
        client=open_client(Servers()),
        collective=SimpleNamespace(call=call, engine=SimpleNamespace(score=None), gang=gang),
        metrics=LearnerMetrics(GVMTrainingJob.model_validate(new_job("math"))),
        training=PromptSet(prompts=[Prompt(id="a", text="", token_ids=(1, 2), answer="")], num_dropped=0),
    )


def sampled(difference, *, num_tokens=256, server=A, **fields):
    tokens, served = np.ones(num_tokens, np.int32), np.resize(RIGHT, num_tokens) - difference
    return Sampled(prompt_token_ids=(1,), response_token_ids=tokens, server=server, logprobs=served, **fields)


def check(parity, *samples):
    asyncio.run(parity.spot_check(samples))


def exposed(parity, name):
    labels = {"namespace": "default", "job": "math"}
    return parity.metrics.registry.prometheus.get_sample_value(f"gvm_parity_{name}_nats", labels)


def test_one_wrong_server_is_named_and_exported_however_many_tokens_the_others_have():
    parity = parity_of()
    with pytest.raises(WeightSyncError, match=rf"{B}: .* by 0\.5 nats .* than weightSync.parityTolerance 0\.1: "):
        check(parity, sampled(0.0, num_tokens=10_000), sampled(0.5, server=B))
    assert exposed(parity, "mean_abs") == exposed(parity, "max_abs") == 0.5


def test_a_model_that_rounds_badly_gets_a_tolerance_to_match_unless_the_job_sets_one():
    check(parity := parity_of(rounding=0.25), sampled(0.3))
    assert exposed(parity, "tolerance") == parity.tolerance > 0.3 / 0.8, "no alert fires"
    assert "by about 0.25 nats per token" in parity.warnings[0]
    with pytest.raises(WeightSyncError, match=r"by 1\.5 nats per token \(rounding explains about 0\.25\)"):
        check(parity, sampled(1.5))
    with pytest.raises(WeightSyncError, match=r"parityTolerance 0\.2: .* unset the tolerance"):
        check(parity_of(rounding=0.25, weightSync={"parityTolerance": 0.2}), sampled(0.3))


def test_an_outlier_in_a_response_of_one_token_is_cleared_by_probes():
    check(parity := parity_of(), sampled(1.0, num_tokens=1))
    assert parity.latest == (1 / 129, 1.0, 129)


def test_wrong_samples_are_not_excused_by_a_server_that_is_right_again():
    with pytest.raises(WeightSyncError, match="of 256 sampled tokens differ from the learner's by 2 nats"):
        check(parity_of(), *(sampled(2.0, num_tokens=1) for _ in range(300)))


def test_tokens_that_the_policy_did_not_sample_do_not_count():
    mask = np.arange(256) < 100
    check(parity := parity_of(), sampled(9.0 * ~mask, loss_mask=mask))
    assert parity.latest == (0.0, 0.0, 100)


@pytest.mark.parametrize(("difference", "rounding"), [(np.nan, 0.01), (np.inf, 0.01), (0.5, np.nan)])
def test_numbers_that_are_not_finite_excuse_nothing(difference, rounding):
    with pytest.raises(WeightSyncError):
        check(parity_of(rounding=rounding), sampled(difference))


def test_the_message_has_enough_digits_to_show_the_excess():
    with pytest.raises(WeightSyncError, match=r"by 0\.100002 nats .*parityTolerance 0\.1:"):
        check(parity_of(), sampled(0.100002))


def test_an_fp8_cache_may_differ_more_and_is_named_as_a_cause():
    parity = parity_of(rounding=0.02, rollout={"engineArgs": {"kv-cache-dtype": "fp8"}})
    check(parity, sampled(0.15))
    with pytest.raises(WeightSyncError, match=r"without kv-cache-dtype$"):
        check(parity, sampled(0.5))


@functools.cache
def logprobs(dtype: torch.dtype, scale: float = 1.0) -> torch.Tensor:
    """Log-probabilities of a worked sum under the example's policy, with its weights scaled."""
    ids = torch.tensor([AutoTokenizer.from_pretrained(POLICY).encode("17+25=7+5=12;1+2+1=4;#42")])
    model = AutoModelForCausalLM.from_pretrained(POLICY, dtype=dtype).requires_grad_(False)
    for weight in model.parameters():
        weight.mul_(scale)
    return model(ids).logits[0, :-1].double().log_softmax(-1).gather(-1, ids[0, 1:, None])


@pytest.mark.parametrize(
    ("dtype", "device", "server_gpus", "computed_in", "too_coarse"),
    [
        ("float32", "cpu", 0, torch.float32, torch.float16),
        ("auto", "cpu", 0, torch.float32, torch.float16),
        ("bfloat16", "cpu", 0, torch.bfloat16, None),
        ("auto", "cuda", 0, torch.bfloat16, None),
        ("auto", "cpu", 1, torch.bfloat16, None),
        # On GPUs vLLM multiplies float32 as TF32, which has the mantissa of float16.
        ("float32", "cuda", 1, torch.float16, torch.bfloat16),
        ("float32", "cpu", 1, torch.float16, torch.bfloat16),
    ],
)
def test_rounding_in_the_job_s_precision_passes_and_another_policy_does_not(
    dtype, device, server_gpus, computed_in, too_coarse
) -> None:
    def push(served: torch.Tensor, times: float = 1.0) -> None:
        difference = times * float((served - logprobs(torch.float64)).abs().mean())
        rollout = {"resources": {"limits": {"nvidia.com/gpu": server_gpus} if server_gpus else {}}}
        check(parity_of(dtype, device=device, rollout=rollout), sampled(difference))

    push(logprobs(computed_in), times=2)  # both sides round
    with pytest.raises(WeightSyncError):
        push(logprobs(torch.float32, scale=0.9))
    if too_coarse:
        with pytest.raises(WeightSyncError):
            push(logprobs(too_coarse), times=2)
