"""The smallest job is the recommended one, and whatever a job states wins."""

import json

import pytest
from job_cases import COLOCATED, GSPO, ON_GPUS, PAPER, RANKED, TAUGHT, job_with

from gvm_api.job_file.small_data import fitted
from gvm_api.load import InvalidJobError, parse_job, validate_job
from gvm_api.paths import value_at
from gvm_api.spec import defaults
from gvm_operator.children.manifests import job_file

SHORT = {"spec/rollout/maxResponseTokens": 512}
AHEAD = {"spec/algorithm/maxStaleness": 2}
LORA = {"spec/model/lora": {}}
SAMPLES, PROMPTS = "spec/algorithm/samplesPerIteration", "spec/algorithm/promptsPerIteration"
PER_PROMPT, POLICY = "spec/allocation/samplesPerPrompt", "spec/allocation/policy"


def spec_of(changes):
    return validate_job(job_with(changes)).spec


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, ("grpo", "gvm_auto", "group")),
        (SHORT, ("grpo", "gvm_auto", "weighted")),
        ({"spec/rollout/maxResponseTokens": 513}, ("grpo", "gvm_auto", "group")),
        (SHORT | {"spec/algorithm/baseline": "group"}, ("grpo", "gvm_auto", "group")),
        (SHORT | {POLICY: "uniform"}, ("grpo", "uniform", "group")),
        (SHORT | {"spec/allocation": PAPER}, ("grpo", "gvm_paper", "group")),
        (SHORT | {"spec/algorithm/name": "raftpp"}, ("raftpp", "gvm_auto", "group")),
        (SHORT | {"spec/algorithm/name": "maxrl"}, ("maxrl", "gvm_auto", "group")),
        (SHORT | {"spec/algorithm": GSPO}, ("grpo", "gvm_auto", "group")),
        (SHORT | {"spec/algorithm/weights": "token_mean"}, ("grpo", "gvm_auto", "group")),
        (SHORT | {"spec/algorithm/maskTruncated": True}, ("grpo", "gvm_auto", "group")),
        (SHORT | {"spec/algorithm/advantage": "a:b"}, ("grpo", "gvm_auto", "group")),
        (SHORT | {"spec/reward": RANKED}, ("grpo", "gvm_auto", "group")),
        (SHORT | {"spec/algorithm": TAUGHT}, ("grpo", "uniform", "group")),
    ],
)
def test_the_method_is_the_recommended_one_that_the_job_allows(changes, expected, api_server):
    spec = spec_of(changes)
    assert (spec.algorithm.name, spec.allocation.policy, spec.algorithm.baseline) == expected
    assert api_server.admit(job_with(changes)) == []


@pytest.mark.parametrize(
    ("changes", "num_prompts", "num_samples"),
    [
        ({}, 256, 128),
        (SHORT, 1024, 128),
        (ON_GPUS, 1024, 512),
        (ON_GPUS | SHORT, 4096, 512),
        ({POLICY: "uniform"}, 16, 128),
        (SHORT | {SAMPLES: 100}, 800, 100),
        ({SAMPLES: 128, PROMPTS: 486}, 486, 128),
        ({SAMPLES: 64, POLICY: "uniform", PER_PROMPT: 4}, 16, 64),
        (SHORT | {SAMPLES: 2**16}, 2**17, 2**16),
        # Budgets that are stated per prompt are what they were in 0.12.0.
        ({PER_PROMPT: 2}, 1024, 2048),
        (SHORT | {PROMPTS: 512}, 512, 256),
        (SHORT | {PROMPTS: 512, "spec/algorithm/name": "raftpp"}, 512, 256),
        (SHORT | {PROMPTS: 512, "spec/algorithm/name": "grpo", POLICY: "gvm_auto"}, 512, 256),
        ({PROMPTS: 512, "spec/algorithm/baseline": "weighted", POLICY: "gvm_auto"}, 512, 64),
        ({PROMPTS: 32, POLICY: "uniform"}, 32, 256),
    ],
)
def test_the_prompts_follow_from_the_batch(changes, num_prompts, num_samples, api_server):
    spec = spec_of(changes)
    assert spec.algorithm.prompts_per_iteration == num_prompts
    assert num_prompts * spec.allocation.samples_per_prompt == pytest.approx(num_samples)
    assert api_server.admit(job_with(changes)) == []


@pytest.mark.parametrize(
    "changes",
    [
        {SAMPLES: 128, PROMPTS: 100, PER_PROMPT: 1},
        {SAMPLES: 100, POLICY: "uniform"},
    ],
)
def test_a_batch_that_the_job_would_not_get_is_refused(changes):
    with pytest.raises(InvalidJobError, match=r"spec\.algorithm\.samplesPerIteration: 1\d\d is"):
        spec_of(changes)


