"""Whole runs by `gvm run`, with a few prompts and iterations. The plain one is in tests/smoke.

| case | what must hold |
|---|---|
| killed and run again, with maxStaleness 1 | it goes on after the checkpoint; all is counted once |
| killed, and its newest checkpoint damaged | it says so, and goes on from the checkpoint before it |
| a reward that always raises | exit 2 after the first samples, in the function's own words, no restart |
| grpo in two stages, filesystem sync, two ranks, two servers | the other backends of the same contract |
"""

import json
import os
from pathlib import Path

import pytest
import yaml
from benchmarks.chaos.jobs import write_job
from local_runs import wait_for
from real_runs import (
    TIMEOUT_SECONDS,
    check_final_checkpoint,
    check_records,
    finish,
    kill_after,
    metrics,
    processes_of,
    short_job,
    start,
)

pytestmark = pytest.mark.servers


def kill_damage_and_resume(file: Path, run_dir: Path, *, is_warm: bool) -> None:
    """The job has maxStaleness 1, a checkpoint after every iteration, and no end in sight."""
    kill_after(2, start(file, run_dir, is_warm=is_warm), run_dir)
    wait_for(lambda: not processes_of(run_dir))
    newest = max((run_dir / "checkpoints").glob("iteration-??????"))
    (optimiser,) = newest.glob("state/*.safetensors")
    optimiser.write_bytes(optimiser.read_bytes()[:-1000])
    job, done = yaml.safe_load(file.read_text()), int(newest.name.rpartition("-")[2])
    job["spec"]["algorithm"]["maxIterations"] = done + 1
    file.write_text(yaml.safe_dump(job))
    output = finish(start(file, run_dir, draws=False, is_warm=is_warm), run_dir)
    assert f"resuming {job['metadata']['name']} in {run_dir}" in output
    assert f"checkpoint {newest.name} is damaged (state/{optimiser.name} has changed since it was written)" in output
    assert f"kept as {newest.name}.damaged; the run continues from iteration-{done - 1:06}" in output
    assert newest.with_name(newest.name + ".damaged").is_dir()
    check_records(run_dir, iterations=done + 1)
    assert [line["staleness"] for line in metrics(run_dir)[1:]] == [0] + [1] * done
    assert json.loads((run_dir / "status.json").read_text())["restarts"] == 0
    assert processes_of(run_dir) == []


def test_a_killed_run_with_a_damaged_checkpoint_goes_on_from_the_one_before_and_counts_nothing_twice(
    tmp_path: Path,
) -> None:
    settings = {
        "algorithm": {"maxStaleness": 1},
        "learner": {"processesPerNode": 1},
        "storage": {"checkpointEveryIterations": 1},
    }
    file = write_job(tmp_path, "raftpp", iterations=1000, on_vllm=False, settings=settings)
    kill_damage_and_resume(file, tmp_path / "run", is_warm=True)


@pytest.mark.slow
def test_killed_lora_run_on_vllm_resumes_from_the_checkpoint_before_a_damaged_one(tmp_path: Path) -> None:
    run_dir, algorithm = tmp_path / "run", {"maxStaleness": 1, "maxIterations": 1000}
    file = short_job(tmp_path, "killed", algorithm=algorithm, model={"lora": {"rank": 4, "serving": "adapter"}})
    kill_damage_and_resume(file, run_dir, is_warm=False)
    check_final_checkpoint(run_dir)
    weights = run_dir / "checkpoints/final/model.safetensors"
    assert metrics(run_dir)[-1]["sync_bytes"] < 0.2 * weights.stat().st_size, "only the adapter is sent"


@pytest.mark.slow
def test_reward_that_always_raises_exits_2_with_its_message_and_no_restart(tmp_path: Path) -> None:
    (tmp_path / "my_rewards.py").write_text("def score(completion, answer):\n    raise ValueError('no digits in it')\n")
    run_dir = tmp_path / "run"
    path = os.pathsep.join([str(tmp_path), os.environ.get("PYTHONPATH", "")])
    file = write_job(tmp_path, "raftpp", iterations=3, on_vllm=False)
    job = yaml.safe_load(file.read_text())
    job["spec"]["algorithm"]["promptsPerIteration"] = 64
    job["spec"]["allocation"] = {"policy": "uniform", "samplesPerPrompt": 1}
    job["spec"]["learner"] = {"env": [{"name": "PYTHONPATH", "value": path}]}
    job["spec"]["reward"] = {"type": "python", "function": "my_rewards:score"}
    file.write_text(yaml.safe_dump(job))
    process = start(file, run_dir, is_warm=True)
    output, _ = process.communicate(timeout=TIMEOUT_SECONDS)
    assert process.returncode == 2, output
    assert output.splitlines()[-1] == (
        "gvm: spec.reward: my_rewards:score raised ValueError: no digits in it; 64 of 64 samples of iteration 1 could "
        "not be judged, and cannot be trained on: correct that, and try it on a response with "
        "`gvm score --job FILE`"
    )
    status = json.loads((run_dir / "status.json").read_text())
    assert (status["phase"], status["restarts"]) == ("Failed", 0)
    assert (run_dir / "samples/000001.parquet").exists(), "the completions are there to look at"
    assert processes_of(run_dir) == []


@pytest.mark.slow
def test_grpo_on_two_ranks_and_two_servers_with_filesystem_sync(tmp_path: Path) -> None:
    run_dir = tmp_path / "run"
    file = short_job(
        tmp_path,
        "wide",
        algorithm={"name": "grpo", "klCoefficient": 0.001, "maxIterations": 2, "promptsPerIteration": 16},
        allocation={
            "policy": "gvm_paper",
            "samplesPerPrompt": 4,
            "pilotSamples": 2,
            "minSamples": 2,
            "gradNorm": {"source": "current", "parameters": "head"},
        },
        rollout={"replicas": 2},
        learner={"processesPerNode": 2, "zeroStage": 3, "gradientCheckpointing": True},
        weightSync={"backend": "filesystem"},
    )
    finish(start(file, run_dir), run_dir)
    check_records(run_dir, iterations=2)
    assert [line["samples_total"] for line in metrics(run_dir)[1:]] == [64, 128], "a plan meets its budget exactly"
    assert metrics(run_dir)[-1]["realised_variance"] > 0
    check_final_checkpoint(run_dir)
    assert metrics(run_dir)[-1]["reference_kl"] >= 0


def test_data_without_the_named_column_exits_2_with_one_line_before_anything_starts(tmp_path: Path) -> None:
    run_dir = tmp_path / "run"
    process = start(short_job(tmp_path, "wrong", dataset={"promptField": "question"}), run_dir)
    output, _ = process.communicate(timeout=TIMEOUT_SECONDS)
    assert process.returncode == 2, output
    last = output.splitlines()[-1]
    assert last.startswith("gvm: spec.dataset.promptField: 'question' is not a column of")
    assert not run_dir.exists()
