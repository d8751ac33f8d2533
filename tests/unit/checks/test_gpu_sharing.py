"""When servers and learner stay on a shared GPU, and that a starting server follows the plan."""

from itertools import product

import pytest
from cluster_in_memory import new_job
from public_configs import CONFIGS

from gvm_api.gpu_time.gpus import GB, GPUS
from gvm_api.gpu_time.server_memory import FIXED_CACHE, SHARE, SLEEP_MODE
from gvm_api.job_file.changes import ON_RESUME, differences
from gvm_api.load import validate_job
from gvm_checks.plan.estimate import Estimate
from gvm_checks.plan.model_shape import model_shape
from gvm_checks.plan.remedies import faults
from gvm_checks.plan.server_options import options_beside_learner
from gvm_checks.plan.workload import default_assumptions
from gvm_cli.records.recorded_job import with_changes
from gvm_runs.adjustments import is_adjustable

GPU = {"resources": {"limits": {"nvidia.com/gpu": 1}}}


def plan(model, gpu, *, staleness=0, tokens=1024, options=None, **learner):
    rollout = GPU | {"colocate": True, "maxResponseTokens": tokens, "engineArgs": options or {}}
    algorithm = {"maxStaleness": staleness, "samplesPerIteration": 512}
    manifest = new_job(rollout=rollout, learner=GPU | learner)
    manifest["spec"] |= {"algorithm": algorithm, "allocation": {}}
    job, shape = validate_job(manifest), model_shape(CONFIGS[model])
    planned = Estimate(job, shape, gpu, default_assumptions(job.spec))
    return planned, faults(planned), options_beside_learner(job.spec, shape, GPUS[gpu].memory)


def test_roles_that_stay_fit_together_and_move_nothing_and_servers_decide_the_same():
    outcomes = set()
    for model, gpu, tokens in product(("Qwen2.5-0.5B", "Qwen2.5-1.5B", "Qwen3-8B"), GPUS, (512, 8192)):
        planned, _, options = plan(model, gpu, tokens=tokens)
        outcomes.add(planned.takes_turns)
        assert planned.takes_turns == (not options) == (planned.work.num_hand_overs > 0) == (planned.offloaded > 0)
        if options:
            assert options[FIXED_CACHE] == planned.server.cache
            assert sum(planned.learner_parts.values()) < (1 - options[SHARE]) * GPUS[gpu].memory
            assert planned.server.usable <= options[SHARE] * GPUS[gpu].memory
    assert outcomes == {False, True}


def test_long_responses_take_turns_for_a_larger_cache_unless_the_job_overlaps():
    assert not plan("Qwen2.5-1.5B", "H100", tokens=512)[0].takes_turns
    assert plan("Qwen2.5-1.5B", "H100", tokens=15_000)[0].takes_turns
    assert not plan("Qwen2.5-1.5B", "H100", tokens=15_000, staleness=1)[0].takes_turns


@pytest.mark.parametrize(
    ("stated", "expected"),
    [
        ({SLEEP_MODE: True}, {}),
        ({SHARE: 0.9}, {}),
        ({SHARE: 0.3}, {SLEEP_MODE: False}),
        ({FIXED_CACHE: "120g"}, {}),
        ({FIXED_CACHE: "20g"}, {SLEEP_MODE: False, FIXED_CACHE: 20 * GB, SHARE: pytest.approx(0.21, abs=0.02)}),
    ],
)
def test_the_job_s_own_options_are_kept(stated, expected):
    assert plan("Qwen2.5-1.5B", "H200", options=stated)[2] == expected


def test_an_overlap_that_does_not_fit_names_what_helps():
    assert plan("Qwen2.5-1.5B", "H200", staleness=2)[1] == []
    (fault,) = plan("Qwen2.5-1.5B", "H100", staleness=1, gradientCheckpointing=False, microBatchTokens=13_000)[1]
    assert fault.startswith("spec.algorithm.maxStaleness: 1 samples during training, but")
    assert "; set learner." in fault
    (fault,) = plan("Qwen2.5-1.5B", "H200", staleness=1, options={SLEEP_MODE: True})[1]
    assert "; set algorithm.maxStaleness: 0" in fault
    assert fault.endswith(f"set rollout.engineArgs.{SLEEP_MODE}: false")


@pytest.mark.parametrize(
    ("lora", "offload", "staleness", "tokens"), [({}, "none", 1, 24_576), (None, "optimizer", 0, 65_536)]
)
def test_a_run_whose_limit_has_grown_too_far_gets_advice_that_it_can_follow(lora, offload, staleness, tokens):
    model, gpu = "Qwen3-4B", "A100-40"
    manifest = new_job(rollout=GPU | {"colocate": True, "maxResponseTokens": 8192}, learner=GPU | {"offload": offload})
    manifest["spec"] |= {"model": {"path": "m", "lora": lora}, "algorithm": {"maxStaleness": staleness}}
    grown = with_changes(validate_job(manifest), [f"rollout.maxResponseTokens={tokens}"])
    shape, assumed = model_shape(CONFIGS[model]), default_assumptions(grown.spec)
    (fault,) = faults(Estimate(grown, shape, gpu, assumed))
    assert "A resumed run cannot change" in fault

    overrides = fault.rpartition("set ")[2].replace(": ", "=").split(" and ")
    followed = with_changes(grown, overrides)
    assert faults(Estimate(followed, shape, gpu, assumed)) == []
    assert followed.spec.rollout.max_response_tokens > 8192
    for change in differences(grown.spec, followed.spec):
        assert change.affects <= ON_RESUME or is_adjustable(change.field)
