"""The usual learning rate of a job, with which warnings and findings compare its own. Pure."""

from gvm_api.spec import JobSpec
from gvm_api.spec.defaults import ADAPTER_LEARNING_RATE, LEARNING_RATE


def usual_learning_rate(spec: JobSpec) -> float:
    """The rate to begin with for the weights that the job trains."""
    return LEARNING_RATE if spec.model.lora is None else ADAPTER_LEARNING_RATE


def is_rate_too_low(spec: JobSpec) -> bool:
    """Whether the job has at most a tenth of the usual rate, which is below all that published runs learn with."""
    return round(usual_learning_rate(spec) / spec.learner.learning_rate) >= 10
