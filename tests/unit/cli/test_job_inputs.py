"""The check of a job's reward function before the job starts."""

from pathlib import Path

import pytest

from gvm_api.load import load_job
from gvm_api.spec import GVMTrainingJob, RewardSpec
from gvm_cli.job_inputs import check_reward

ARITHMETIC = Path(__file__).parents[3] / "examples/arithmetic.yaml"


def job_with(function: str, **variables: str) -> GVMTrainingJob:
    job = load_job(ARITHMETIC)
    env = tuple({"name": name, "value": value} for name, value in variables.items())
    changes = {
        "reward": RewardSpec(type="python", function=function),
        "learner": job.spec.learner.model_copy(update={"env": env}),
    }
    return job.model_copy(update={"spec": job.spec.model_copy(update=changes)})


def test_the_function_is_imported_with_the_learners_variables_and_its_signature_checked(tmp_path: Path) -> None:
    (tmp_path / "own.py").write_text("import os\nos.environ['JUDGE']\ndef f(data_source, solution_str, truth): ...\n")
    with pytest.raises(
        ValueError, match=r"^spec\.reward\.function: 'own:f' takes \(data_source, .* verl's f\(data_source"
    ):
        check_reward(job_with("own:f", PYTHONPATH=str(tmp_path), JUDGE="strict"))


def test_a_module_may_be_missing_only_if_the_learner_has_variables_of_its_own() -> None:
    check_reward(job_with("in_a_volume:f", PYTHONPATH="/task"))
    with pytest.raises(ValueError, match=r"\(ModuleNotFoundError: "):
        check_reward(job_with("in_a_volume:f"))
