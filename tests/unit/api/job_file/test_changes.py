"""Every field declares what it affects, and all who compare two jobs agree."""

from datetime import UTC, datetime
from types import SimpleNamespace

import pytest
from job_cases import STARTED, job_with
from tools.crd.immutability import fields

from gvm_api import names
from gvm_api.job_file.changes import differences
from gvm_api.load import validate_job, with_overrides
from gvm_api.spec import LearnerSpec
from gvm_api.spec.affects import Affects
from gvm_cli.compare.settings import experiment
from gvm_cli.records.local_runs import changes
from gvm_operator.children.manifests import job_file
from gvm_operator.children.site import JOB_FILE_NAME
from gvm_operator.decision.acceptance import accept
from gvm_operator.decision.observed import Observed
from gvm_trainer.checkpoints.identity import Identity

JUDGE = {"name": "judge", "type": "http", "url": "http://judge:8000/score", "weight": 1}
BEFORE = job_with(
    {
        "status": STARTED,
        "spec/reward": {"acceptBy": "judge", "parts": [JUDGE, {"name": "format"}], "timeoutSeconds": 9},
        "spec/weightSync/backend": "http",
        "spec/algorithm": {"name": "grpo", "teacher": {"url": "http://teacher:8000"}},
        "spec/allocation": {"policy": "uniform", "samplesPerPrompt": 8},
        "spec/rollout/colocate": True,
        "spec/learner/learningRate": 1e-5,
    }
)


def accepted(manifest):
    metadata = {"name": names.config(manifest["metadata"]["name"])}
    config = {"kind": "ConfigMap", "metadata": metadata, "data": {JOB_FILE_NAME: job_file(validate_job(BEFORE))}}
    return accept(Observed(job=manifest, now=datetime.now(UTC), children=(config, {"kind": "Deployment"})))


def test_every_field_declares_what_it_affects():
    class Extended(LearnerSpec):
        momentum: float = 0.9

    assert dict(fields())["spec.reward.parts[].url"] is dict(fields())["spec.algorithm.teacher.url"] is Affects.LIMITS
    with pytest.raises(TypeError, match="momentum does not declare"):
        list(fields(Extended))


@pytest.mark.parametrize(
    ("change", "resumes", "is_same_experiment"),
    [
        ("reward.parts.judge.url=http://elsewhere:8000/score", True, False),
        ("algorithm.teacher.url=http://elsewhere:8000", True, False),
        ("weightSync.backend=filesystem", True, True),
        ("weightSync.parityTolerance=0.3", True, True),
        ("rollout.replicas=2", True, True),
        ("rollout.engineArgs.max-num-seqs=7", True, True),
        ("rollout.engineArgs.kv-cache-dtype=fp8", True, False),
        ("reward.timeoutSeconds=99", True, False),
        ("reward.parts.judge.weight=2", False, False),
        ("reward.parts.format=null", False, False),
        ("learner.learningRate=0.001", False, False),
        ("algorithm.teacher=null", False, False),
    ],
)
def test_commands_learner_operator_and_crd_agree_about_a_change(api_server, change, resumes, is_same_experiment):
    running, suspended = with_overrides(BEFORE, [change]), with_overrides(BEFORE, [change, "suspend=true"])
    before, now = validate_job(BEFORE), validate_job(running)
    checkpoint = Identity(place="run", job_text=job_file(before), is_same_run=False)

    assert [each.field for each in differences(before.spec, now.spec)] == [f"spec.{change.partition('=')[0]}"]
    assert (not changes(now, before)) == resumes
    assert (not checkpoint.differences(now, field="spec", fix="")) == resumes
    assert (not api_server.admit(suspended, BEFORE)) == resumes
    assert (accepted(suspended).reason == "Accepted") == resumes
    assert accepted(suspended).job.spec == (now if resumes else before).spec.model_copy(update={"suspend": True})
    assert api_server.admit(running, BEFORE)
    assert (accepted(running).reason, accepted(running).job.spec) == ("ImmutableField", before.spec)
    first, second = (experiment(SimpleNamespace(job=job, switches=(), inputs=None)) for job in (before, now))
    assert (first == second) == is_same_experiment
