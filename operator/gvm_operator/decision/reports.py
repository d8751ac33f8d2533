"""What the learner reports, as figures and conditions of the status. Pure."""

import math
from typing import Any

from gvm_api.finding import NO_FINDINGS
from gvm_api.load import one_line
from gvm_api.progress import Progress
from gvm_api.status import COLLAPSED, JobProgress, JobStatus
from gvm_api.wording import counted, percent
from gvm_operator.decision import conditions
from gvm_operator.decision.conditions import ConditionState, met, troubled, unmet
from gvm_runs.verdicts.early_stop import good_model_text

_MANY_UNJUDGED = 0.05
"""Share of samples that could not be judged above which the job needs attention, as in the alert. A few are normal."""
_LONGEST = 1000
_NUMBERS = {
    *("iteration", "step", "best_iteration", "accuracy", "accept_rate", "samples_per_second"),
    *("variance_reduction", "realised_variance_reduction"),
}
_FIGURES = {*_NUMBERS, "stage", "stage_fraction", "sft", "model", "eval_reward", "score_limits"}
_PARTS = {
    conditions.REWARD_JUDGING: ("RewardFailing", "Judging", "all samples were judged"),
    conditions.ENVIRONMENT_WORKING: ("EnvironmentFailing", "Working", "tools and agents work"),
    conditions.TEACHER_SCORING: ("TeacherFailing", "Scoring", "the teacher's server works"),
    conditions.MIRRORED: ("UploadFailed", "Uploaded", "the last upload succeeded"),
    conditions.TRACKING: ("TrackerFailing", "Tracking", "the trackers work"),
}
"""The reason if a part has trouble, and the reason and message if it has none."""


def figures(status: JobStatus, report: Progress | None, max_iterations: int | None = None) -> JobProgress:
    """The learner's metrics. A restarted learner has none at first, so the previous ones are kept until it does."""
    new: dict[str, Any] = {} if max_iterations is None else {"max_iterations": max_iterations}
    if report is not None and report.phase != "Starting":
        reported = report.model_dump(include=_NUMBERS, by_alias=False)
        new |= {name: value for name, value in reported.items() if value is not None and math.isfinite(value)}
        # A graded reward ends the accuracy and the acceptance rate that the run had while it gave only 0 and 1.
        new |= {"eval_reward": report.eval_reward, "accuracy": new.get("accuracy")} if report.eval_reward else {}
        new |= {"accept_rate": new.get("accept_rate")} if report.samples_per_second else {}
        new |= {"sft": report.sft} if report.sft else {}
        new["score_limits"] = report.score_limits or None  # as the API server returns it
        new |= {"resumed": report.resumed, "model": report.model, "has_no_good_model": report.has_no_good_model}
    return status.progress.updated(**new)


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


def with_saved_figures(status: JobStatus, saved: Progress) -> JobStatus:
    """The status after a clean stop. The figures of later iterations are dropped, because those will be repeated."""
    blank = JobStatus(progress=JobProgress(max_iterations=status.progress.max_iterations))
    has_checkpoint = saved.iteration > 0 or saved.sft is not None
    changes = {"progress": figures(blank, saved), "resumes_from": "Checkpoint" if has_checkpoint else "Beginning"}
    return status.model_copy(update=changes)


def final_figures(status: JobStatus, report: Progress | None) -> JobProgress:
    """The figures of a run that has succeeded, or only the last known counts if its final report was not read."""
    progress = figures(status, report)
    if _is_final(progress, report):
        return progress
    counts = progress.model_dump(include={"iteration", "max_iterations", "step"})
    return JobProgress(**counts, summary=f"?/{progress.max_iterations}")


def result(status: JobStatus, report: Progress | None) -> str:
    """The result of a run that has succeeded, in one line."""
    progress = figures(status, report)
    if not _is_final(progress, report):
        return "the learner has finished, but its final figures are unknown; metrics.jsonl on the volume has them"
    if report is not None and report.is_unchanged:
        return report.message
    if progress.sft and not progress.iteration:
        return f"SFT {progress.sft.text}{_collapse_note(progress, report) if progress.has_no_good_model else ''}"
    start = progress.sft.accuracy_after if progress.sft else None
    after_sft = "" if start is None else f" ({start:.3f} after SFT)"
    if report is not None and report.has_stopped_early and report.message:
        return report.message + after_sft
    accuracy = "" if progress.accuracy is None else f", accuracy {progress.accuracy:.3f}{after_sft}"
    reward = f", mean reward {progress.eval_reward.text}" if progress.eval_reward else ""
    return f"{counted(progress.iteration, 'iteration')}{accuracy}{reward}{_collapse_note(progress, report)}"


