"""A run whose processes are killed has the result of an uninterrupted one. `make chaos` covers more cases."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
PROGRAM = """
import json, sys
from pathlib import Path
from benchmarks.chaos.campaign import Campaign
from benchmarks.chaos.points import ALLOCATOR, ENGINE, RANK_0, RUNNER, Blow, Point
from tests.support.forking import fork_python_modules

def killed(stage, *victims):
    return Point(stage=stage, blows=tuple(Blow(victim=victim, signal="SIGKILL") for victim in victims))

fork_python_modules()
folder = Path(sys.argv[1])
campaign = Campaign(folder=folder, log=folder / "runs.jsonl", iterations=8, schedules=sys.argv[2:])
points = [killed("main", ENGINE), killed("train", RANK_0, ALLOCATOR), killed("sync", RUNNER)]
print(json.dumps(campaign.disturb(0, points)))
"""


@pytest.mark.slow
@pytest.mark.parametrize("schedule", ["raftpp", "recommended", "ahead"])
def test_a_run_loses_nothing_when_any_process_is_killed(schedule: str, tmp_path: Path) -> None:
    variables = {**os.environ, "OMP_NUM_THREADS": "1", "PYTHONPATH": os.pathsep.join([str(ROOT), *sys.path])}
    command = [sys.executable, "-c", PROGRAM, str(tmp_path), schedule]
    done = subprocess.run(command, cwd=ROOT, env=variables, capture_output=True, text=True, timeout=900, check=False)
    assert done.returncode == 0, done.stderr[-3000:]
    record = json.loads(done.stdout.splitlines()[-1])
    logs = "".join(log.read_text()[-3000:] for log in tmp_path.glob("*-0-0.log"))
    assert record["faults"] == [], logs
    assert [len(hit["blows"]) for hit in record["hits"]] == [1, 2, 1]
