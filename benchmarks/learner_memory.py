"""Peak memory of a learner process, compared with the estimate of `gvm plan`.

    python -m benchmarks.learner_memory [--shape NAME …] [--dtype float32] [--json]

Uses random weights in real architectures with fewer layers. The engine makes a small update to create the optimiser's
state, and then one with two full micro-batches. Some cases then compute gradient norms, as policy gvm_paper does.
Memory is what torch allocates, on GPUs according to its allocator, on CPUs according to its profiler. Cases run
one at a time, because the largest one takes about 18 GB on a CPU. Without AVX-512, bfloat16 is very slow.
"""

import argparse
import json
import subprocess
import sys
import tempfile
from collections.abc import Callable
from dataclasses import asdict, dataclass
from pathlib import Path

import numpy as np
import torch
from tests.support.real_shapes import write_policy
from torch.profiler import ProfilerActivity, profile

from gvm_api.spec import JobSpec
from gvm_checks.plan.learner import learner_memory
from gvm_checks.plan.model_shape import model_shape
from gvm_tasks.datatypes.samples import TrainingSample
from gvm_trainer.engine.gang import Gang
from gvm_trainer.engine.grad_norms.gradients import NormParameters
from gvm_trainer.factory.engine import build_engine

NUM_SEQUENCES, PROMPT_TOKENS = 2, 16


