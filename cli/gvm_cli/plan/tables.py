"""An estimate as tables, sentences and JSON. Pure."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict
from typing import Any

from gvm_api.gpu_time.gpus import GB, GPUS
from gvm_api.spec import JobSpec
from gvm_api.wording import counted
from gvm_checks.plan.cpus import CpuEstimate, Room
from gvm_checks.plan.duration import EFFICIENT_TRAFFIC
from gvm_checks.plan.estimate import RANGE, Estimate
from gvm_checks.plan.learner import checkpoint_bytes
from gvm_checks.plan.model_shape import ModelShape
from gvm_checks.plan.volume import needed_size
from gvm_checks.plan.workload import Assumptions
from gvm_cli.records.figures import Table


def memory_table(estimate: Estimate) -> Table:
    """A row for each part, a column for learner and servers."""
    learner, server = estimate.learner_parts, estimate.server.parts()
    sizes = {name: (learner.get(name), server.get(name)) for name in (*learner, *server)}
    sizes["all"] = sum(learner.values()), estimate.server.usable
    sizes["the GPU has"] = GPUS[estimate.gpu].memory, GPUS[estimate.gpu].memory
    return [("GB on each GPU", "learner", "server"), *((name, *map(_gigabytes, pair)) for name, pair in sizes.items())]


def time_table(estimate: Estimate) -> Table:
    """A row for each stage of an iteration."""
    rows: Table = [("stage", "time", "share", "bound by")]
    stages = (*estimate.stages, estimate.allocation)
    rows += [(s.name, seconds(s.seconds), f"{s.seconds / estimate.seconds:.0%}", s.bound) for s in stages]
    return [*rows, ("iteration", seconds(estimate.seconds), "", "")]


def facts(estimate: Estimate) -> list[str]:
    """Facts that are not in the tables."""
    spec, shape = estimate.job.spec, estimate.shape
    work, at_once, concurrency = estimate.work, estimate.server.num_sequences, estimate.server.concurrency
    waiting = "" if at_once >= concurrency else ": the others wait if all are long"
    room = f", and draws up to {concurrency:,} (rollout.concurrency){waiting}"
    offloaded = _gigabytes(estimate.offloaded)
    apart = f"{estimate.num_learner_gpus} for the learner, {estimate.num_server_gpus} for servers"
    if estimate.has_lead:
        apart += f", which sample up to {spec.algorithm.max_staleness} iterations ahead"
    shared = "learner and servers " + ("take turns" if estimate.takes_turns else "both stay in memory")
    return [
        f"{counted(estimate.num_gpus, 'GPU')}: {shared if estimate.is_shared else apart}. "
        f"The policy ({shape.architecture}) has {shape.num_parameters:,} parameters.",
        f"An iteration draws {work.num_samples:,} samples, generates {work.tokens_generated:,} tokens and trains on "
        f"about {work.tokens_trained:,}. A weight sync sends {_gigabytes(work.bytes_per_sync)} GB to the servers.",
        *([f"Shared prompts save {work.tokens_shared:,} of the trained tokens."] if work.tokens_shared else []),
        f"A server holds {at_once:,} sequences of full length at once{room}. "
        f"A response ends after {spec.rollout.max_response_tokens:,} tokens (rollout.maxResponseTokens).",
        *([_traffic(estimate)] if work.bytes_between_nodes else []),
        *([f"Each pod of the learner offloads up to {offloaded} GB to host memory."] if estimate.offloaded else []),
        _storage(shape, spec),
    ]


def run_cost(estimate: Estimate) -> str:
    """The time and the GPU hours of the run, as the range that published runs justify."""
    duration = " to ".join(seconds(factor * estimate.run_seconds) for factor in RANGE)
    hours = " to ".join(_hours(factor * estimate.gpu_hours) for factor in RANGE)
    return (
        f"The run takes {duration}, or {hours} GPU hours, most likely {_hours(estimate.gpu_hours)}. Evaluations take "
        f"{estimate.evaluation.seconds / estimate.run_seconds:.0%} of that. "
        f"Of all GPU time, {estimate.idle_share:.0%} is idle."
    )


def _traffic(estimate: Estimate) -> str:
    sent = estimate.work.bytes_between_nodes
    share = sent / estimate.assumed.interconnect / estimate.stages[1].seconds
    return (
        f"Each of the learner's nodes sends {_gigabytes(sent)} GB per iteration, which takes {share:.0%} of the "
        f"training time: {'efficient' if share <= EFFICIENT_TRAFFIC else 'inefficient'}."
    )


def _storage(shape: ModelShape, spec: JobSpec) -> str:
    """The size of checkpoints, and whether the claim that a cluster creates has room for them."""
    bytes_each = checkpoint_bytes(spec, shape)
    most = spec.max_checkpoints
    text = f"A checkpoint takes {_gigabytes(bytes_each)} GB, and up to {most} exist at once."
    if not (enough := needed_size(spec, bytes_each)):
        return text
    return f"{text} In a cluster, storage.size {spec.storage.size} is too small for that; raise it to {enough}."


def assumptions(assumed: Assumptions) -> str:
    """The assumptions behind the times, and how to change them."""
    return (
        f"Assumed: prompts of {assumed.prompt_tokens} tokens and responses of {assumed.response_tokens} on average "
        f"(--prompt-tokens, --response-tokens); {assumed.accept_rate:.0%} of them accepted (--accept-rate); "
        f"{assumed.held_out_prompts:,} prompts in an evaluation set without holdOut or limit; "
        f"{assumed.compute_share:.0%} of the peak arithmetic (--compute-share) "
        f"and {assumed.bandwidth_share:.0%} of the memory's bandwidth (--bandwidth-share); "
        f"{assumed.network * 8 / 1e9:g} Gbit/s from the learner (--network), and "
        f"{assumed.interconnect * 8 / 1e9:g} Gbit/s for NCCL between pods (--interconnect). Not counted: "
        "judging and checkpoints. This trainer has not been timed on GPUs. The range comes from published "
        f"runs of other trainers, whose sampling and training took {RANGE[0]} to {RANGE[1]} times as long as planned "
        "in four cases out of five, given their real lengths. Wrong lengths add to that error."
    )


def as_object(estimate: Estimate, problems: Sequence[str]) -> Mapping[str, Any]:
    """The whole estimate for programs. Sizes are in bytes."""
    return {
        "gpu": estimate.gpu,
        "num_gpus": {
            "learner": estimate.num_learner_gpus,
            "servers": estimate.num_server_gpus,
            "all": estimate.num_gpus,
        },
        "takes_turns": estimate.takes_turns,
        "model": _model_object(estimate.shape),
        "learner_memory": {**estimate.learner.parts(), "peak": estimate.learner.peak},
        "offloaded_per_pod": estimate.offloaded,
        "server_memory": {**estimate.server.parts(), "num_sequences": estimate.server.num_sequences},
        "iteration": {**asdict(estimate.work), "seconds": estimate.seconds},
        "gpu_hours": estimate.gpu_hours,
        "gpu_hours_range": [factor * estimate.gpu_hours for factor in RANGE],
        "idle_share": estimate.idle_share,
        "stages": [asdict(stage) for stage in estimate.stages],
        "allocation": asdict(estimate.allocation),
        "evaluation": asdict(estimate.evaluation),
        "assumed": asdict(estimate.assumed),
        "problems": list(problems),
    }


def cpu_table(parts: Mapping[str, int], room: Mapping[str, int]) -> Table:
    """A row for each part of the memory or the disk space of a job without GPUs, and for the machine's room."""
    sizes = {**parts, "all": sum(parts.values()), **room}
    return [("part", "GB"), *((name, f"{size / GB:.2f}") for name, size in sizes.items())]


