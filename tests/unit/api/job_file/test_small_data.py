"""What becomes of a job's batch on a small data set."""

import json
import re

import pytest
from job_cases import job_with

from gvm_api.job_file.small_data import fitted, idle_updates
from gvm_api.load import parse_job, validate_job
from gvm_operator.children.manifests import job_file
from gvm_runs.pins import RunPins
from gvm_tasks.prompts.file_checks import check_files
from gvm_tasks.prompts.job_problems import check_sizes, read_problems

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

    assert "from 128 samples to 48 samples" in str(warning)


@pytest.mark.parametrize(("num_rows", "num_samples"), [(50, 128), (12, 48), (2, 8)])
def test_the_advice_keeps_as_much_of_the_batch_as_groups_of_four_allow(num_rows, num_samples, tmp_path) -> None:
    job = AUTO | with_rows(tmp_path, num_rows) | {"spec/algorithm/promptsPerIteration": 256}
    with pytest.raises(ValueError, match=f" {num_samples} samples per iteration") as error:
        check_files(spec_of(job))

    advised = re.findall(r"(\w+)\.(\w+)=([\d.]+)", str(error.value))
    spec = spec_of(job | {f"spec/{part}/{name}": json.loads(value) for part, name, value in advised})

    assert spec.algorithm.prompts_per_iteration * spec.allocation.samples_per_prompt == num_samples
    assert [*check_files(spec), *idle_updates(spec)] == []


@pytest.mark.parametrize("num_prompts", [1023, 1024, 1025])
@pytest.mark.parametrize("is_in_pod", [False, True])
def test_a_stated_number_of_prompts_is_not_taken_for_the_default(num_prompts, is_in_pod, tmp_path) -> None:
    job = validate_job(job_with(AUTO | with_rows(tmp_path, 100) | {"spec/algorithm/promptsPerIteration": num_prompts}))
    spec = (parse_job(job_file(job), source="", is_recorded=True) if is_in_pod else job).spec

    with pytest.raises(ValueError, match=f"promptsPerIteration: {num_prompts} is more than"):
        check_files(spec)


def test_the_default_still_fits_in_a_pod_in_a_record_and_in_a_run_that_has_begun(tmp_path) -> None:
    changes = AUTO | with_rows(tmp_path, 100) | {"spec/allocation/samplesPerPrompt": 8}
    job, stated = validate_job(job_with(changes)), spec_of(changes | {"spec/algorithm/promptsPerIteration": 1024})
    in_pod = parse_job(job_file(job), source="", is_recorded=True)
    written_out = validate_job(job.model_dump(mode="json", exclude_none=True))

    (warning,) = check_files(job.spec)

    assert "from 8192 samples to 800 samples" in str(warning).replace(",", "")
    assert check_files(in_pod.spec) == check_files(written_out.spec) == [warning]
    (resumed,) = check_sizes(read_problems(stated, pins=RunPins(is_new=False)), [100])
    assert str(resumed) == str(warning)


def test_the_default_hold_out_leaves_a_stated_number_of_prompts(tmp_path) -> None:
    job = UNIFORM | with_rows(tmp_path, 1060) | {"spec/algorithm/promptsPerIteration": 1024}

    assert len(list(read_problems(spec_of(job)).training[0])) == 1024


def test_fewer_groups_than_updates_get_a_warning() -> None:
    small = AUTO | {"spec/algorithm/promptsPerIteration": 12}
    assert list(idle_updates(spec_of(small))) == []

    (warning,) = idle_updates(spec_of(small | {"spec/algorithm/updatesPerIteration": 4}))

    assert "is 4, but an iteration only draws about 6 samples (12 prompts × 0.5) in 2 groups" in str(warning)
