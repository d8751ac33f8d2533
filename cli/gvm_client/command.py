"""`gvm submit`: check a job, create it in a cluster, and perhaps follow it."""

import json
import signal
import time
from datetime import UTC, datetime
from typing import Annotated

import typer

from gvm_api.spec import API_VERSION, KIND, GVMTrainingJob
from gvm_api.status import JobStatus
from gvm_checks.plan.volume import volume_warnings
from gvm_cli.checking import Static, check_job
from gvm_cli.job_argument import JobFile, Overrides, read_here
from gvm_cli.status.hints import next_steps
from gvm_cli.terminal import exit_on_problems, fail, printable, warn
from gvm_client import submitting
from gvm_client.cluster import JobInCluster, expires
from gvm_client.job import JobError, pause_seconds
from gvm_operator.clients.cluster import ClusterError
from gvm_operator.decision import acceptance, conditions, events, source_models

_FAILED, _INVALID, _STOPPED = 1, 2, 130
_SILENCE_SECONDS = 600.0
"""How long to wait for an operator to pick up the job, and for an API server that does not answer."""
_DEAD_ENDS = {
    acceptance.INVALID_SPEC: _INVALID,
    acceptance.OPERATOR_NAMESPACE: _INVALID,
    acceptance.LOST_FIELDS: _FAILED,
    source_models.SOURCE_UNUSABLE: _INVALID,
    source_models.SOURCE_FAILED: _FAILED,
}
"""Reasons for which a job only starts after its author has done something, and their exit codes."""


@exit_on_problems()
def submit(
    file: JobFile,
    overrides: Overrides = None,
    namespace: Annotated[
        str | None,
        typer.Option("--namespace", "-n", help="Namespace. Default: the job's, or that of the kubeconfig's context."),
    ] = None,
    wait: Annotated[bool, typer.Option("--wait", help="Follow the job until it ends.")] = False,
    static: Static = False,
    quiet: Annotated[
        bool, typer.Option("--quiet", "-q", help="Print only the job's name, or with --wait only its result.")
    ] = False,
    as_json: Annotated[
        bool,
        typer.Option(
            "--json",
            help="Print the job's name and namespace as JSON. With --wait, print each iteration as a JSON line "
            "instead, and everything else to standard error.",
        ),
    ] = False,
) -> None:
    """Check a job, and create it in a cluster.

    Makes the checks of gvm validate, and uses the kubeconfig like kubectl does. An
    existing job of the same name is never replaced.

    With --wait it prints the job's progress, and exits like gvm run: with 0 if the
    job has succeeded, 1 if it has failed, 2 if it is invalid, and 130 if it was
    suspended. A job that ends without a good model also gives 1. Ctrl-C
    only ends the waiting.

    Example: gvm submit arithmetic.yaml -n research --wait

    Example: gvm submit job.yaml --set metadata.name=fast --set metadata.labels.sweep=lr --set learner.learningRate=1e-5
    """
    job, remarks = read_here(file, overrides)
    warn([*remarks, *check_job(job, runs_here=False, static=static), *volume_warnings(job.spec)])
    created = _create(job, namespace)
    warn(submitting.code_warnings(job))
    if as_json and not wait:
        typer.echo(json.dumps({"name": created.name, "namespace": created.namespace}))
    elif not quiet:
        typer.echo(f"{KIND.lower()}.{API_VERSION.partition('/')[0]}/{created.name} created", err=as_json)
    elif not wait:
        typer.echo(created.name)
    if not wait:
        return
    signal.signal(signal.SIGINT, signal.default_int_handler)  # shells start background jobs with SIGINT ignored
    try:
        _follow(created, quiet=quiet, as_json=as_json)
    except KeyboardInterrupt:
        fail(f"job {created.name} goes on; see gvm status {created.name} -n {created.namespace}", _STOPPED)
    except JobError as error:
        fail(str(error))


