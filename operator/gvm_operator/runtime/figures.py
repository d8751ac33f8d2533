"""Holds back reports in which only a run's figures have changed.

The API server checks all of the CRD's rules whenever a status is written. Hundreds of running jobs would keep it busy,
and delay the jobs that need something done.
"""

from gvm_api.progress import Progress

TURN_SECONDS = 0.25
"""Time between two jobs whose figures are written."""
_FIGURES = {
    *("stage", "stage_fraction", "iteration", "step", "sft", "best_iteration", "model", "accuracy", "eval_reward"),
    *("accept_rate", "samples_per_second", "variance_reduction", "realised_variance_reduction"),
}


def is_mere_progress(before: Progress | None, after: Progress | None) -> bool:
    """Whether two reports are of a running learner, and differ in nothing but figures."""
    if before is None or after is None or after.phase != "Running":
        return False
    return _state(before) == _state(after)


def _state(report: Progress) -> dict[str, object]:
    """The share of unjudged samples and the wording of findings also change with every iteration."""
    reasons = [finding.reason for finding in report.findings]
    coarse = {"unjudged_fraction": bool(report.unjudged_fraction), "findings": reasons}
    return report.model_dump(exclude=_FIGURES) | coarse
