"""Tokens per second and MFU of the learner's updates, compiled and not, with short and long responses.

    python -m benchmarks.learner_speed [--shape NAME | --model FOLDER] [--set FIELD=VALUE …] [--case CASE …]

Prints a JSON object for each case. Weights and tokens are random. Groups of four share a prompt of 150 tokens, and the
lengths of responses are log-normal. Each timed update has new samples, and includes the optimiser's step. MFU is that
of a run's records. A case is a mean length, followed by `+eager` for no compiling, or `+recompute` for a full GPU.
"""

import argparse
import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any
from unittest import mock

import numpy as np
import torch
import yaml
from benchmarks.servers import ONE_GPU
from tests.support.job_files import set_fields
from tests.support.real_shapes import SHAPES, write_policy

from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.samples import TrainingSample
from gvm_trainer.engine.engine import Engine
from gvm_trainer.engine.gang import Gang
from gvm_trainer.engine.model import recomputation
from gvm_trainer.factory.engine import build_engine
from gvm_trainer.records.utilisation import TrainingOperations, Utilisation, peak_operations

CASES = ("800", "8000", "800+eager", "800+recompute", "800+eager+recompute")
PROMPT_TOKENS, GROUP, MOST_TOKENS = 150, 4, 16_000
_SPREAD = 0.6
"""Standard deviation of the logarithm of a response's length."""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--shape", choices=SHAPES, default="Qwen2.5-Math-1.5B")
    parser.add_argument("--model", type=Path, help="a folder, instead of random weights")
    parser.add_argument("--set", action="append", default=[], metavar="FIELD=VALUE", help="a change to the job")
    parser.add_argument("--case", action="append", help=f"default: {' '.join(CASES)}")
    parser.add_argument("--tokens", type=int, default=130_000, help="of an update")
    arguments = parser.parse_args()
    if "RANK" not in os.environ:
        torchrun = [sys.executable, "-m", "torch.distributed.run", "--standalone"]
        sys.exit(subprocess.run([*torchrun, "-m", "benchmarks.learner_speed", *sys.argv[1:]], check=False).returncode)
    with tempfile.TemporaryDirectory() as folder:
        if arguments.model is None:
            write_policy(Path(folder), arguments.shape)
        engine = engine_of(arguments.model or Path(folder), arguments.set)
    for case in arguments.case or CASES:
        print(json.dumps(measure(engine, case, num_tokens=arguments.tokens)), flush=True)
    engine.gang.close()


def engine_of(model: Path, changes: list[str]) -> Engine:
    spec: dict[str, Any] = {
        "model": {"path": str(model)},
        "dataset": {"path": "none", "maxPromptTokens": PROMPT_TOKENS},
        "rollout": {"maxResponseTokens": MOST_TOKENS},
        "learner": {"compile": True, "resources": ONE_GPU if torch.cuda.is_available() else {}},
    }
    set_fields(spec, {name: yaml.safe_load(value) for name, _, value in (change.partition("=") for change in changes)})
    engine = build_engine(JobSpec.model_validate(spec), Gang(collective_timeout_seconds=1800.0))
    if engine.warnings:
        sys.exit("\n".join(map(str, engine.warnings)))
    return engine


def measure(engine: Engine, case: str, *, num_tokens: int) -> dict[str, Any]:
    """Three updates, after one that compiles what is left and measures the memory."""
    mean, *options = case.split("+")
    on_gpu, spec = engine.gang.device.type == "cuda", engine.spec
    device = torch.cuda.get_device_name() if on_gpu else "CPU"
    peak = peak_operations([device], is_bfloat16=engine.is_bfloat16)
    operations = TrainingOperations.of(engine.policy, has_adapter=spec.model.lora is not None)
    rates, shares = [], []
    with (
        mock.patch.object(engine, "fusion", None if "eager" in options else engine.fusion),
        mock.patch.object(recomputation, "_USABLE", 0.0 if "recompute" in options else recomputation._USABLE),
    ):
        for seed in range(4):
            samples = draw(num_tokens, int(mean), seed)
            start = time.perf_counter()
            stats = engine.update(samples)
            if on_gpu:
                torch.cuda.synchronize()
            seconds = time.perf_counter() - start
            rates.append(round(sum(stats.num_computed or ()) / seconds))
            shares.append(peak and round(Utilisation(operations, peak).mfu([(samples, stats)], seconds) or 0.0, 3))
    return {"case": case, "device": device, "tokens_per_second": rates[1:], "mfu": shares[1:]}


def draw(num_tokens: int, mean: int, seed: int) -> list[TrainingSample]:
    """Whole groups with at least so many tokens in their responses."""
    random = np.random.default_rng(seed)
    samples: list[TrainingSample] = []
    while sum(len(sample.response_token_ids) for sample in samples) < num_tokens:
        prompt = tuple(random.integers(300, 30_000, PROMPT_TOKENS).tolist())
        lengths = random.lognormal(np.log(mean) - _SPREAD**2 / 2, _SPREAD, GROUP).clip(8, min(4 * mean, MOST_TOKENS))
        samples += [
            TrainingSample(
                key=(str(len(samples)), "main", index),
                prompt_token_ids=prompt,
                response_token_ids=random.integers(300, 30_000, length, dtype=np.int32),
                old_logprobs=np.full(length, -12.0, np.float32),
                rollout_logprobs=np.full(length, -12.0, np.float32),
                advantages=np.full(length, random.normal()),
                weight=1e-5,
            )
            for index, length in enumerate(lengths.astype(int))
        ]
    return samples


if __name__ == "__main__":
    main()
