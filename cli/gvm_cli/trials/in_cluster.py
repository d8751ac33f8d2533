"""Runs a trial as a job in a cluster, and deletes that job afterwards."""

import re
import signal
import sys
import time
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial

import typer

from gvm_api import names
from gvm_api.errors import SpecError, SpecProblem
from gvm_api.spec import GVMTrainingJob
from gvm_api.status import TERMINAL, Condition, JobStatus
from gvm_cli.cluster_job import ClusterJob
from gvm_cli.status.hints import next_steps
from gvm_cli.status.view import read_status
from gvm_cli.terminal import tell
from gvm_cli.trials.running import Outcome
from gvm_operator.children.site import RUN_DIR
from gvm_operator.clients.cluster import ClusterError
from gvm_operator.decision import claims, dead_ends
from gvm_operator.decision.conditions import ROLLOUT_READY

_OPERATOR_SECONDS = 60.0
_BLOCKED = {
    **dead_ends.LASTING,
    dead_ends.REFUSED: dead_ends.FOR_GOOD,
    **dict.fromkeys(("ImagePullBackOff", "CreateContainerConfigError", "CrashLoopBackOff"), ""),
    **dict.fromkeys(("InvalidSpec", "OperatorNamespace", "InvalidQueue"), ""),
    "FailedMount": "not found|non-existent",
    "Unschedulable": r'persistentvolumeclaim "[^"]+" not found',
}
"""Reasons of conditions, and patterns of their messages, for which a job waits until somebody steps in."""


def run_in_cluster(job: GVMTrainingJob, *, namespace: str | None, timeout: int) -> Outcome:
    """Run a `trial_job`, and show its progress on standard error.

    A job that has ended is kept for its logs and samples, until `Outcome.tidy` or its ttlSecondsAfterFinished.
    """
    try:
        created = ClusterJob.create(job, namespace)
    except (ValueError, ClusterError) as error:
        return _refused(error, "check kubectl auth can-i create gvmtrainingjobs")
    typer.echo(f"created job {created.name} in namespace {created.namespace}", err=True)
    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    has_ended = False
    try:
        outcome, status = _follow(created, timeout)
        run = f"{created.name} --namespace {created.namespace}"
        log = created.learner_log().replace(f"gvm samples {RUN_DIR}/{created.name}", f"gvm samples {run}")
        has_ended = status.phase in TERMINAL
        return replace(outcome, log=log, run=run, tidy=partial(_delete, created))
    except ClusterError as error:
        return _refused(error, "check the connection, and kubectl auth can-i get pods/log")
    finally:
        if not has_ended:
            _delete(created)


def _refused(error: Exception, hint: str) -> Outcome:
    return Outcome(failure=SpecError.wrapping(error, field="cluster").problem, hints=(hint,))


def _follow(job: ClusterJob, timeout: float) -> tuple[Outcome, JobStatus]:
    """Wait until the job ends, gets stuck, or runs out of time."""
    begun, last_line, manifest = time.monotonic(), "", job.read()
    waiting = JobStatus()
    while True:
        status = read_status(manifest)
        reasons = {condition.reason for condition in status.conditions}
        waiting = waiting if status.phase in TERMINAL else status  # a finished job no longer says what it waited for
        if "DeadlineExceeded" in reasons:  # the copy's own deadline is --timeout
            hints = (*next_steps(manifest, waiting, datetime.now(UTC)), "raise --timeout if it only needs more time")
            return Outcome(failure=_timed_out(waiting, timeout), subject=_subject(waiting), hints=hints), status
        if (line := f"{status.phase}: {_message(status)}".removesuffix(": ")) != last_line:
            tell(last_line := line)
        if status.phase == "Succeeded":
            return Outcome(), status
        if failure := _failure(job.name, status, waited=time.monotonic() - begun, timeout=timeout):
            is_invalid = "InvalidInput" in reasons
            statuses = (waiting, status) if "StartupDeadlineExceeded" in reasons else () if is_invalid else (status,)
            hints = tuple(hint for snapshot in statuses for hint in next_steps(manifest, snapshot, datetime.now(UTC)))
            subject = next(filter(None, map(_subject, reversed(statuses))), "")
            return Outcome(failure=failure, subject=subject, is_invalid=is_invalid, hints=hints), status
        time.sleep(min(1 + (time.monotonic() - begun) / 30, 15))  # each look may fetch a token
        manifest = job.poll() or manifest


def _failure(name: str, status: JobStatus, *, waited: float, timeout: float) -> SpecProblem | None:
    if status.phase in TERMINAL:
        return SpecProblem("", status.message or "the job has failed")
    for condition in status.conditions:
        if f'"{names.run_claim(name)}" not found' in condition.message:  # it may only just have been created
            continue
        if condition.reason in _BLOCKED and re.search(_BLOCKED[condition.reason], condition.message):
            return SpecProblem("", f"{condition.type}: {condition.reason}: {condition.message}")
    if status.observed_generation in (None, -1) and waited > min(timeout, _OPERATOR_SECONDS):
        return SpecProblem("cluster", f"no operator has picked up the job in {waited:.0f} s")
    return _timed_out(status, timeout) if waited > timeout else None


def _subject(status: JobStatus) -> str:
    """What keeps the job from running."""
    if any(map(_is_about_a_volume, status.conditions)):
        return "volume"
    unmet = [condition for condition in status.conditions if condition.status != "True"]
    causes = [condition for condition in unmet if condition.reason in _BLOCKED][:1] or unmet
    waits_for_servers = status.phase not in TERMINAL and any(cause.type == ROLLOUT_READY for cause in causes)
    return names.ROLLOUT if waits_for_servers else ""


def _is_about_a_volume(condition: Condition) -> bool:
    if condition.reason in ("Unschedulable", "FailedMount", dead_ends.REFUSED):  # only Kubernetes' words tell
        return "persistentvolumeclaim" in condition.message.lower()
    return condition.reason in ("StorageUnusable", "ClaimDeleted", *claims.REASONS)


def _timed_out(status: JobStatus, timeout: float) -> SpecProblem:
    return SpecProblem("", f"not finished within --timeout {timeout:g}: {_message(status) or status.phase}")


def _message(status: JobStatus) -> str:
    """The status message, unless it only counts iterations, which a trial does not have."""
    is_progress = any(
        condition.reason == "Running" and condition.message == status.message for condition in status.conditions
    )
    return "" if is_progress or status.phase == "Succeeded" else status.message


def _delete(job: ClusterJob) -> None:
    with suppress(ClusterError):
        job.delete()
        return
    typer.echo(f"gvm: cannot delete the job; run kubectl delete gvmjob {job.name} -n {job.namespace}", err=True)
