"""What `gvm plan` and `gvm init` say about layers whose figures are uncertain, or that lack support. Pure."""

from collections.abc import Iterator

from gvm_api.spec import JobSpec
from gvm_checks.plan.model_shape import ModelShape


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