def _create(job: GVMTrainingJob, namespace: str | None) -> JobInCluster:
    try:
        return JobInCluster.create(job, namespace)
    except JobError as error:
        refusal = error.__cause__ if isinstance(error.__cause__, ClusterError) else None
        if refusal is not None and refusal.reason == "AlreadyExists":
            fix = "choose another with --set metadata.name=NAME, or train that job further with gvm resume"
            fail(f"metadata.name: a job {job.metadata.name!r} exists already; {fix}", _INVALID)
        fail(str(error), _INVALID if refusal is not None and refusal.code in (400, 422) else _FAILED)


def _follow(job: JobInCluster, *, quiet: bool, as_json: bool) -> None:
    """Return when the job has succeeded. How long it may take is up to its own deadlines."""
    begun = heard = time.monotonic()
    shown, advised, records = "", set[str](), _Records(job)
    while True:
        manifest, status, has_ended = job.look()
        if manifest is not None and (status.observed_generation or -1) > 0:
            heard = time.monotonic()
        elif time.monotonic() - heard > _SILENCE_SECONDS:
            cause = status.message if manifest is None else "no operator has picked it up"
            fail(f"stopped waiting for job {job.name} after {_SILENCE_SECONDS:g} s, because {cause}")
        if as_json:
            records.print_new(status, has_ended=has_ended, expires=expires(manifest))
        if status.has_ended_without_model:
            learning = conditions.find(status.conditions, conditions.LEARNING)
            warn(learning.message.splitlines() if learning else ())
            fail(f"job {job.name} has no good model: {status.message}")
        if status.phase == "Succeeded":
            typer.echo(printable(f"{job.name}: {status.heading}: {status.message}"), err=as_json)
            return
        advice = [*_warnings(status), *(next_steps(manifest, status, datetime.now(UTC)) if manifest else ())]
        warn(text for text in advice if text not in advised)
        advised.update(advice)
        state = f"{status.phase}: {status.message}".removesuffix(": ")
        if has_ended:
            fail(f"job {job.name} is {state}", _FAILED if status.phase == "Failed" else _STOPPED)
        for condition in status.conditions:
            if condition.reason in _DEAD_ENDS:
                fail(f"job {job.name} does not start: {condition.message}", _DEAD_ENDS[condition.reason])
        if not quiet and status.message and (line := f"{job.name}: {state}{_score(status)}") != shown:
            typer.echo(printable(shown := line), err=as_json)
        job.pause(pause_seconds(time.monotonic() - begun))


def _warnings(status: JobStatus) -> list[str]:
    """What only the operator can know, such as the effect of its defaults."""
    parts = [event.message for event in events.transitions(JobStatus(), status) if event.reason == "SpecWarning"]
    return [" ".join(parts)] if parts else []


def _score(status: JobStatus) -> str:
    accuracy, reward, limits = status.progress.accuracy, status.progress.eval_reward, status.progress.score_limits
    score = (f"mean reward {reward.mean:.3f}" if reward else "") if accuracy is None else f"accuracy {accuracy:.3f}"
    if not score or status.phase != "Running":
        return ""
    return "; ".join(["", score, *filter(None, [limits])])


class _Records:
    """Prints each line of the job's metrics.jsonl once."""

    def __init__(self, job: JobInCluster) -> None:
        self._job = job
        self._iteration = 0
        self._printed: set[str] = set()

    def print_new(self, status: JobStatus, *, has_ended: bool, expires: bool) -> None:
        """Read the file at each new iteration, and at the end. By then, a job that `expires` may have lost it."""
        if not has_ended and (status.phase != "Running" or status.progress.iteration == self._iteration):
            return
        self._iteration = status.progress.iteration
        try:
            lines = [json.dumps(record) for record in self._job.metrics()]
        except JobError as error:
            if status.phase == "Succeeded" and not expires:
                raise JobError(f"job {self._job.name} has ended, but its records cannot be read: {error}") from error
            warn([f"the records cannot be read now: {error}"])
            return
        for line in lines:
            if line not in self._printed:
                typer.echo(line)
        self._printed.update(lines)
