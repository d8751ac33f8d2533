"""The commands of docs/after-training.md that start servers."""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest
from real_runs import ROOT, TIMEOUT_SECONDS, check_records, metrics, short_job

from gvm_cli.run.ports import free_ports
from gvm_vllm import serve


def test_the_page_starts_the_server_that_every_run_starts() -> None:
    assert f"python -m {serve._SERVER} --model" in (ROOT / "docs/after-training.md").read_text()


@pytest.mark.slow
def test_vllm_serves_a_model_as_the_page_says(tmp_path: Path) -> None:
    page = (ROOT / "docs/after-training.md").read_text().replace("8000", str(free_ports(1)[0]))
    start, ask = re.findall(r"```sh\n(.*?)```", page, flags=re.DOTALL)
    shutil.copytree(ROOT / "examples/arithmetic/policy", tmp_path / "my-model")
    variables = os.environ | {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}", "no_proxy": "127.0.0.1"}
    log, deadline = tmp_path / "log", time.monotonic() + TIMEOUT_SECONDS
    with (
        log.open("w") as output,
        subprocess.Popen(
            ["sh", "-c", start], cwd=tmp_path, env=variables, stdout=output, stderr=output, start_new_session=True
        ) as server,
    ):
        try:
            while "Application startup complete" not in log.read_text():
                assert server.poll() is None, log.read_text()
                assert time.monotonic() < deadline, log.read_text()
                time.sleep(0.5)
            answer = subprocess.check_output(["sh", "-c", ask], env=variables, timeout=TIMEOUT_SECONDS)
        finally:
            if server.poll() is None:
                os.killpg(server.pid, signal.SIGKILL)
    assert json.loads(answer)["choices"][0]["message"]["content"].endswith("#37")


def gvm(*arguments: str | Path) -> str:
    command = [sys.executable, "-m", "gvm_cli", *arguments]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=2 * TIMEOUT_SECONDS, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.mark.slow
def test_a_lora_run_is_trained_further_and_its_exported_adapter_scores_as_in_the_run(tmp_path: Path) -> None:
    job = short_job(tmp_path, "further", model={"lora": {"rank": 4}}, learner={"learningRate": 3e-3})
    run_dir, adapter = tmp_path / "run", tmp_path / "adapter"
    gvm("run", job, "--run-dir", run_dir, "--set", "algorithm.maxIterations=1")
    first = metrics(run_dir)
    gvm("run", job, "--run-dir", run_dir, "--resume")
    check_records(run_dir, iterations=3)
    assert [line["eval"] for line in metrics(run_dir)[:2]] == [line["eval"] for line in first]
    gvm("export", run_dir, adapter, "--checkpoint", "final", "--format", "adapter")
    models = ("--model", "examples/arithmetic/policy", "--model", adapter)
    evaluations = json.loads(gvm("eval", job, "--run-dir", run_dir, "--json", *models))
    for result, line in zip(evaluations, (first[0], metrics(run_dir)[-1]), strict=True):
        assert result["accuracy"] == pytest.approx(line["eval"]["heldout"]["accuracy"], abs=1 / 64)
    assert evaluations[1]["difference"]["value"] == pytest.approx(
        evaluations[1]["accuracy"] - evaluations[0]["accuracy"]
    )
