"""benchmarks/results/chaos.md shows what is in the records next to it."""

import json
from pathlib import Path

import pytest
from benchmarks.chaos.campaign import Campaign
from benchmarks.chaos.page import PAGE, log_file, replace_record, tables

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[3]


def records_in(log: Path) -> list[dict]:
    return [json.loads(line) for line in log.read_text().splitlines()]


@pytest.mark.parametrize("name", ["fast", "vllm", "outages"])
def test_the_tables_are_up_to_date(name):
    assert tables(records_in(ROOT / log_file(name))) in (ROOT / PAGE).read_text()


def test_a_repeated_run_replaces_only_its_own_record(tmp_path):
    stored = [{"seed": seed, "run": run, "faults": ["left a file"]} for seed, run in [(0, 6), (0, 7), (1, 6)]]
    log = tmp_path / "log.jsonl"
    log.write_text("".join(json.dumps(record) + "\n" for record in stored))
    replace_record({"seed": 0, "run": 6, "faults": []}, log)
    replace_record({"seed": 5, "run": 5, "faults": []}, log)
    assert records_in(log) == [{"seed": 0, "run": 6, "faults": []}, *stored[1:]]


def test_runs_of_other_jobs_do_not_count_towards_those_requested(tmp_path, monkeypatch):
    def record(number, schedule="gvm_auto"):
        return {"seed": 0, "run": number, "schedule": schedule, "hits": [{}]}

    log = tmp_path / "log.jsonl"
    log.write_text(f"{json.dumps(record(0, 'sequential'))}\n{json.dumps(record(1))}\n")
    monkeypatch.setattr(Campaign, "disturb", lambda _, number: record(number))
    campaign = Campaign(folder=tmp_path, log=log, schedules=["gvm_auto"])
    assert [new["run"] for new in campaign.go_on(100, 3)] == [2, 3]
    assert [new["run"] for new in campaign.go_on(4, 100)] == [4]
