"""A run of an earlier release, interrupted after some iterations, is resumed by this one and finishes.

The run of 0.1.0 samples with vLLM, later ones with `benchmarks.chaos.server`. All other processes are the real ones.
"""

import json
import os
import sqlite3
import subprocess
import sys
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
import yaml
from earlier_releases import ADVICE, ARCHIVES, FIRST, KINDS, NEWEST, ROOT, release_of, unpack
from safetensors import safe_open
from warm_python import warm_python

from gvm_api.paths import with_value
from gvm_runs.directory import RunDirectory

pytestmark = pytest.mark.servers


RELEASES = [
    pytest.param(archive, id=release_of(archive), marks=() if archive in (FIRST, *ARCHIVES[-2:]) else pytest.mark.slow)
    for archive in ARCHIVES
]
QUICK_KINDS = ("0.12.0-defaults", "0.13.0-ahead")


def resumed(archive: Path, folder: Path) -> Path:
    """A folder in which the archive's run has done three more iterations."""
    folder = unpack(archive, folder)
    job = yaml.safe_load((folder / "job.yaml").read_text())
    job["spec"]["algorithm"]["maxIterations"] = iterations_done(folder / "run") + 3
    job["spec"]["learner"]["processesPerNode"] = 1  # the run of 0.1.0 had two
    (folder / "job.yaml").write_text(yaml.safe_dump(job))
    command = [*warm_python(), ROOT / "tests/support/no_drawing.py", "run", "job.yaml", "--run-dir", "run"]
    variables = {**os.environ, "PYTHONPATH": os.pathsep.join([str(ROOT), *sys.path])}
    with (folder / "output.txt").open("w") as output:
        code = subprocess.call(command, cwd=folder, env=variables, stdout=output, stderr=output, timeout=600)
    assert code == 0, (folder / "output.txt").read_text()
    return folder


def iterations_done(run_dir: Path) -> int:
    return int(max((run_dir / "checkpoints").iterdir()).name.removeprefix("iteration-"))


def records(run_dir: Path) -> list[dict[str, Any]]:
    return [json.loads(line) for line in (run_dir / "metrics.jsonl").read_text().splitlines()]


def shape(checkpoint: Path) -> dict[str, Any]:
    """Names of a checkpoint's files, of their tensors with types, and of the parts of loop.json."""
    files = [path for path in checkpoint.rglob("*") if path.is_file()]
    layout: dict[str, Any] = {str(path.relative_to(checkpoint)): None for path in files}
    for name in layout:
        if name.endswith(".safetensors"):
            with safe_open(checkpoint / name, framework="numpy") as content:
                layout[name] = {key: content.get_slice(key).get_dtype() for key in content.keys()}  # noqa: SIM118
    loop = json.loads((checkpoint / "loop.json").read_text())
    snapshot = loop["allocator"]["state"]
    state = {
        "snapshot": sorted(snapshot),
        "columns": snapshot["columns"],
        "sampled": [sorted(batch) for batch in loop["sampled"]],
    }
    return {**layout, "loop.json": {"parts": sorted(loop), **state}}


@pytest.mark.parametrize("archive", RELEASES)
def test_a_run_of_an_earlier_release_is_resumed_and_finishes(
    archive: Path, tmp_path: Path, tmp_path_factory: pytest.TempPathFactory
) -> None:
    left = unpack(archive, tmp_path) / "run"
    before, done, used = records(left), iterations_done(left), RunDirectory(left).read_job().spec
    newest = left / f"checkpoints/iteration-{done:06}"
    recorded = shape(newest) if archive == NEWEST else None

    folder = resumed(archive, tmp_path_factory.mktemp("resumed"))
    run_dir = folder / "run"
    after = records(run_dir)
    assert [line["iteration"] for line in after] == list(range(done + 4)), "each iteration stands once"
    assert after[:done] == before[:done]
    assert {line["accounting"] for line in after[done + 1 :]} == {before[-1].get("accounting")}
    with closing(sqlite3.connect(run_dir / "allocator.sqlite")) as db:
        totals = json.loads(db.execute("SELECT totals FROM jobs").fetchone()[0])
    counted = (totals["numPilot"] + totals["numMain"], totals["numTokens"])
    assert counted == (after[-1]["samples_total"], after[-1]["tokens_total"])
    now = RunDirectory(run_dir).read_job().spec
    assert now.allocation == used.allocation
    assert now.algorithm == used.algorithm.model_copy(update={"max_iterations": done + 3})
    if archive == FIRST:
        assert {line["num_samples_pilot"] + line["num_samples_main"] for line in after[1:]} == {16 * 8}
        # It had done this iteration before it was interrupted, but discounted earlier results for each visit.
        then, again = (json.loads(RunDirectory(each).plan_file(done + 1).read_text()) for each in (left, run_dir))
        assert (again["prompt_ids"], again["grad_norms"]) == (then["prompt_ids"], then["grad_norms"])
        assert after[done + 1]["step"] == before[done + 1]["step"]
    else:
        assert after[done + 1]["staleness"] == 1, "it trained on the samples that were drawn ahead"
    assert json.loads((run_dir / "status.json").read_text())["phase"] == "Succeeded"
    assert (run_dir / "checkpoints/final/model.safetensors").exists()
    if recorded is not None:
        advice = "a checkpoint's files changed: " + ADVICE.format(module="gvm_trainer.checkpoints")
        assert shape(run_dir / f"checkpoints/iteration-{done + 2:06}") == recorded, advice


@pytest.mark.parametrize(
    "archive",
    [
        pytest.param(kind, id=release_of(kind), marks=() if release_of(kind) in QUICK_KINDS else pytest.mark.slow)
        for kind in KINDS
    ],
)
def test_a_run_of_another_kind_finishes_with_the_settings_that_it_recorded(archive: Path, tmp_path: Path) -> None:
    left = unpack(archive, tmp_path / "left") / "run"
    before, done, used = records(left), iterations_done(left), RunDirectory(left).read_job().spec

    run_dir = resumed(archive, tmp_path / "resumed") / "run"

    after, now = records(run_dir), RunDirectory(run_dir).read_job().spec
    assert (after[:done], after[-1]["iteration"]) == (before[:done], done + 3)
    assert now == with_value(used, "algorithm.maxIterations", done + 3)
    assert {line["num_prompts"] for line in after[done + 1 :]} == {before[-1]["num_prompts"]}
    assert json.loads((run_dir / "status.json").read_text())["phase"] == "Succeeded"
