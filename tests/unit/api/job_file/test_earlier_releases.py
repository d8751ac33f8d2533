"""Job files and statuses of release 0.1.0 are still read.

tests/golden/jobs-0.1.0 has that release's examples, the job in its README, and changes to a minimal job that its own
validation accepted: each field's choices and bounds, and a sample of combinations.
"""

import copy
import json
from pathlib import Path

import pytest
from job_cases import GVM, OF_0_1, PAPER, RAFTPP, job_with

from gvm_api import yaml_format
from gvm_api.load import InvalidJobError, job_warnings, load_with_warnings, validate_job
from gvm_api.status import JobProgress, JobStatus, RoleStatus

FOLDER = Path(__file__).parents[3] / "golden/jobs-0.1.0"
WITHOUT_A_SIGN = ("private-model", "spot")
NOT_HONOURED = [
    "spec.storage.volume",
    "spec.algorithm.promptsPerIteration",
    "spec.allocation.samplesPerPrompt",
    "spec.allocation.samplesPerPrompt",
]
"""An emptyDir, two sizes that the allocator cannot plan, and grpo with one sample. The changelog has the ways out."""


def warnings_of(changes):
    manifest = job_with(changes)
    return job_warnings(validate_job(manifest), manifest)


@pytest.mark.parametrize("path", sorted(FOLDER.glob("*.yaml")), ids=lambda path: path.stem)
def test_example_is_read_as_in_0_2_and_warns_once_if_it_implies_two_stages(path, api_server):
    job, warnings = load_with_warnings(path)
    assert (job.spec.allocation.policy, job.spec.allocation.schedule) == ("gvm", "sequential")
    assert api_server.admit(yaml_format.load_all(path.read_text())[0]) == []
    assert len(warnings) == (path.stem not in WITHOUT_A_SIGN)
    for warning in warnings:
        assert warning.startswith("spec.allocation.pilotSamples")
        assert warning.endswith("for two stages write policy: gvm_paper and schedule: two_stage")


def test_jobs_valid_in_0_1_are_accepted_unless_unsupported():
    """With the method that was the default then, as an API server has filled it in."""
    lines = (FOLDER / "accepted.jsonl").read_text().splitlines()
    refused = []
    for line in lines:
        try:
            warnings_of(RAFTPP | GVM | {f"spec/{path}": value for path, value in json.loads(line).items()})
        except InvalidJobError as error:
            refused += [problem.partition(":")[0] for problem in error.problems]
    assert len(lines) > 350
    assert refused == NOT_HONOURED


@pytest.mark.parametrize(("old", "new"), OF_0_1, ids=[str(old) for old, _ in OF_0_1])
def test_an_old_spelling_is_the_same_job_as_the_new_one_and_is_named_if_it_affects_training(old, new):
    manifest = job_with(old)
    before = copy.deepcopy(manifest)
    assert validate_job(manifest) == validate_job(job_with(new))
    assert manifest == before
    affects_training = not any(path.startswith(("spec/runPolicy", "spec/storage")) for path in old)
    assert [" write " in warning or "; remove it" in warning for warning in warnings_of(old)] == [
        True
    ] * affects_training
    assert warnings_of(new) == []


def test_the_warning_names_the_new_spelling():
    (warning,) = warnings_of(GVM | {"spec/algorithm/name": "grpo", "spec/allocation/pilotReuse": "fixed"})
    assert warning.endswith("in spec.allocation write policy: gvm_paper, schedule: two_stage, minSamples: 2")


@pytest.mark.parametrize(
    "later", [{"allocation/schedule": "sequential"}, {"model/lora": {}}, {"algorithm/name": "rloo"}]
)
def test_a_job_with_later_fields_is_never_turned_into_two_stages(later):
    with pytest.raises(InvalidJobError, match="token_mean is biased"):
        warnings_of(
            GVM | {"spec/algorithm/weights": "token_mean"} | {f"spec/{path}": value for path, value in later.items()}
        )


def test_api_server_defaults_do_not_count_as_newer_fields():
    stored = validate_job(job_with(GVM | {"metadata/uid": "1", "spec/algorithm/promptsPerIteration": 1024})).model_dump(
        mode="json", exclude_none=True
    )
    del stored["spec"]["allocation"]["samplesPerPrompt"]
    stored["spec"]["algorithm"]["weights"] = "token_mean"
    wanted = job_with(
        {"spec/allocation": PAPER, "spec/algorithm": {"weights": "token_mean", "promptsPerIteration": 1024}}
    )
    assert validate_job(stored).spec == validate_job(wanted).spec


FLAT = {
    "iteration": 3,
    "maxIterations": 20,
    "step": 12,
    "accuracy": 0.5,
    "acceptRate": 0.25,
    "samplesPerSecond": 9.5,
    "varianceReduction": 0.1,
}
ROLES = {
    name: {"desired": 2, "ready": 1, "failed": 0, "summary": "1/2"} for name in ("rollout", "allocator", "learner")
}


def test_a_status_of_0_1_is_read_whole_and_written_in_both_forms():
    status = JobStatus.model_validate_json(json.dumps({"phase": "Running", **FLAT, **ROLES}))
    written = status.model_dump(mode="json")
    assert written["progress"]["summary"] == "3/20"
    assert {name: written[name] for name in FLAT} == {name: written["progress"][name] for name in FLAT} == FLAT
    assert [written[name] for name in ROLES] == written["roles"] == [{"name": n, **r} for n, r in ROLES.items()]
    assert JobStatus.model_validate(written) == status


def test_the_old_fields_follow_the_new_ones():
    status = JobStatus.model_validate(FLAT | ROLES).model_copy(
        update={"progress": JobProgress().updated(iteration=4), "roles": (RoleStatus(name="learner", ready=2),)}
    )
    written = status.model_dump(mode="json")
    assert (written["iteration"], written["accuracy"], written["learner"]["ready"]) == (4, None, 2)
