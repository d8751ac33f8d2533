"""What becomes of a job's batch on a small data set."""

import json
import re

import pytest
from job_cases import job_with

from gvm_api.job_file.small_data import fitted, idle_updates
from gvm_api.load import validate_job
from gvm_tasks.prompts.file_checks import check_files

AUTO = {"spec/algorithm/name": "grpo", "spec/allocation/policy": "gvm_auto", "spec/evaluation/datasets": []}
UNIFORM = {"spec/algorithm/name": "grpo", "spec/allocation/policy": "uniform"}


def spec_of(changes):
    return validate_job(job_with(changes)).spec


def budget(spec):
    return spec.algorithm.prompts_per_iteration, spec.allocation.samples_per_prompt


def with_rows(folder, num_rows):
    rows = [json.dumps({"prompt": f"{n}+1=", "answer": str(n + 1)}) for n in range(num_rows)]
    (folder / "train.jsonl").write_text("\n".join(rows))
    return {"spec/dataset": {"path": str(folder / "train.jsonl")}}


@pytest.mark.parametrize(
    ("changes", "num_rows", "expected"),
    [
        (AUTO, 5000, (256, 0.5)),
        (AUTO, 64, (64, 2)),
        (AUTO | {"spec/algorithm/samplesPerIteration": 512}, 256, (256, 2)),
        (AUTO | {"spec/allocation/samplesPerPrompt": 0.5}, 256, (256, 2)),
        (AUTO, 12, (12, 4)),
        (AUTO | {"spec/algorithm/name": "raftpp"}, 512, (512, 0.25)),
        (AUTO | {"spec/allocation/samplesPerPrompt": 1}, 256, (256, 1)),
        (AUTO | {"spec/algorithm/promptsPerIteration": 512}, 256, (512, 0.5)),
        (UNIFORM, 100, (16, 8)),
        (UNIFORM, 10, (10, 8)),
        (UNIFORM | {"spec/allocation/samplesPerPrompt": 8}, 100, (100, 8)),
    ],
)
def test_unset_fields_fit_the_data_also_if_their_defaults_are_written_out(changes, num_rows, expected) -> None:
    spec = spec_of(changes)
    written_out = type(spec).model_validate(spec.model_dump(exclude_none=True))

    assert budget(fitted(spec, num_rows)) == budget(fitted(written_out, num_rows)) == expected


def test_a_job_that_fits_itself_only_warns_if_its_batch_shrinks(tmp_path) -> None:
    assert check_files(spec_of(AUTO | with_rows(tmp_path, 100))) == []

    (warning,) = check_files(spec_of(AUTO | with_rows(tmp_path, 12)))

    assert "from 128 samples to 48 samples" in warning


@pytest.mark.parametrize(("num_rows", "num_samples"), [(50, 128), (12, 48), (2, 8)])
def test_the_advice_keeps_as_much_of_the_batch_as_groups_of_four_allow(num_rows, num_samples, tmp_path) -> None:
    job = AUTO | with_rows(tmp_path, num_rows) | {"spec/algorithm/promptsPerIteration": 256}
    with pytest.raises(ValueError, match=f" {num_samples} samples per iteration") as error:
        check_files(spec_of(job))

    advised = re.findall(r"(\w+)\.(\w+)=([\d.]+)", str(error.value))
    spec = spec_of(job | {f"spec/{part}/{name}": json.loads(value) for part, name, value in advised})

    assert spec.algorithm.prompts_per_iteration * spec.allocation.samples_per_prompt == num_samples
    assert [*check_files(spec), *idle_updates(spec)] == []


def test_fewer_groups_than_updates_get_a_warning() -> None:
    small = AUTO | {"spec/algorithm/promptsPerIteration": 12}
    assert list(idle_updates(spec_of(small))) == []

    (warning,) = idle_updates(spec_of(small | {"spec/algorithm/updatesPerIteration": 4}))

    assert "is 4, but an iteration only draws about 6 samples (12 prompts × 0.5) in 2 groups" in warning
