"""Short runs of the arithmetic example by `gvm run`, and what must hold for any of them."""

import json
import os
import signal
import sqlite3
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

import psutil
import yaml
from tests.support.job_files import RAFT_JOB
from warm_python import warm_python

ROOT = Path(__file__).parents[2]
TIMEOUT_SECONDS = 400


def short_job(folder: Path, name: str, **changes: dict[str, Any]) -> Path:
    job = yaml.safe_load(RAFT_JOB.read_text())
    job["metadata"]["name"] = name
    spec = job["spec"]
    spec["algorithm"] |= {"maxIterations": 3, "promptsPerIteration": 64, "updatesPerIteration": 2}
    spec["allocation"] |= {"samplesPerPrompt": 1}
    spec["evaluation"]["everyIterations"] = 3
    spec["evaluation"]["datasets"][0]["limit"] = 32
    spec["storage"]["checkpointEveryIterations"] = 1
    for section, values in changes.items():
        spec.setdefault(section, {}).update(values)
    file = folder / f"{name}.yaml"
    file.write_text(yaml.safe_dump(job))
    return file


def start(file: Path, run_dir: Path, *, draws: bool = True, is_warm: bool = False) -> subprocess.Popen[str]:
    """Start `gvm run`. With `is_warm`, it and its processes are forks of `warm_python`."""
    gvm = ["-m", "gvm_cli.main"] if draws else [str(Path(__file__).with_name("no_drawing.py"))]
    command = [*(warm_python() if is_warm else [sys.executable]), *gvm, "run", str(file), "--run-dir", str(run_dir)]
    return subprocess.Popen(
        command, cwd=ROOT, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, start_new_session=True
    )


def finish(process: subprocess.Popen[str], run_dir: Path) -> str:
    try:
        output, _ = process.communicate(timeout=TIMEOUT_SECONDS)
    except subprocess.TimeoutExpired:
        process.terminate()
        process.communicate(timeout=30)
        raise
    logs = "".join(f"\n== {log.name}\n{log.read_text()[-3000:]}" for log in sorted((run_dir / "logs").glob("*.log")))
    assert process.returncode == 0, output + logs
    return output


def kill_after(iteration: int, process: subprocess.Popen[str], run_dir: Path) -> None:
    """Kill a run when it has a checkpoint of an iteration."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not (run_dir / f"checkpoints/iteration-{iteration:06}/loop.json").exists():
        assert process.poll() is None, process.communicate()[0]
        assert time.monotonic() < deadline, "no checkpoint in time"
        time.sleep(0.1)
    os.kill(process.pid, signal.SIGKILL)
    process.communicate()


def metrics(run_dir: Path) -> list[dict[str, Any]]:
    return [json.loads(line) for line in (run_dir / "metrics.jsonl").read_text().splitlines()]


def ledger(run_dir: Path) -> dict[str, int]:
    with sqlite3.connect(run_dir / "allocator.sqlite") as db:
        totals = db.execute("SELECT totals FROM jobs").fetchone()[0]
    db.close()
    counts: dict[str, int] = json.loads(totals)
    return counts


def check_records(run_dir: Path, *, iterations: int) -> None:
    """Each iteration stands once, and line, plan and ledger have counted the same samples."""
    lines = metrics(run_dir)
    assert [line["iteration"] for line in lines] == list(range(iterations + 1))
    counted, num_samples = ledger(run_dir), 0
    for line in lines[1:]:
        plan = json.loads((run_dir / f"plans/{line['iteration']:06}.json").read_text())
        planned = sum(plan["pilot_sizes"]) + sum(plan["sample_sizes"])
        assert planned == line["num_samples_pilot"] + line["num_samples_main"]
        num_samples += planned
        assert line["samples_total"] == num_samples
        assert line["parity_mean_abs"] < 1e-4
    assert counted["numPilot"] + counted["numMain"] == num_samples
    assert counted["numTokens"] == lines[-1]["tokens_total"]
    assert json.loads((run_dir / "status.json").read_text())["phase"] == "Succeeded"


def check_final_checkpoint(run_dir: Path) -> None:
    from transformers import AutoModelForCausalLM, AutoTokenizer

    final = run_dir / "checkpoints/final"
    model = AutoModelForCausalLM.from_pretrained(final)
    tokenizer = AutoTokenizer.from_pretrained(final)
    ids = tokenizer.apply_chat_template(
        [{"role": "user", "content": "2+3="}], add_generation_prompt=True, return_tensors="pt", return_dict=True
    )
    answer = tokenizer.decode(model.generate(**ids, do_sample=False, max_new_tokens=40)[0], skip_special_tokens=True)
    assert "#" in answer


def processes_of(run_dir: Path) -> list[psutil.Process]:
    processes = []
    for process in psutil.process_iter():
        try:
            shown = [*process.cmdline(), *process.environ().values()]  # a fork has its variables in the command line
            if str(run_dir) in " ".join(shown) and process.pid != os.getpid():
                processes.append(process)
        except psutil.AccessDenied, psutil.NoSuchProcess, psutil.ZombieProcess:
            continue
    return processes