def cpu_object(shape: ModelShape, estimate: CpuEstimate, room: Room, problems: Sequence[str]) -> Mapping[str, Any]:
    """The estimate of a job without GPUs for programs. Sizes are in bytes."""
    return {
        "gpu": None,
        "num_gpus": {"learner": 0, "servers": 0, "all": 0},
        "model": _model_object(shape),
        "memory": {**estimate.memory, "peak": estimate.needs.memory, "available": room.memory},
        "disk": {**estimate.disk, "peak": estimate.needs.disk, "available": room.disk},
        "problems": list(problems),
    }


def _model_object(shape: ModelShape) -> Mapping[str, Any]:
    sizes = {name: value for name, value in asdict(shape).items() if name != "auxiliary"}
    return sizes | {"teacher": next(map(_model_object, shape.auxiliary), None)}


def seconds(value: float) -> str:
    """A time with a suitable unit."""
    if value < 120:
        return f"{value:.0f} s"
    return f"{value / 60:.0f} min" if value < 7200 else f"{value / 3600:.1f} h"


def _hours(value: float) -> str:
    """At least two significant digits."""
    return f"{value:,.0f}" if value >= 10 else f"{value:.2g}"


def _gigabytes(size: float | None) -> str:
    return "" if size is None else f"{size / GB:.1f}"


def unmeasured_remarks(spec: JobSpec, shape: ModelShape) -> Iterator[str]:
    """A line for the model and for its teacher, if the plan has not measured their layers, and one for experts."""
    if shape.details.num_experts:
        yield (
            "This is a mixture of experts. The learner has no expert parallelism and no routing replay, so it is "
            "slower than with a dense model, and may choose other experts than the servers did. Watch parity_mean_abs, "
            "and consider algorithm.loss: gspo."
        )
    for teacher in shape.auxiliary:
        if teacher.details.unmeasured_factor:
            yield (
                f"The plan has not measured the layers of {teacher.architecture} models, so the teacher may need more "
                "memory and time. Try the job with gvm doctor."
            )
    if not (factor := shape.details.unmeasured_factor):
        return
    advice = "transformers has no gradient checkpointing for them"
    if spec.learner.gradient_checkpointing:
        advice = "gradient checkpointing limits the error to one layer"
    elif shape.details.can_recompute:
        advice = "set learner.gradientCheckpointing: true, which limits the error to one layer"
    yield (
        f"The plan has not measured the layers of {shape.architecture} models. It assumes {factor} times the memory "
        f"of the most similar layer, and they may need more memory and time; {advice}. Try the job with gvm doctor."
    )
