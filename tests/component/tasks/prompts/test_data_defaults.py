"""A run records what the data has decided, and resumes with the prompts with which it began."""

import json
from collections.abc import Iterable
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import yaml
from earlier_releases import as_written_by_0_12_0
from tests.support.lab import stand_ins
from typer.testing import CliRunner

from gvm_api.load import load_job
from gvm_cli.eval.job import with_sets
from gvm_cli.main import app
from gvm_operator.children.manifests import job_file
from gvm_runs.directory import RunDirectory
from gvm_runs.inputs import RunInputs
from gvm_runs.pins import RunPins
from gvm_tasks.prompts.job_problems import read_problems
from gvm_tasks.prompts.loading import load_prompts
from gvm_tasks.prompts.mixture import unused_prompts
from gvm_tasks.prompts.tokenizer import load_tokenizer
from gvm_trainer.records.run_writer import job_to_run


@pytest.fixture(autouse=True)
def _job_as_the_learner_reads_it(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tests.support.lab.run.load_job", partial(job_to_run, run_dir=tmp_path / ".run"))


def write(path: Path, numbers: Iterable[object]) -> str:
    path.write_text("".join(json.dumps({"prompt": f"{number}+1=", "answer": "7"}) + "\n" for number in numbers))
    return str(path)


def write_job(folder: Path, num_iterations: int = 2, *, sets: Any = None, **dataset: Any) -> Path:
    file = stand_ins.write_job(folder, maxIterations=num_iterations, promptsPerIteration=8)
    job = yaml.safe_load(file.read_text())
    job["spec"]["dataset"] = {"path": str(folder), **dataset}
    job["spec"]["evaluation"] = {} if sets is None else {"datasets": sets}
    job["spec"]["learner"].pop("microBatchTokens", None)
    file.write_text(yaml.safe_dump(job))
    return file


def train(folder: Path, num_iterations: int, **changes: Any) -> tuple[str, dict[str, int]]:
    """The checksum of the training prompts, and the size of each set in the last evaluation."""
    (written_out := folder / "configmap.yaml").write_text(
        job_file(load_job(write_job(folder, num_iterations, **changes)))
    )
    stand_ins.run(written_out, folder / ".run", update=lambda: None, draw=lambda _: None)
    last = RunDirectory(folder / ".run").read_metrics().records[-1]
    assert last.iteration == num_iterations
    return RunInputs.read(folder / ".run").training, {name: score.num_prompts for name, score in last.scores.items()}


def recorded_sets(folder: Path) -> list[tuple[str, str, int | None]]:
    sets = RunDirectory(folder / ".run").read_job().spec.evaluation.datasets
    return [(data.name, data.split, data.hold_out) for data in sets]


def test_a_run_keeps_its_prompts_whatever_becomes_of_its_evaluation_sets(tmp_path: Path) -> None:
    write(tmp_path / "train.jsonl", range(60))
    prompts, sizes = train(tmp_path, 2)
    assert (sizes, recorded_sets(tmp_path)) == ({"heldout": 6}, [("heldout", "", 6)])
    assert train(tmp_path, 4) == (prompts, {"heldout": 6})

    write(tmp_path / "test.jsonl", range(50, 70))
    assert train(tmp_path, 6, sets=[{"name": "test", "path": str(tmp_path)}, {"name": "heldout"}])[0] == prompts


def test_a_set_that_is_added_later_is_evaluated_without_the_runs_prompts(tmp_path: Path) -> None:
    write(tmp_path / "train.jsonl", range(60))
    write(tmp_path / "test.jsonl", range(55, 70))
    prompts, sizes = train(tmp_path, 2, sets=[{"name": "test", "path": str(tmp_path)}])
    assert (sizes, recorded_sets(tmp_path)) == ({"test": 15}, [("test", "test", None)])

    later = [{"name": "later", "path": write(tmp_path / ".later.jsonl", range(50, 58))}]
    assert train(tmp_path, 4, sets=later) == (prompts, {"later": 3})
    write(tmp_path / ".later.jsonl", range(50, 55))
    with pytest.raises(Exception, match="the run trains on the questions of 5 rows, which are all"):
        train(tmp_path, 6, sets=later)
    assert train(tmp_path, 6, sets=[]) == (prompts, {})


def test_a_run_that_has_lost_an_unused_row_still_knows_which_questions_it_left_out(tmp_path: Path) -> None:
    write(tmp_path / "train.jsonl", range(400))
    sets = [{"name": "test", "path": write(tmp_path / ".test.jsonl", range(395, 410))}]
    prompts, _ = train(tmp_path, 2, sets=sets)
    left_out = RunInputs.read(tmp_path / ".run").left_out
    assert len(left_out) == 5

    saved = json.loads((RunDirectory(tmp_path / ".run").checkpoint(2) / "loop.json").read_text())
    write(tmp_path / "train.jsonl", sorted(set(range(400)) - {min(unused_prompts(saved["promptOrder"]))}))
    assert train(tmp_path, 4, sets=sets) == (prompts, {"test": 15})
    assert RunInputs.read(tmp_path / ".run").left_out == left_out
    assert train(tmp_path, 6, sets=sets) == (prompts, {"test": 15})
    write(tmp_path / ".test.jsonl", range(396, 410))
    assert train(tmp_path, 8, sets=sets) == (prompts, {"test": 14})


def test_a_run_on_tiny_data_records_that_it_has_no_set(tmp_path: Path) -> None:
    write(tmp_path / "train.jsonl", range(9))
    assert (train(tmp_path, 2)[1], recorded_sets(tmp_path)) == ({}, [])


def test_a_run_of_an_earlier_release_keeps_its_overlap_and_its_dropped_prompts(tmp_path: Path, monkeypatch) -> None:
    write(tmp_path / "train.jsonl", [*range(20), *["1" * 2000] * 10])
    with monkeypatch.context() as earlier_release:
        earlier_release.setattr("gvm_trainer.checkpoints.pins.NEW_RUN", RunPins(left_out=(), is_new=False))
        began = train(tmp_path, 2, sets=[{"name": "test", "path": str(tmp_path), "split": "train"}])
    as_written_by_0_12_0(tmp_path / ".run")
    assert train(tmp_path, 4, sets=[{"name": "test", "path": str(tmp_path)}]) == (began[0], {"test": 20})


def num_dropped(file: Path) -> int:
    spec = load_job(file).spec
    return load_prompts(spec, load_tokenizer(spec.model))[0].num_dropped


def test_the_default_limit_drops_at_most_a_twentieth_or_names_the_least_that_does(tmp_path: Path) -> None:
    long = ["1" * length for length in range(1100, 41100, 4000)]
    write(tmp_path / "train.jsonl", [*range(95), *long[:5]])
    assert num_dropped(write_job(tmp_path, sets=[])) == 5

    write(tmp_path / "train.jsonl", [*range(90), *long])
    with pytest.raises(ValueError, match="the default of 1024 would drop 10 of the 100 prompts") as refusal:
        num_dropped(write_job(tmp_path, sets=[]))
    needed = int(refusal.value.fix.split()[3])
    limits = (needed, needed - 1, 1024)
    assert [num_dropped(write_job(tmp_path, sets=[], maxPromptTokens=limit)) for limit in limits] == [5, 6, 10]

    write(tmp_path / "train.jsonl", range(100))
    with pytest.raises(ValueError, match=r"would drop 10 of the 10 prompts of .*test\.jsonl"):
        num_dropped(write_job(tmp_path, sets=[{"name": "test", "path": write(tmp_path / "test.jsonl", long)}]))


def test_gvm_eval_takes_the_test_split_of_a_folder_and_the_columns_of_training(tmp_path: Path) -> None:
    for split in ("train", "test"):
        (tmp_path / f"{split}.csv").write_text(f"q,a\n{split},1\n")
    job = load_job(write_job(tmp_path, promptField="q", answerField="a"))
    (problems,) = read_problems(with_sets(job, [str(tmp_path)], {}).spec).evaluation.values()
    assert [problem.question for problem in problems] == ["test"]


@pytest.mark.usefixtures("dry_runs")
def test_validate_decides_like_the_learner(tmp_path: Path) -> None:
    write(tmp_path / "train.jsonl", range(60))
    result = CliRunner().invoke(app, ["validate", str(write_job(tmp_path, maxPromptTokens=32))])
    assert "the evaluation set heldout holds out 6 questions of" in result.output
    assert result.exit_code == 0
