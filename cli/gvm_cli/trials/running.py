"""Runs a trial on this machine, in a directory of its own, and defines what any trial leaves behind."""

import secrets
import shutil
import tempfile
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from gvm_api import names
from gvm_api.base import Contract
from gvm_api.errors import SpecProblem
from gvm_api.load import InvalidJobError, validate_job
from gvm_api.spec import GVMTrainingJob
from gvm_api.trial import TRIAL, Trial, read_findings
from gvm_cli.run.display import Display
from gvm_cli.run.local import LocalRun, RunFailedError
from gvm_cli.run.signals import end_on_signals
from gvm_cli.terminal import exit_on_problems, fail, new_console
from gvm_runs.directory import RunDirectory
from gvm_runs.figures.cadence import shortest_checkpoint_interval

InCluster = Annotated[bool, typer.Option("--cluster", help="Run in the kubeconfig's cluster instead of this machine.")]
Namespace = Annotated[
    str | None,
    typer.Option("--namespace", "-n", help="Namespace; implies --cluster. Default: the job's, or the context's."),
]
Timeout = Annotated[int, typer.Option(min=1, max=10**6, help="Seconds after which it gives up.")]
RunDir = Annotated[
    Path | None, typer.Option(help="The run's directory, next to which a temporary one is made. Default: runs/NAME.")
]
AsJson = Annotated[bool, typer.Option("--json", help="Print JSON.")]


@dataclass(frozen=True, kw_only=True, slots=True)
class Outcome:
    """How a trial has ended."""

    log: str = ""
    """The output of the learner's first node."""
    failure: SpecProblem | None = None
    """Why it did not succeed."""
    subject: str = ""
    """What has failed, if that is known: a process or its role, or "volume"."""
    is_invalid: bool = False
    """Whether the job's model, data or reward cannot be used."""
    hints: tuple[str, ...] = ()
    """What to try about the failure."""
    run: str = ""
    """How to name its run in another command, until it is tidied."""
    tidy: Callable[[], None] = lambda: None
    """Removes logs and samples, if nobody needs them."""


def finding_of[Finding: Contract](outcome: Outcome, kind: type[Finding], description: str) -> Finding:
    """The one finding of a trial. Without it, say why it is missing, naming it by `description`, and exit."""
    if outcome.failure and outcome.is_invalid:
        raise InvalidJobError([outcome.failure])
    with exit_on_problems():
        findings = read_findings(outcome.log, kind)
    if not findings:
        failure = outcome.failure or (
            f"the learner has not reported {description}; use container images of the same release as gvm"
        )
        fail("\n".join([str(failure), *outcome.hints]))
    return findings[-1]


def trial_job(job: GVMTrainingJob, trial: Trial, *, timeout: int, variables: Mapping[str, str] = {}) -> GVMTrainingJob:
    """A copy of the job with another name, which reports to nobody, leaves nothing behind and is not restarted."""
    manifest = job.model_dump(mode="json", exclude_unset=True, exclude_none=True, exclude={"status"})
    suffix = f"-{trial}-{secrets.token_hex(2)}"
    kept = {key: value for key, value in manifest["metadata"].items() if key in ("namespace", "labels")}
    manifest["metadata"] = {**kept, "name": job.metadata.name[: names.MAX_JOB_NAME - len(suffix)] + suffix}
    trial_env = [{"name": name, "value": value} for name, value in {TRIAL: trial, **variables}.items()]
    storage = job.spec.storage  # the doctor asks for as much room as the job's own checkpoints take
    num_due = -(-job.spec.algorithm.max_iterations // shortest_checkpoint_interval(job.spec))
    num_kept = min(storage.keep_last, max(num_due, 1))
    changes: dict[str, dict[str, object]] = {
        "learner": {"env": [*job.spec.learner.env, *trial_env], "reportTo": []},
        "dataset": {"shuffle": True},
        "algorithm": {"maxIterations": 1},  # a stale image would take the copy for a run
        "storage": {"claimRetentionPolicy": "Delete", "saveSamples": True, "keepLast": num_kept},
        "runPolicy": {
            "backoffLimit": 0,
            "activeDeadlineSeconds": timeout,
            "cleanupPolicy": "Running",
            "ttlSecondsAfterFinished": 3600,
        },
    }
    spec = manifest["spec"] | {part: manifest["spec"].get(part, {}) | fields for part, fields in changes.items()}
    spec["storage"].pop("mirror", None)
    return validate_job({**manifest, "spec": spec | {"suspend": False}})


def run_trial(job: GVMTrainingJob, *, beside: Path | None, namespace: str | None, timeout: int) -> Outcome:
    """Run a `trial_job` in a new directory next to `beside`, or else in a cluster. Shows its progress."""
    if beside is not None:
        return _run_here(job, beside)
    from gvm_cli.trials.in_cluster import run_in_cluster  # its client is slow to load

    return run_in_cluster(job, namespace=namespace, timeout=timeout)


def _run_here(job: GVMTrainingJob, beside: Path) -> Outcome:
    try:
        parent = beside.absolute().parent if beside.name in ("", "..") else beside.parent
        parent.mkdir(parents=True, exist_ok=True)
        run_dir = Path(tempfile.mkdtemp(prefix=f"{job.metadata.name.rpartition('-')[0]}-", dir=parent))
    except OSError as error:
        reason = f"{beside.parent} cannot be written ({error.strerror})"
        return Outcome(
            failure=SpecProblem("--run-dir", reason, "choose another directory"), subject="volume", is_invalid=True
        )
    run_dir = parent / run_dir.name  # relative, as the user knows it
    tidy = partial(shutil.rmtree, run_dir, ignore_errors=True)
    display = Display(console=new_console(stderr=True), run_dir=run_dir, spec=job.spec)
    failure: SpecProblem | None = None
    subject, is_invalid = "", False
    try:
        local = LocalRun(job=job, run_dir=run_dir, on_poll=display.show, most_restarts=0)
        end_on_signals(local)
        with display:
            local.execute()
    except InvalidJobError as error:
        failure, is_invalid = error.errors[0], True
    except RunFailedError as error:
        failure, subject = SpecProblem("", str(error).splitlines()[0]), error.subject
        if subject == "deadline":
            failure = SpecProblem(
                "", f"the job ran longer than --timeout ({job.spec.run_policy.active_deadline_seconds})"
            )
    except KeyboardInterrupt, SystemExit:
        tidy()
        raise
    log = RunDirectory(run_dir).log(f"{names.LEARNER}-0")
    return Outcome(
        log=log.read_text(errors="replace") if log.exists() else "",
        failure=failure,
        subject=subject,
        is_invalid=is_invalid,
        hints=(f"the logs are in {log.parent}",) if failure and log.exists() else (),
        run=str(run_dir),
        tidy=tidy,
    )
