"""How long a learner that is stopped may take to finish its updates and write a checkpoint."""

import math

from gvm_api.spec import LearnerSpec

GRACE_KEY = "terminationGracePeriodSeconds"
DEFAULT_GRACE_SECONDS = 120
"""The grace period of a learner's pod, unless `learner.podTemplate` has another."""
MIN_STOP_SECONDS = 600


def stop_seconds(learner: LearnerSpec) -> int:
    """How long torchrun and `gvm run` wait. They never kill a learner before Kubernetes would."""
    grace = learner.pod_template.get("spec", {}).get(GRACE_KEY)
    is_valid = isinstance(grace, int | float) and math.isfinite(grace)  # the API server refuses anything else
    return max(MIN_STOP_SECONDS, int(grace)) if is_valid else MIN_STOP_SECONDS