def _collapse_note(progress: JobProgress, report: Progress | None) -> str:
    """After a collapse, the newest scores are not those of the model that is handed out."""
    has_collapsed = report is not None and any(finding.reason == COLLAPSED for finding in report.findings)
    if progress.has_no_good_model:
        why = "it has collapsed" if has_collapsed else "training has made the model worse, or has taught it nothing"
        return f"; {good_model_text(None, why)}"
    if progress.model is None or not (has_collapsed or progress.model.iteration == 0):
        return ""
    scores = f", with {progress.model.scores}" if progress.model.scores else ""
    return f"; its model is that of iteration {progress.model.iteration}{scores}"


def resumption_note(report: Progress | None) -> str:
    """The end of a status line whose figures are also due to other settings, or wholly to an earlier learner."""
    if report is None or (resumed := report.resumed) is None:
        return ""
    if report.phase == "Succeeded" and resumed.iteration == report.iteration and report.max_iterations:
        return f"; {resumed.text}; no iteration was left to train"
    return f"; {resumed.text}" if resumed.changes else ""


def _is_final(progress: JobProgress, report: Progress | None) -> bool:
    return (report is not None and report.phase == "Succeeded") or 0 < progress.max_iterations <= progress.iteration


def verdicts(status: JobStatus, report: Progress | None) -> list[ConditionState]:
    """The conditions of the run's parts, and the last warning. Each exists once it is reported."""
    if report is None:
        return []
    by_type = {kind: part(kind, message) for kind, message in report.troubles.items() if kind in _PARTS}
    unjudged = _judging_verdict(status, report)
    if unjudged is not None and (unjudged.is_trouble or not report.troubles.get(unjudged.type)):
        by_type[unjudged.type] = unjudged
    return [*by_type.values(), *_warning_verdicts(report), *learning_verdicts(status, report)]


def learning_verdicts(status: JobStatus, report: Progress) -> list[ConditionState]:
    """The condition with the run's findings, one per line. It exists once there has been one."""
    kind = conditions.LEARNING
    if report.findings:
        message = "\n".join(one_line(finding.public_text, _LONGEST) for finding in report.findings)
        return [unmet(kind, report.findings[0].reason, message)]
    if report.phase == "Starting" or conditions.find(status.conditions, kind) is None:  # it has no records yet
        return []
    return [met(kind, NO_FINDINGS, "the earlier findings no longer hold")]


def part(kind: str, trouble: str) -> ConditionState:
    """The condition of a part of the learner, which works if `trouble` is empty."""
    bad, good, message = _PARTS[kind]
    return troubled(kind, bad, one_line(trouble, _LONGEST)) if trouble else met(kind, good, message)


def _judging_verdict(status: JobStatus, report: Progress) -> ConditionState | None:
    kind, fraction = conditions.REWARD_JUDGING, report.unjudged_fraction
    if fraction is None or not (fraction or conditions.find(status.conditions, kind)):
        return None
    if not fraction:
        return part(kind, "")
    message = f"{percent(fraction)} of the samples of iteration {report.iteration} could not be judged"
    message += f": {one_line(report.unjudged_message, _LONGEST)}" if report.unjudged_message else ""
    if fraction < _MANY_UNJUDGED:
        return met(kind, "Judging", message)
    return troubled(kind, "NoVerdicts", message)


def _warning_verdicts(report: Progress) -> list[ConditionState]:
    """The learner's message as a warning condition. While the learner starts, LearnerRunning shows it instead."""
    is_shown_elsewhere = report.message in report.troubles.values() or (report.has_stopped_early and report.step)
    if report.phase == "Starting" or not report.message or is_shown_elsewhere:
        return []
    return [met(conditions.LEARNER_WARNING, conditions.LEARNER_WARNING, one_line(report.message, _LONGEST))]
