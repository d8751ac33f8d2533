"""Trains a tiny job for each method in the lab, and prints hashes of its final weights and of its metrics.

    python -m tests.release.differential.weights > before.json
    python -m tests.release.differential.weights --against before.json [JOB ...]

A change that only rearranges code must keep both. They depend on the CPU and the libraries, so compare on one machine.
"""

import argparse
import hashlib
import json
import multiprocessing
import sys
import tempfile
from collections.abc import Iterator
from contextlib import redirect_stdout
from pathlib import Path
from typing import Any

from tests.support.job_files import RAFT_JOB, Settings, read_job, set_fields, with_fixed_defaults

from gvm_api import yaml_format
from gvm_api.load import load_job
from gvm_runs.directory import RunDirectory

ITERATIONS = 4

_SMALL: Settings = {
    "dataset.limit": 192,
    "reward.workers": 1,
    "algorithm": {"promptsPerIteration": 128, "updatesPerIteration": 2, "replay": {"responsesPerIteration": 0}},
    "evaluation": {"datasets": []},
}
_AUTO: Settings = {"algorithm.name": "grpo", "allocation": {"policy": "gvm_auto", "samplesPerPrompt": 0.25}}
_RAFT: Settings = _AUTO | {"algorithm.name": "raftpp"}
_UNIFORM: Settings = {
    "algorithm.name": "grpo",
    "algorithm.promptsPerIteration": 8,
    "allocation": {"policy": "uniform", "samplesPerPrompt": 4},
}
_REPLAY: Settings = {"algorithm.replay": {}}
_PREFILL_IS_COSTLY: Settings = {
    "allocation.samplesPerPrompt": 0.375,
    "allocation.prices": {"prefilled": 30, "trained": 1},
    "rollout.engineArgs": {"block-size": 1},
}

JOBS: dict[str, Settings] = {
    "auto": _AUTO,
    "auto_raft": _RAFT | _REPLAY | _PREFILL_IS_COSTLY,
    "unpredicted": _AUTO | {"allocation.prior.source": "population"},
    "known_rates": _AUTO | {"allocation.knownRates.column": "rate"},
    "weighted": _AUTO | {"algorithm.baseline": "weighted"},
    "overlap": _AUTO | {"algorithm.maxStaleness": 1},
    "replay": _RAFT | {"algorithm.replay.responsesPerIteration": 8},
    "combined": _AUTO
    | _PREFILL_IS_COSTLY
    | {"algorithm.baseline": "weighted", "algorithm.replay.responsesPerIteration": 8},
    "uniform": _UNIFORM | {"algorithm.klCoefficient": 0.01, "algorithm.oldLogprobs": "learner"},
    "teacher": _UNIFORM | {"algorithm.teacher.path": "examples/arithmetic/stronger_policy"},
    "two_stage": _UNIFORM
    | {"algorithm.name": "raftpp", "allocation.policy": "gvm_paper"}
    | {"allocation.pilotSamples": 2},
}
"""Changes to `RAFT_JOB`. No two jobs may end with the same weights."""


_RESUMED = {"auto", "known_rates", "weighted", "overlap", "replay", "combined", "teacher"}
"""These jobs end half way, and continue from the checkpoint in a new process."""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("jobs", nargs="*", metavar="JOB", help=f"default: all of {', '.join(JOBS)}")
    parser.add_argument("--against", type=Path, help="earlier output; exit with 1 if a hash differs from it")
    parser.add_argument("--keep", type=Path, help="a new folder in which to keep the runs")
    options = parser.parse_args()
    if unknown := set(options.jobs) - set(JOBS):
        parser.error(f"no such job: {', '.join(sorted(unknown))}; choose from {', '.join(JOBS)}")
    expected = json.loads(options.against.read_text()) if options.against else None
    with redirect_stdout(sys.stderr):  # DeepSpeed logs there
        _import_once()
    with tempfile.TemporaryDirectory() as scratch:
        hashes = {name: _hashes(name, (options.keep or Path(scratch)) / name) for name in options.jobs or JOBS}
    print(json.dumps(hashes, indent=2))
    sys.exit("\n".join(_faults(hashes, expected)) or None)


