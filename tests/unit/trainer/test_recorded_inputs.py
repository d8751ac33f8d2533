"""What a run records about its evaluation sets and its known rates."""

import json
from pathlib import Path

import pytest
from job_cases import job_with

from gvm_api.load import validate_job, with_overrides
from gvm_operator.children.manifests import job_file
from gvm_tasks.prompts.evaluation_sets import evaluation_input
from gvm_tasks.prompts.job_problems import read_problems
from gvm_trainer.allocation.stored_rates import rates_of_run

JOB = {
    "spec/dataset": {"path": "sums.jsonl"},
    "spec/reward": {"type": "exact"},
    "spec/allocation": {"policy": "gvm_auto", "knownRates": {"column": "rate"}},
    "spec/evaluation": {"datasets": [{"name": "test", "path": "sums.jsonl", "holdOut": 1}]},
}


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_rows("sums.jsonl")


def write_rows(name, **cells):
    rows = [{"prompt": f"{n}+1", "answer": n + 1, "rate": "4/8"} | cells for n in range(3)]
    Path(name).write_text("\n".join(map(json.dumps, rows)))


def job_of(*changes):
    return validate_job(with_overrides(job_with(JOB), changes))


def record(*changes):
    spec = job_of(*changes).spec
    return evaluation_input(spec, spec.evaluation.datasets[0], read_problems(spec).evaluation["test"])


def test_fingerprints_are_those_that_runs_have_recorded():
    """Otherwise an upgrade would cost a run its best checkpoint. A new field of the reward must be None by default."""
    assert (record().fingerprint, record().held_out) == ("a45391d0c9b7-d9f0abe53ef5", {1: -8956478438765479002})


@pytest.mark.parametrize(
    ("change", "differs"),
    [
        ("evaluation.datasets[0].path=copy.jsonl", ""),
        ("reward.workers=7", ""),
        ("evaluation.datasets[0].path=edited.jsonl", "rows"),
        ("evaluation.datasets[0].temperature=1", "settings"),
        ("dataset.systemPrompt=Be brief.", "settings"),
        ("reward.type=math", "settings"),
    ],
)
def test_set_fingerprint_changes_only_with_inputs_that_affect_scores(change, differs):
    write_rows("copy.jsonl", note="unused")
    write_rows("edited.jsonl", answer=0)
    assert record(change).changes_from(record()) == differs


def test_a_resumed_run_keeps_its_rates_and_refuses_a_source_with_others():
    Path("job.yaml").write_text(job_file(job_of()))
    rates_of_run(job_of().spec, None).save(Path())
    write_rows("sums.jsonl", rate="1/8", renamed="4/8", other="5/8")
    for column in ("rate", "renamed"):
        resumed = rates_of_run(job_of(f"allocation.knownRates.column={column}").spec, Path())
        assert resumed.results.tolist() == [[4, 8]] * 2
    with pytest.raises(ValueError, match="not the rates with which this run started"):
        rates_of_run(job_of("allocation.knownRates.column=other").spec, Path())


def test_a_run_that_only_has_a_checksum_of_its_rates_resumes_and_says_if_they_differ():
    Path("known_rates.sha256").write_text("0" * 64)
    assert "its release did not store them" in str(rates_of_run(job_of().spec, Path()).warnings[-1])
