"""Rehearses the jobs that `gvm init` writes for GPUs: a small model trains, is interrupted, resumes and is exported.

    python -m benchmarks.rehearsal [JOB …] [--device cuda] [--dataset FILE] [--model ID] [--folder FOLDER]

The jobs are sized for a model of 7B parameters, because init gives a small one the plainest settings. They keep their
precision, ZeRO stage, offloading, overlap, clipping and learning rate, and have two ranks if they had several. The
small model solves too few problems in a few tokens, so the reward accepts any response that ends in a to m.
"""

import argparse
import json
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import torch
from benchmarks.devices import Device, add_device
from peft import PeftModel
from safetensors.torch import load_file
from tests.support.job_files import Settings, read_job, set_fields
from tests.support.public_configs import CONFIGS
from transformers import AutoModelForCausalLM
from typer.testing import CliRunner

from gvm_api.load import load_job
from gvm_api.paths import value_at
from gvm_api.spec import defaults
from gvm_api.spec.policies import GROUP
from gvm_checks.job_checks import STATIC_CHECKS
from gvm_cli.main import app
from gvm_cli.records.local_runs import read_status
from gvm_runs.directory import RunDirectory

MODEL = "HuggingFaceTB/SmolLM2-135M-Instruct"
DATASET = Path(__file__).parents[1] / "examples/word-problems/train.jsonl"
JOBS = {
    "init-1": "--gpus 1 --gpu H100",
    "init-1-lora": "--gpus 1 --gpu H100 --lora",
    "init-2": "--gpus 2 --gpu H100",
    "init-2-lora": "--gpus 2 --gpu H100 --lora",
    "init-8": "--gpus 8 --gpu H100",
    "init-8-lora": "--gpus 8 --gpu H100 --lora",
    "init-8-a100": "--gpus 8 --gpu A100-80",  # on the default data, the only one with ZeRO 2's overlap_comm
    "init-1-lora-weighted": "--gpus 1 --gpu H100 --lora --baseline weighted",
    "init-3-weighted": "--gpus 3 --gpu A100-40 --baseline weighted --response-tokens 256",  # ZeRO 3 and overlap
}
_RUN_SECONDS = 3000
_INTERRUPTED = 128 + signal.SIGINT


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("jobs", nargs="*", metavar="JOB", help=f"some of {', '.join(JOBS)}; default: all")
    parser.add_argument("--dataset", type=Path, default=DATASET, help="word problems, with prompt and answer")
    parser.add_argument("--model", default=MODEL, help="default: %(default)s")
    parser.add_argument("--folder", type=Path, help="keep the runs here")
    add_device(parser)
    arguments = parser.parse_args()
    if unknown := set(arguments.jobs) - JOBS.keys():
        parser.error(f"there is no job {min(unknown)!r}; choose from {', '.join(JOBS)}")
    for name in arguments.jobs or JOBS:
        job = small_job(name, arguments.device, dataset=arguments.dataset, model=arguments.model)
        with tempfile.TemporaryDirectory() as temporary:
            (folder := Path(arguments.folder or temporary, name)).mkdir(parents=True)
            print(json.dumps({"job": name, **rehearse(job, folder)}), flush=True)


def small_job(name: str, device: Device, *, dataset: Path = DATASET, model: str = MODEL) -> dict[str, Any]:
    """One of `JOBS`, with the sizes of a rehearsal."""
    with tempfile.TemporaryDirectory() as folder:
        config = CONFIGS["Qwen2-7B"] | {"max_position_embeddings": 32_768, "architectures": ["Qwen2ForCausalLM"]}
        Path(folder, "config.json").write_text(json.dumps(config))
        for empty in ("model.safetensors", "vocab.json"):
            Path(folder, empty).touch()
        file, options = Path(folder, "job.yaml"), JOBS[name].split()
        _gvm("init", file, "--model", folder, "--dataset", dataset, *options, env={STATIC_CHECKS: "1"})  # no weights
        job = written_out(file)
    job["metadata"]["name"], job["spec"]["model"]["path"] = name, model
    shrink(job["spec"], device)
    return job


def written_out(file: Path) -> dict[str, Any]:
    """A job file that states its derived defaults, so that it keeps them on other hardware and with other sizes."""
    job, spec = read_job(file), load_job(file).spec
    paths = [path for path in defaults.unset(spec) if path != "algorithm.samplesPerIteration"]
    set_fields(job["spec"], {path: value_at(spec, path) for path in paths})
    job["spec"]["algorithm"].pop("samplesPerIteration", None)
    return job


def shrink(spec: dict[str, Any], device: Device) -> None:
    """Give a `written_out` job of `gvm init` the sizes and the reward of a rehearsal."""
    spec["reward"] = {"type": "regex", "pattern": "[a-m]$"}
    set_fields(spec, _sizes(spec, scale=1 if device == "cpu" else 6) | _hardware(spec, device))
    spec["evaluation"]["datasets"][0] |= {"holdOut": 1, "samples": 2, "passAt": [2]}


def _sizes(spec: dict[str, Any], *, scale: int) -> Settings:
    per_prompt = spec["allocation"]["samplesPerPrompt"]
    if spec["algorithm"]["baseline"] != "group":  # it chooses among more prompts, as on a larger data set
        per_prompt = min(per_prompt, 0.5)
    return {
        "allocation.samplesPerPrompt": per_prompt,
        "algorithm.maxIterations": 3 * scale + spec["algorithm"]["maxStaleness"],  # which can delay a stop
        "algorithm.promptsPerIteration": round(3 * scale * GROUP / per_prompt),
        "dataset.maxPromptTokens": 80,
        "rollout.maxResponseTokens": 4,
        "learner.microBatchTokens": 96,
        # The embeddings exceed a bucket, as those of a large model do.
        "learner.deepspeed.zero_optimization.reduce_bucket_size": 10_000_000,
    }