def _faults(hashes: dict[str, dict[str, str]], expected: dict[str, dict[str, str]] | None) -> Iterator[str]:
    first_with_weights: dict[str, str] = {}
    for name, job_hashes in hashes.items():
        if (twin := first_with_weights.setdefault(job_hashes["weights"], name)) != name:
            yield f"{name}: the same weights as {twin}, so its method had no effect"
        for kind, digest in job_hashes.items():
            if expected is not None and digest != expected.get(name, {}).get(kind):
                yield f"{name}: the {kind} differ"


def _import_once() -> None:
    """Import what every run needs before forking. Not at the top, because reward workers import this module."""
    import deepspeed.runtime.zero.muon.muon_optimizer  # noqa: F401
    import tests.support.lab.run  # noqa: F401
    import transformers.models.llama.modeling_llama  # noqa: F401


def _hashes(name: str, folder: Path) -> dict[str, str]:
    folder.mkdir(parents=True)
    job, job_file, run_dir = read_job(RAFT_JOB), folder / "job.yaml", folder / "run"
    set_fields(job["spec"], _SMALL)
    set_fields(job["spec"], JOBS[name])
    job["spec"] = with_fixed_defaults(job["spec"])
    if "knownRates" in job["spec"]["allocation"]:
        job["spec"]["dataset"]["path"] = str(_with_rates(Path(job["spec"]["dataset"]["path"]), folder))
    for num_iterations in (ITERATIONS // 2, ITERATIONS) if name in _RESUMED else (ITERATIONS,):
        set_fields(job["spec"], {"algorithm.maxIterations": num_iterations})
        job_file.write_text(yaml_format.dump(job))
        process = multiprocessing.get_context("fork").Process(target=_train, args=(job_file, run_dir))
        process.start()
        process.join()
        if process.exitcode:
            sys.exit(f"{name}: the run failed")
    records = [_without_times(json.loads(line)) for line in (run_dir / "metrics.jsonl").read_text().splitlines()]
    return {
        "weights": _digest((RunDirectory(run_dir).final_model / "model.safetensors").read_bytes()),
        "metrics": _digest(json.dumps(records, sort_keys=True).encode()),
    }


def _with_rates(prompts: Path, folder: Path) -> Path:
    rows = [json.loads(line) | {"rate": at % 5 / 4} for at, line in enumerate(prompts.read_text().splitlines())]
    (folder / prompts.name).write_text("".join(f"{json.dumps(row)}\n" for row in rows))
    return folder / prompts.name


def _train(job_file: Path, run_dir: Path) -> None:
    import torch
    from tests.support.lab.run import one_rank, run_around
    from tests.support.lab.sampler import Sampler
    from transformers import AutoTokenizer

    from gvm_trainer.factory.engine import build_engine

    sys.stdout = sys.stderr
    torch.set_num_threads(1)
    spec = load_job(job_file).spec
    run_dir.mkdir(exist_ok=True)
    gang = one_rank(spec)
    sampler = Sampler(spec.model.path, end=AutoTokenizer.from_pretrained(spec.model.path).eos_token_id)
    sampler.model.double()  # timing decides which rows share a batch, and in float32 that would change the last bits
    run_around(gang, build_engine(spec, gang), sampler, job_file, run_dir)
    gang.close()


def _without_times(value: Any) -> Any:
    if not isinstance(value, dict):
        return value
    words = ("seconds", "per_second", "idle", "unused", "stage_fractions", "mfu")
    timed = {"time", *(key for key in value if any(word in key for word in words))}
    return {key: _without_times(part) for key, part in value.items() if key not in timed}


def _digest(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()[:16]


if __name__ == "__main__":
    main()