@dataclass(frozen=True, kw_only=True, slots=True)
class Case:
    """A shape, and how it is trained."""

    shape: str
    dtype: str
    zero_stage: int
    num_ranks: int = 1
    is_checkpointed: bool = False
    num_layers: int = 2
    micro_batch_tokens: int = 256
    norms: NormParameters | None = None
    """The parameters of gradient norms, if there are any. With `adapter`, an adapter is trained."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Result:
    """Peak memory in bytes."""

    case: Case
    device: str
    measured: int
    planned: int

    @property
    def ratio(self) -> float:
        """Planned divided by measured memory."""
        return self.planned / self.measured


CASES = (
    Case(shape="Qwen2.5-0.5B", dtype="bfloat16", zero_stage=2),
    Case(shape="Qwen2.5-0.5B", dtype="float32", zero_stage=0, num_layers=6, micro_batch_tokens=4096),
    Case(shape="Qwen2.5-Math-1.5B", dtype="float32", zero_stage=0),
    Case(shape="Qwen2.5-Math-1.5B", dtype="bfloat16", zero_stage=2),
    Case(shape="Qwen2.5-Math-1.5B", dtype="bfloat16", zero_stage=2, norms="embeddings"),
    Case(shape="Qwen2.5-Math-1.5B", dtype="bfloat16", zero_stage=2, norms="adapter"),
    Case(shape="Qwen3-0.6B", dtype="bfloat16", zero_stage=3, num_ranks=2),
    Case(shape="Llama-3.2-1B", dtype="bfloat16", zero_stage=2, is_checkpointed=True, num_layers=4),
    Case(shape="Gemma-2-2B", dtype="float32", zero_stage=0, num_layers=1),
)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--json", action="store_true", help="one JSON object a case")
    parser.add_argument("--shape", action="append", help="these only")
    parser.add_argument("--dtype", choices=("float32", "bfloat16"), help="this only")
    parser.add_argument("--measure", nargs=2, metavar=("JOB", "OUT"), help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if arguments.measure:
        measure(*map(Path, arguments.measure))
        return
    for case in CASES:
        if arguments.shape and case.shape not in arguments.shape:
            continue
        if arguments.dtype and case.dtype != arguments.dtype:
            continue
        if torch.cuda.is_available() and case.num_ranks > torch.cuda.device_count():
            print(f"{case.shape}: skipped, because it needs {case.num_ranks} GPUs", file=sys.stderr)
        else:
            result = run(case)
            print(json.dumps(asdict(result)) if arguments.json else described(result), flush=True)


def run(case: Case) -> Result:
    """One case, in its own processes."""
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        write_policy(folder / "policy", case.shape, num_hidden_layers=case.num_layers)
        spec = job(case, folder / "policy")
        (folder / "job.json").write_text(spec.model_dump_json(by_alias=True, exclude_unset=True))
        torchrun = [sys.executable, "-m", "torch.distributed.run", "--standalone", f"--nproc-per-node={case.num_ranks}"]
        program = ["-m", "benchmarks.learner_memory", "--measure", str(folder / "job.json"), str(folder / "out.json")]
        subprocess.run([*torchrun, *program], check=True, stdout=sys.stderr)
        measured = json.loads((folder / "out.json").read_text())
        shape = model_shape(json.loads((folder / "policy/config.json").read_text()))
    planned = learner_memory(spec, shape).peak
    return Result(case=case, planned=planned, **measured)


def job(case: Case, policy: Path) -> JobSpec:
    two_stage = {"policy": "gvm_paper", "gradNorm": {"parameters": case.norms}}
    return JobSpec.model_validate(
        {
            "model": {"path": str(policy), "dtype": case.dtype, "lora": {} if case.norms == "adapter" else None},
            "allocation": two_stage if case.norms else {"policy": "uniform"},
            "algorithm": {"name": "raftpp", "promptsPerIteration": 1024},
            "dataset": {"path": "none", "maxPromptTokens": PROMPT_TOKENS},
            "rollout": {"maxResponseTokens": case.micro_batch_tokens // NUM_SEQUENCES - PROMPT_TOKENS},
            "learner": {
                "processesPerNode": case.num_ranks,
                "zeroStage": case.zero_stage,
                "gradientCheckpointing": case.is_checkpointed,
                "microBatchTokens": case.micro_batch_tokens,
            },
        }
    )


def measure(job_file: Path, out: Path) -> None:
    """Runs as one of torchrun's processes. The first one writes the engine's peak."""
    spec = JobSpec.model_validate_json(job_file.read_text())
    gang = Gang(collective_timeout_seconds=1800.0)

    def train() -> None:
        engine = build_engine(spec, gang)
        engine.update([sample(0, length=8)] * gang.size)
        length = spec.rollout.max_response_tokens
        samples = [sample(number, length=length) for number in range(2 * NUM_SEQUENCES * gang.size)]
        engine.update(samples)
        if spec.allocation.has_two_stages:
            engine.score(samples, np.ones((len(samples), 4)), with_norms=True)

    peak = peak_on_gpu(train) if gang.device.type == "cuda" else peak_on_cpu(train)
    if gang.is_leader:
        name = torch.cuda.get_device_name() if gang.device.type == "cuda" else "CPU"
        out.write_text(json.dumps({"device": name, "measured": peak}))
    gang.close()


def sample(number: int, *, length: int) -> TrainingSample:
    return TrainingSample(
        key=(str(number), "main", 0),
        prompt_token_ids=tuple(range(3, 3 + PROMPT_TOKENS)),
        response_token_ids=np.arange(100 + number, 100 + number + length, dtype=np.int32),
        old_logprobs=np.full(length, -12.0, np.float32),
        rollout_logprobs=np.full(length, -12.0, np.float32),
        advantages=np.ones(length),
        weight=0.01,
    )


def peak_on_gpu(call: Callable[[], None]) -> int:
    torch.cuda.reset_peak_memory_stats()
    call()
    return torch.cuda.max_memory_allocated()


def peak_on_cpu(call: Callable[[], None]) -> int:
    """The largest amount that was allocated and not yet freed, according to the profiler."""
    with profile(activities=[ProfilerActivity.CPU], profile_memory=True) as profiler:
        call()
    assert profiler.profiler is not None, "it has run"
    assert profiler.profiler.kineto_results is not None, "it has ended"
    events = [event for event in profiler.profiler.kineto_results.events() if event.name() == "[memory]"]
    held = peak = 0
    for event in sorted(events, key=lambda event: event.start_ns()):
        held += event.nbytes()
        peak = max(peak, held)
    return peak


def described(result: Result) -> str:
    case = result.case
    settings = (
        f"{case.num_layers} layers, {case.micro_batch_tokens} tokens, {case.dtype}, ZeRO {case.zero_stage}, "
        f"{case.num_ranks} processes{f', norms over the {case.norms}' if case.norms else ''}"
    )
    return (
        f"{case.shape} ({settings}{', recomputed' if case.is_checkpointed else ''}; {result.device}): "
        f"measured {result.measured / 1e9:.2f} GB, planned {result.planned / 1e9:.2f} GB, ratio {result.ratio:.2f}"
    )


if __name__ == "__main__":
    main()
