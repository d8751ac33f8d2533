"""Which settings trained a run, and what a changed job may do with it."""

import shutil
from collections import defaultdict
from types import SimpleNamespace

import pytest
from job_cases import job_with
from mirrored_runs import inputs_of

from gvm_api.errors import SpecError
from gvm_api.load import validate_job
from gvm_cli.compare import tables
from gvm_cli.compare.groups import read_groups
from gvm_cli.export.card import model_card
from gvm_cli.records.run import read_run
from gvm_cli.report.page import render
from gvm_operator.children.manifests import job_file
from gvm_runs.continuation import check_continuation, history_to_resume
from gvm_runs.directory import RunDirectory
from gvm_runs.history import FILES, HISTORY

RATE, LENGTH = "spec/learner/learningRate", "spec/algorithm/maxIterations"


def job_of(changes):
    return validate_job(job_with({"spec/algorithm/name": "grpo", RATE: 0.1, LENGTH: 4} | changes))


def train(path, changes, *iterations, keeps_history=True, copied=FILES):
    run, job = RunDirectory(path), job_of(changes)
    path.mkdir(exist_ok=True)
    if (checkpoints := run.find_checkpoints()) and keeps_history:
        (path / HISTORY).write_text(history_to_resume(job, run).followed_by(job, after=max(checkpoints)).to_json())
    run.job.write_text(job_file(job))
    for iteration in iterations:
        run.checkpoint(iteration).mkdir(parents=True)
        for name in (name for name in copied if (path / name).exists()):
            shutil.copy(path / name, run.checkpoint(iteration))
        with run.metrics.open("a") as file:
            file.write(f'{{"iteration": {iteration}, "eval": {{"test": {{"accuracy": 0.5, "num_prompts": 9}}}}}}\n')
    return run


def switches(path):
    return [switch.text for switch in read_run(path).switches]


@pytest.mark.parametrize("copied", [FILES, ()], ids=["now", "0.4.0"])
def test_a_job_that_trained_nothing_leaves_no_trace_and_changes_outlast_their_checkpoints(tmp_path, copied):
    run = train(tmp_path, {}, 1, 2, copied=copied)
    train(tmp_path, {RATE: 0.2})
    assert (read_run(tmp_path).job.spec.learner.learning_rate, switches(tmp_path)) == (0.1, [])
    train(tmp_path, {RATE: 0.3}, 3)
    train(tmp_path, {LENGTH: 9}, 4)
    expected = [
        "after iteration 2: learner.learningRate 0.1 → 0.3",
        "after iteration 3: learner.learningRate 0.3 → 0.1",
    ]
    assert switches(tmp_path) == expected
    shutil.rmtree(run.checkpoints)
    assert switches(tmp_path) == expected


def test_without_a_history_the_kept_checkpoints_show_a_change(tmp_path):
    train(tmp_path, {}, 1)
    train(tmp_path, {RATE: 0.2}, 4, keeps_history=False)
    assert switches(tmp_path) == ["after iteration 1 or later: learner.learningRate 0.1 → 0.2"]


def test_report_and_comparison_show_a_change_but_no_address_and_no_skipped_sft(tmp_path):
    last = {RATE: 0.2, "spec/sft": {"steps": 3}, "spec/algorithm/teacher": {"path": "/private/b"}}
    last["spec/allocation"] = {"policy": "uniform", "samplesPerPrompt": 8}
    train(tmp_path / "a", last | {RATE: 0.1, "spec/algorithm/teacher": {"path": "/private/a"}}, 1)
    train(tmp_path / "a", last, 2)
    train(tmp_path / "b", last | {"spec/algorithm/seed": 1}, 1, 2)
    groups = read_groups([str(tmp_path / name) for name in "ab"])
    assert len(groups) == 2, "they are not two seeds of one experiment"
    for text in (
        " ".join(tables.remarks(groups, 0.1)),
        render(groups[0].runs[0], defaultdict(list), [], arguments="a"),
    ):
        assert "changed after iteration 1: algorithm.teacher.path, learner.learningRate 0.1 → 0.2." in text
        assert "after SFT" not in text


@pytest.mark.parametrize(
    ("name", "before", "now", "is_named"),
    [
        ("score_key", "old_one", "new_one", True),
        ("api_key", 918273, 645546, True),
        ("judge", f"sk-{'0ld' * 8}", f"sk-{'n3w' * 8}", False),
    ],
)
def test_a_model_card_names_a_changed_reward_argument_but_never_its_values(tmp_path, name, before, now, is_named):
    def reward(key):
        return {"spec/reward": {"type": "python", "function": "judge:score", "arguments": {name: key}}}

    train(tmp_path, reward(before), 1)
    files, run = train(tmp_path, reward(now) | {RATE: 0.2}, 2), read_run(tmp_path)
    chosen, base = SimpleNamespace(iteration=2, role="final"), SimpleNamespace(path="m", is_on_hub=False, revision=None)
    card = model_card(
        files, run.job.spec, run.lines, chosen, base, name="m", form="merged", notes=[], switches=run.switches
    )
    (changed,) = (line for line in card.splitlines() if "Changed after iteration 1" in line)
    assert (f"reward.arguments.{name}" in changed) == is_named, "another key makes no other run"
    assert "learner.learningRate 0.1 → 0.2" in changed
    assert [value for value in (before, now) if str(value) in card] == []


def test_a_damaged_history_is_named(tmp_path):
    train(tmp_path, {}, 1)
    (tmp_path / HISTORY).write_text("[{")
    with pytest.raises(ValueError, match=r"history\.json: is damaged"):
        read_run(tmp_path)


def mixture(weight):
    return {
        "spec/dataset": {
            "sources": [{"name": "a", "path": "a", "weight": weight}, {"name": "b", "path": "b", "weight": 1}]
        }
    }


@pytest.mark.parametrize(
    ("changes", "said"),
    [
        ({RATE: 0.2, LENGTH: 3}, "is 3, and the existing run has done 4, .* another name, .* kubectl delete .* pvc/"),
        (mixture(2), r"dataset.sources.a.weight 1.0 → 2.0"),
        ({RATE: 0.2, "spec/storage/existingClaim": "all"}, r"delete the job and the folder \S+ on its volume"),
        ({RATE: 0.2, "spec/storage/mirror": {"url": "s3://a/b"}}, "another storage.mirror.url"),
    ],
)
def test_a_changed_job_needs_an_iteration_of_its_own(tmp_path, changes, said):
    def check(changes):
        check_continuation(job := job_of(mixture(1) | changes), run, inputs_of(job))

    run = train(tmp_path, mixture(1), 4)
    check({"spec/rollout/replicas": 3})
    check(changes | {LENGTH: 5})
    with pytest.raises(SpecError, match=said):
        check(changes)
