"""A job has an evaluation set unless it says no, and nothing that is evaluated is trained on."""

import json
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import pytest

from gvm_api.spec import API_VERSION, KIND, EvaluationDataset, JobSpec
from gvm_runs.directory import RunDirectory
from gvm_runs.pins import NEW_RUN, RunPins
from gvm_tasks.prompts.file_checks import check_files
from gvm_tasks.prompts.job_problems import check_sizes, read_problems
from gvm_trainer.records.run_writer import Records

GPU = {"resources": {"limits": {"nvidia.com/gpu": 1}}}


def write(path: Path, questions: Iterable[object], **columns: object) -> str:
    path.parent.mkdir(parents=True, exist_ok=True)
    rows = [{"prompt": f"What is {question}?", "answer": "1"} | columns for question in questions]
    path.write_text("".join(json.dumps({k: v for k, v in row.items() if v is not None}) + "\n" for row in rows))
    return str(path)


def job(dataset: Any, sets: Any = None, **sections: Any) -> JobSpec:
    evaluation = {} if sets is None else {"evaluation": {"datasets": sets}}
    dataset = dataset if isinstance(dataset, dict) else {"path": str(dataset)}
    return JobSpec.model_validate({"model": {"path": "m"}, "dataset": dataset, **evaluation, **sections})


def divided(spec: JobSpec, pins: RunPins = NEW_RUN) -> tuple[int, dict[str, int]]:
    """The numbers of rows for training and in each set."""
    problems = read_problems(spec, pins)
    trained = [problem.texts for source in problems.training for problem in source]
    evaluated = {name: [problem.texts for problem in each] for name, each in problems.evaluation.items()}
    assert [data.name for data in problems.sets] == list(evaluated)
    return len(trained), {name: len(texts) for name, texts in evaluated.items()}


@pytest.mark.parametrize(
    ("num_rows", "sections", "num_held_out"),
    [
        (1, {}, 0),
        (9, {}, 0),
        (10, {}, 1),
        (300, {}, 30),
        (6000, {}, 64),
        (6000, {"learner": GPU, "rollout": GPU}, 500),
        (100, {"algorithm": {"promptsPerIteration": 96}}, 4),
        (100, {"algorithm": {"promptsPerIteration": 100}}, 0),
        (300, {"evaluation": {"datasets": []}}, 0),
    ],
)
def test_a_tenth_is_held_out_within_bounds(tmp_path, num_rows, sections, num_held_out) -> None:
    spec = job(write(tmp_path / "a.jsonl", range(num_rows)), **sections)
    assert divided(spec) == (num_rows - num_held_out, {"heldout": num_held_out} if num_held_out else {})


def test_copies_of_a_question_count_once_and_are_held_out_together(tmp_path) -> None:
    assert divided(job(write(tmp_path / "a.jsonl", [*range(30)] * 5))) == (135, {"heldout": 3})
    assert divided(job(write(tmp_path / "a.jsonl", ["my number"] * 500))) == (500, {})


def test_the_default_set_has_the_columns_the_split_and_the_limit_of_training(tmp_path) -> None:
    write(tmp_path / "easy.jsonl", range(200), answer=None, label="2")
    write(tmp_path / "test.jsonl", range(200, 207), answer=None, label="2")
    dataset = {"path": str(tmp_path), "split": "easy", "answerField": "label", "limit": 50}
    assert divided(job(dataset)) == (45, {"heldout": 5})
    assert divided(job(dataset, [{"name": "a", "limit": 3}])) == (47, {"a": 3})
    assert divided(job(dataset, [{"name": "a", "holdOut": 20}, {"name": "b", "split": "test"}])) == (
        30,
        {"a": 20, "b": 7},
    )


def test_each_source_has_a_set_and_that_of_the_heaviest_comes_first(tmp_path) -> None:
    sizes = {"tiny": (5, 0.1), "light": (1000, 1), "heavy": (1000, 3)}
    sources = [
        {
            "name": name,
            "path": write(tmp_path / f"{name}.jsonl", (f"{name} {n}" for n in range(size))),
            "weight": weight,
        }
        for name, (size, weight) in sizes.items()
    ]
    num_trained, sets = divided(job({"sources": sources}))
    assert (num_trained, list(sets.items())) == (2005 - 47 - 32, [("heavy", 47), ("light", 32)])
    with pytest.raises(ValueError, match=r"datasets\[0\]\.path: is missing"):
        divided(job({"sources": sources}, [{"name": "other"}]))


def test_distillation_is_evaluated_as_far_as_its_rows_can_be_judged(tmp_path) -> None:
    teacher = {"algorithm": {"teacher": {"path": "t"}, "rewardWeight": 0}}
    unanswered = write(tmp_path / "a.jsonl", range(100), answer=None)
    assert divided(job(unanswered, **teacher)) == (100, {})
    assert divided(job(unanswered, **teacher, reward={"type": "regex", "pattern": "a"})) == (90, {"heldout": 10})
    with Path(unanswered).open("a") as file:
        file.write(Path(write(tmp_path / "b.jsonl", range(100, 120))).read_text())
    num_trained, sets = divided(job(unanswered, **teacher))
    assert (num_trained + sets["heldout"], 1 <= sets["heldout"] <= 2) == (120, True)


