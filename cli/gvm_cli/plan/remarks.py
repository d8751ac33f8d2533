"""What `gvm plan` and `gvm init` say about layers whose figures are uncertain. Pure."""

from collections.abc import Iterator
from dataclasses import replace

from gvm_api import resolved
from gvm_api.spec import JobSpec
from gvm_cli.plan.duration import training
from gvm_cli.plan.gpus import GPUS
from gvm_cli.plan.model_shape import ModelShape
from gvm_cli.plan.workload import Assumptions, workload


def unmeasured_remarks(spec: JobSpec, shape: ModelShape) -> Iterator[str]:
    """A line for the model and for its teacher, if the plan has not measured their layers."""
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


def gpu_remarks(spec: JobSpec, shape: ModelShape, gpu: str, assumed: Assumptions) -> Iterator[str]:
    """Remarks on a plan for GPUs, including the time that linear attention takes without its kernels."""
    yield from unmeasured_remarks(spec, shape)
    if not any(model.details.linear_attention for model in (shape, *shape.auxiliary)):
        return
    work = workload(spec, shape, assumed, value_bytes=resolved.value_bytes(spec.model, on_gpu=True))
    fast, slow = (
        training(spec, shape, GPUS[gpu], work, replace(assumed, has_kernels=has_kernels)).seconds
        for has_kernels in (True, False)
    )
    yield (
        f"The times assume the kernels of fla-core for linear attention, which the CUDA image and gvm setup install. "
        f"Without them, an iteration's training takes {slow:,.0f} s instead of {fast:,.0f} s. The memory is "
        "calculated for the worse case."
    )
