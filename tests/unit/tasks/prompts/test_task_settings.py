"""For an environment, rows that differ in a hidden seed or setting are different tasks, and copies are not."""

import json

import pytest

from gvm_api.spec import JobSpec
from gvm_runs.inputs import pins_of_checkpoint
from gvm_runs.pins import NEW_RUN
from gvm_tasks.prompts.job_problems import read_problems
from gvm_trainer.sft.rows import worked_rows

GAME = "Guess my number, which is between one and a hundred."


def job(folder, training, test=None, *, environment=(("agent", "a:run"),), id_field=None, **sections):
    def data(name, rows):
        (folder / name).write_text("".join(json.dumps(row) + "\n" for row in rows))
        return {"path": str(folder / name), "answerField": "", "idField": id_field}

    sections |= {"evaluation": {"datasets": [{"name": "test", **data("test.jsonl", test)}]}} if test else {}
    usual = {"model": {"path": "m"}, "environment": dict(environment), "reward": {"type": "python", "function": "a:b"}}
    return JobSpec.model_validate(usual | {"dataset": data("train.jsonl", training)} | sections)


def divided(spec, pins=NEW_RUN):
    """The fingerprints of the training rows and of the evaluated ones."""
    problems = read_problems(spec, pins)
    trained = [problem.fingerprint for problem in problems.training[0]]
    evaluated = [problem.fingerprint for each in problems.evaluation.values() for problem in each]
    assert not problems.remarks()
    return trained, evaluated


@pytest.mark.parametrize(
    ("column", "id_field"),
    [("seed", None), ("seed", "seed"), ("secret", None), ("task_id", "task_id"), ("info.level", None)],
)
def test_games_with_other_settings_are_held_out_and_only_equal_ones_are_left_out(tmp_path, column, id_field):
    def rows(values, source):
        outer, _, inner = column.partition(".")
        cells = [{inner: value, "index": f"{source}{value}"} if inner else value for value in values]
        return [{"prompt": GAME, "source": source, outer: cell} for cell in cells]

    trained, evaluated = divided(job(tmp_path, rows(range(40), "a"), rows(range(38, 44), "b"), id_field=id_field))
    assert (len(set(trained)), len(set(evaluated)), set(trained) & set(evaluated)) == (38, 6, set())


def test_a_tenth_of_the_games_is_held_out_by_default(tmp_path):
    rows = [{"prompt": GAME, "seed": seed % 100, "id": seed} for seed in range(200)]
    trained, evaluated = divided(job(tmp_path, rows))
    assert (len(trained), len(evaluated), set(trained) & set(evaluated)) == (180, 10, set())


@pytest.mark.parametrize("column", ["id", "problem_id", "data_source", "solution", "key"])
def test_a_label_does_not_make_copies_different(tmp_path, column):
    rows = [{"prompt": f"What is {at % 10} squared?", column: f"row {at}"} for at in range(64)]
    trained, _ = divided(job(tmp_path, rows[:60], [*rows[60:], rows[50]], id_field="key" if column == "key" else None))
    assert len(trained) == 36


def test_a_few_copies_with_other_notes_stay_copies(tmp_path):
    rows = [{"prompt": f"What is {at % 50} squared?", "difficulty": at} for at in range(56)]
    assert len(divided(job(tmp_path, rows[:55], rows[55:]))[0]) == 54


def test_a_question_without_a_seed_is_left_out_with_every_seed(tmp_path):
    rows = [{"prompt": f"What is {at} squared?", "seed": at} for at in range(20)]
    assert len(divided(job(tmp_path, rows, [{"prompt": rows[3]["prompt"]}]))[0]) == 19


def test_an_environment_that_draws_its_tasks_may_have_one_prompt_in_numbered_rows(tmp_path):
    rows = [{"prompt": GAME, "id": at} for at in range(43)]
    assert len(divided(job(tmp_path, rows[:40], rows[40:]))[0]) == 40


def test_tools_cannot_read_a_seed(tmp_path):
    rows = [{"prompt": GAME, "seed": seed} for seed in range(40)]
    assert len(set(divided(job(tmp_path, rows, environment={"tools": ["a:b"]}))[0])) == 1


def test_a_run_without_a_record_of_settings_keeps_its_rows(tmp_path):
    rows = [{"prompt": GAME, "seed": seed} for seed in range(40)]
    trained, evaluated = divided(job(tmp_path, rows), pins_of_checkpoint(b"{}", b'{"pins": {"lossUnit": 1}}'))
    assert (len(trained), len(set(trained)), evaluated) == (40, 1, [])


def test_a_resumed_run_keeps_its_settings(tmp_path):
    spec = job(tmp_path, [{"prompt": GAME, "level": level, "note": level} for level in range(100)])
    pins = pins_of_checkpoint(b"{}", b'{"pins": {"settingColumns": {"": ["level"]}}}')
    assert read_problems(spec, pins).training[0].setting_columns == ("level",)
    assert read_problems(spec).training[0].setting_columns == ("level", "note")


def test_sft_learns_from_the_games_that_are_not_held_out(tmp_path):
    rows = [{"prompt": GAME, "seed": seed, "response": f"Is it {seed}?"} for seed in range(100)]
    spec = job(tmp_path, rows, sft={"steps": 1, "responseField": "response"})
    problems = read_problems(spec)
    assert len(worked_rows(spec, problems.training, problems.evaluation).held_out) == 10