def test_a_job_that_needs_a_score_is_refused_if_it_can_have_none(tmp_path) -> None:
    path = write(tmp_path / "a.jsonl", range(5))
    for spec in (job(path, evaluation={"stop": {"patience": 2}}), job(path, [{"name": "mine"}])):
        with pytest.raises(ValueError, match=r"a\.jsonl has too few questions to hold any out; give"):
            divided(spec)


@pytest.mark.parametrize(
    ("files", "fields", "num_evaluated"),
    [
        (["train.jsonl", "test.jsonl"], {}, 21),
        (["train.jsonl", "test.jsonl", "dev.csv.jsonl"], {}, 22),
        (["data/train-00000-of-00001.jsonl", "data/test-00000-of-00001.jsonl"], {}, 21),
        (["data/hard-00000-of-00001.jsonl"], {}, 20),
        (["a.jsonl", "b.jsonl"], {}, 41),
        (["train.jsonl", "test.jsonl"], {"split": "train"}, 20),
        (["train.jsonl"], {"holdOut": 3}, 3),
        (["train.jsonl"], {}, None),
    ],
)
def test_a_set_never_has_the_split_train_unasked(tmp_path, files, fields, num_evaluated) -> None:
    for at, name in enumerate(files):
        write(tmp_path / "other" / name, (f"{name} {number}" for number in range(20 + at)))
    spec = job(write(tmp_path / "a.jsonl", range(50)), [{"name": "test", "path": str(tmp_path / "other"), **fields}])
    if num_evaluated is None:
        with pytest.raises(ValueError, match=r"datasets\[0\]\.split: is missing, .* only train; name the split"):
            divided(spec)
    else:
        assert divided(spec) == (50, {"test": num_evaluated})


def test_the_folder_of_the_training_set_gives_its_test_split_or_with_hold_out_its_own_rows(tmp_path) -> None:
    write(tmp_path / "train.jsonl", range(50))
    write(tmp_path / "test.jsonl", range(45, 57))
    assert divided(job(tmp_path, [{"name": "test", "path": str(tmp_path)}])) == (45, {"test": 12})
    assert divided(job(tmp_path, [{"name": "test", "path": f"{tmp_path}/", "holdOut": 20}])) == (30, {"test": 20})


def test_a_question_is_left_out_in_any_case_and_spacing_except_by_earlier_runs(tmp_path) -> None:
    test = write(tmp_path / "test.jsonl", ["one", "TWO", "three  more", "none"], answer="other")
    spec = job(write(tmp_path / "a.jsonl", ["one", "two", "three more", "four", "one"]), [{"name": "t", "path": test}])
    assert divided(spec) == (1, {"t": 4})
    assert divided(spec, RunPins(left_out=())) == (5, {"t": 4})


def test_evaluating_on_the_training_file_is_refused(tmp_path) -> None:
    path = write(tmp_path / "a.jsonl", range(50))
    problems = read_problems(job(path, [{"name": "heldout", "path": path}]))
    with pytest.raises(ValueError, match=r"leaves none to train on; .* set holdOut"):
        check_sizes(problems, [len(list(problems.training[0]))])


def test_an_environment_may_ask_one_question_about_many_tasks(tmp_path) -> None:
    for name, secrets in (("a", range(50)), ("b", range(50, 60))):
        rows = [{"prompt": "Guess my number.", "answer": secret} for secret in secrets]
        (tmp_path / f"{name}.json").write_text(json.dumps([*rows, {"prompt": "Guess 7.", "answer": 7}]))
    spec = job(tmp_path / "a.json", [{"name": "t", "path": str(tmp_path / "b.json")}], environment={"class": "a:B"})
    assert divided(spec) == (50, {"t": 11})


def test_a_folder_is_checked_in_its_test_split_while_the_training_set_is_on_the_hub(tmp_path) -> None:
    write(tmp_path / "train.jsonl", range(5))
    write(tmp_path / "test.jsonl", range(5), answer=None)
    with pytest.raises(ValueError, match=r"datasets\[0\]\.answerField: 'answer' is not a column"):
        check_files(job("org/data", [{"name": "test", "path": str(tmp_path)}]))


def test_a_run_records_the_split_beside_the_path_that_its_job_has(tmp_path) -> None:
    spec = job("org/data", [{"name": "test", "path": "files/data"}]).model_dump(mode="json", exclude_unset=True)
    manifest = {"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": "a"}, "spec": spec}
    (file := tmp_path / "a.yaml").write_text(json.dumps(manifest))
    in_pod = EvaluationDataset(name="test", path="/code/data", split="test")

    Records(tmp_path / "run", saves_samples=False, sets=(in_pod,)).keep_job(file)

    (recorded,) = RunDirectory(tmp_path / "run").read_job().spec.evaluation.datasets
    assert (recorded.path, recorded.split) == ("files/data", "test")