def _hardware(spec: dict[str, Any], device: Device) -> Settings:
    num_ranks = min(2, spec["learner"]["processesPerNode"])
    settings: Settings = {"learner.processesPerNode": num_ranks, "rollout.replicas": 1}
    if device == "cpu":
        without_gpus: Settings = {"learner.resources": {}, "rollout.resources": {}, "weightSync.backend": "http"}
        return settings | without_gpus | {"model.dtype": "bfloat16"}
    return settings | {
        "rollout.replicas": num_ranks if spec["rollout"].get("colocate") else 1,
        "rollout.resources": {"limits": {"nvidia.com/gpu": 1}},
        "learner.resources": {"limits": {"nvidia.com/gpu": num_ranks}},
    }


def needed_gpus(name: str) -> int:
    """How many GPUs a job's rehearsal takes."""
    spec = small_job(name, "cuda")["spec"]
    return int(spec["learner"]["processesPerNode"]) + (not spec["rollout"].get("colocate"))


def rehearse(job: dict[str, Any], folder: Path) -> dict[str, Any]:
    """Train with an interruption after the first step, and export. Returns figures, or raises AssertionError."""
    (file := folder / "job.json").write_text(json.dumps(job))
    run = RunDirectory(folder / "run")
    _run(file, run, until=lambda: run.metrics.exists() and any(line.step for line in run.read_metrics().records))
    before = run.read_metrics().records
    assert run.resumption() == f"resume after iteration {before[-1].iteration}", run.resumption()
    _run(file, run)
    records = run.read_metrics().records
    assert [line.iteration for line in records] == list(range(job["spec"]["algorithm"]["maxIterations"] + 1))
    assert [line.loss for line in records[: len(before)]] == [line.loss for line in before]
    assert (records[-1].step or 0) > (before[-1].step or 0), "it took no step after the interruption"
    assert not any(line.num_updates_skipped for line in records), "a gradient was not finite"
    _check_export(job["spec"]["model"], run, folder)
    figures = ("step", "grad_norm", "clip_fraction", "parity_mean_abs")
    return {"stopped_after": before[-1].iteration} | {key: [getattr(r, key) for r in records[1:]] for key in figures}


def _run(file: Path, run: RunDirectory, *, until: Callable[[], bool] | None = None) -> None:
    """Run to the end, or press Ctrl-C when `until` returns True."""
    command = [sys.executable, "-m", "gvm_cli.main", "run", str(file), "--run-dir", str(run.path)]
    deadline = time.monotonic() + _RUN_SECONDS
    with subprocess.Popen(command, stdout=sys.stderr) as process:
        try:
            while process.poll() is None and not (until and until()):
                assert time.monotonic() < deadline, f"gvm run took more than {_RUN_SECONDS} s"
                assert not (status := read_status(run.path)).restarts, f"the learner has restarted: {status.message}"
                time.sleep(0.2)
        finally:
            process.send_signal(signal.SIGINT)  # it has its own deadline for stopping
    assert process.returncode == (_INTERRUPTED if until else 0), f"gvm run ended with exit code {process.returncode}"


def _check_export(model: dict[str, Any], run: RunDirectory, folder: Path) -> None:
    """The export has the optimiser's weights, and a merged adapter changes them as much as PEFT's merge in float32."""
    _gvm("export", run.path, folder / "merged", "--checkpoint=final")
    base, exported = _load(model["path"]), _load(folder / "merged")
    start = _flat(base)
    change = _flat(exported) - start
    assert change.any(), "the exported model is the untrained one"
    if "lora" in model:
        _gvm("export", run.path, folder / "adapter", "--checkpoint=final", "--format=adapter")
        adapted = PeftModel.from_pretrained(base, folder / "adapter")
        _check_weights(adapted.get_base_model(), run)
        exact = _flat(adapted.merge_and_unload()) - start
        share = float((change * exact).sum() / exact.square().sum())
        assert abs(share - 1) < 0.02, f"the merged export has {share:.1%} of the adapter"
    else:
        _check_weights(exported, run)


def _check_weights(model: torch.nn.Module, run: RunDirectory) -> None:
    files = max(run.checkpoints.glob("iteration-*")).glob("state/*.safetensors")
    masters = {key: value for file in files for key, value in load_file(file).items() if key.endswith("/weight")}
    assert masters, "the last checkpoint has no weights"
    for key, master in masters.items():
        weight = model.get_parameter(key.removeprefix("model.").removesuffix("/weight"))
        assert torch.equal(weight.bfloat16(), master.bfloat16()), f"the export differs from the checkpoint in {key}"


def _load(path: str | Path) -> Any:
    model: torch.nn.Module = AutoModelForCausalLM.from_pretrained(path, dtype=torch.bfloat16)
    return model.float()


def _flat(model: torch.nn.Module) -> torch.Tensor:
    return torch.cat([parameter.detach().flatten() for parameter in model.parameters()])


def _gvm(*arguments: object, env: dict[str, str] | None = None) -> None:
    result = CliRunner().invoke(app, list(map(str, arguments)), env=env, catch_exceptions=False)
    assert result.exit_code == 0, result.output


if __name__ == "__main__":
    main()