def test_the_batch_stays_on_small_data():
    small = fitted(spec_of(SHORT), 486)
    assert small.algorithm.prompts_per_iteration == 486
    assert int(486 * small.allocation.samples_per_prompt) == 128


@pytest.mark.parametrize(
    ("path", "changes", "expected"),
    [
        ("learner.learningRate", ON_GPUS, 1e-6),
        ("learner.learningRate", ON_GPUS | LORA, 3e-5),
        ("learner.learningRate", {}, 1e-5),
        ("learner.learningRate", LORA, 1e-4),
        ("learner.learningRate", LORA | {"spec/learner/learningRate": 1e-6}, 1e-6),
        ("sft.learningRate", {"spec/sft/steps": 1}, 2e-5),
        ("sft.learningRate", {"spec/sft/steps": 1} | LORA, 2e-4),
        ("learner.adamEpsilon", ON_GPUS, 1e-15),
        ("learner.warmupSteps", ON_GPUS, 10),
        ("learner.gradientCheckpointing", ON_GPUS, True),
        ("learner.gradientCheckpointing", {}, False),
        ("learner.microBatchTokens", {"spec/rollout/maxResponseTokens": 32768}, 32768 + 1024),
        ("algorithm.updatesPerIteration", ON_GPUS, 2),
        ("algorithm.updatesPerIteration", {}, 4),
        ("algorithm.updatesPerIteration", {SAMPLES: 8}, 2),
        ("algorithm.maxStaleness", ON_GPUS, 1),
        ("algorithm.maxStaleness", {}, 0),
        ("algorithm.maxStaleness", COLOCATED, 0),
        ("algorithm.maxStaleness", ON_GPUS | {"spec/allocation": PAPER}, 0),
        ("algorithm.loss", ON_GPUS, "clip"),
        ("algorithm.loss", AHEAD, "dppo"),
        ("algorithm.loss", AHEAD | SHORT, "dppo"),
        ("algorithm.loss", AHEAD | {"spec/algorithm/clipHigh": 0.28}, "clip"),
        ("algorithm.loss", AHEAD | {"spec/algorithm/name": "raft"}, "clip"),
        ("algorithm.loss", AHEAD | {"spec/algorithm/replay/responsesPerIteration": 8}, "clip"),
        ("algorithm.loss", {"spec/algorithm": TAUGHT | {"maxStaleness": 2}}, "clip"),
        ("storage.size", ON_GPUS, "128Gi"),
        ("algorithm.clipHigh", {"spec/algorithm": GSPO}, 0.0004),
    ],
)
def test_a_default_suits_the_weights_and_the_machine(path, changes, expected):
    assert value_at(spec_of(changes), path) == expected


def test_the_api_server_fills_in_no_derived_default(api_server):
    manifest = job_with(ON_GPUS | SHORT | LORA | {"spec/sft/steps": 1})
    written, stored = validate_job(manifest).spec, validate_job(api_server.defaulted(manifest)).spec
    assert defaults.unset(stored) == list(defaults.DERIVED)
    assert stored == written


@pytest.mark.parametrize(("changes", "loss"), [({}, "dppo"), ({"spec/algorithm/dualClip": 3.0}, "clip")])
def test_a_job_that_samples_ahead_has_the_same_loss_in_a_cluster(api_server, changes, loss):
    manifest = job_with(AHEAD | changes)
    spec = validate_job(manifest).spec
    derived = {"loss", "clip_low", "clip_high"}
    as_stored_earlier = spec.model_dump(mode="json", exclude_none=True, exclude={"algorithm": derived})
    applied = {"annotations": {"kubectl.kubernetes.io/last-applied-configuration": json.dumps(manifest)}}
    earlier = manifest | {"spec": as_stored_earlier, "metadata": manifest["metadata"] | applied}
    stored = [validate_job(each).spec for each in (api_server.defaulted(manifest), earlier)]
    assert [each.algorithm.loss for each in (spec, *stored)] == [loss] * 3


def test_a_recorded_job_shows_its_defaults_and_knows_which_they_are():
    job = validate_job(job_with(SHORT | {"spec/learner/learningRate": 1e-5}))
    recorded = parse_job(text := job_file(job), source="job.yaml", is_recorded=True)
    assert "samplesPerIteration: 128" in text
    assert (recorded, defaults.unset(recorded.spec)) == (job, defaults.unset(job.spec))
    assert "learner.learningRate" not in defaults.unset(recorded.spec)
