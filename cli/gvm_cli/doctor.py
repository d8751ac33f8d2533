"""`gvm doctor`: check a machine or a cluster by taking each step of a job once."""

import json
from collections.abc import Iterator, Sequence
from pathlib import Path

import typer
from rich.table import Table
from rich.text import Text

from gvm_api.errors import InvalidJobError, SpecProblem
from gvm_api.spec import GVMTrainingJob
from gvm_api.trial import Check, read_findings, read_refusal
from gvm_api.wording import counted
from gvm_cli.checking import check_job
from gvm_cli.job_argument import JobFile, Overrides, read_here
from gvm_cli.packages import driver_warning, installation_problem
from gvm_cli.run.gpus import visible_gpus
from gvm_cli.terminal import exit_on_problems, new_console, printable
from gvm_cli.trials.running import AsJson, InCluster, Namespace, Outcome, RunDir, Timeout, run_trial, trial_job

STEPS = (
    *("learner's GPUs", "servers' GPUs", "versions", "all-reduce", "model", "data", "volume"),
    *("sample", "reward", "update", "weight sync"),
)
"""The checks that the learner reports."""

_SUBJECTS = {
    "cluster": ("cluster",),
    "model": ("spec.model",),
    "data": ("spec.dataset", "spec.sft", "spec.evaluation", "spec.algorithm.promptsPerIteration"),
    "reward": ("spec.reward", "reward.", "spec.code"),
    "environment": ("spec.environment",),
    "volume": ("volume", "spec.storage"),
    "servers' GPUs": ("spec.rollout.resources", "spec.rollout.colocate"),
    "learner's GPUs": ("spec.learner.resources", "CUDA_VISIBLE_DEVICES"),
    "servers": ("rollout", "spec.rollout"),
}
"""For a problem that keeps the learner from reporting: the check to list it under, by its field or failed component."""
_STYLES = {"ok": "green", "warning": "yellow", "failed": "bold red", "skipped": "dim"}
_WIDEST = 140
_READ_THE_LOGS = "see docs/troubleshooting.md"


def doctor(
    file: JobFile,
    overrides: Overrides = None,
    cluster: InCluster = False,
    namespace: Namespace = None,
    run_dir: RunDir = None,
    timeout: Timeout = 3600,
    as_json: AsJson = False,
) -> None:
    """Check a machine or a cluster before a run.

    Starts a copy of the job with all its GPUs, and takes each step once: GPUs and
    driver as each role sees them, versions, an all-reduce, model and data, the
    volume, sampling, the reward, an update and a weight sync. Prints a table with a
    remedy for each failure, and exits with 1 if there is one.

    Example: gvm doctor job.yaml --cluster
    """
    job, warnings = read_here(file, overrides)
    is_here = not cluster and namespace is None
    checks = list(_before_starting(job, warnings, is_here=is_here))
    if not _failed_check_names(checks):
        beside = (run_dir or Path("runs") / job.metadata.name) if is_here else None
        outcome = run_trial(
            trial_job(job, "doctor", timeout=timeout), beside=beside, namespace=namespace, timeout=timeout
        )
        with exit_on_problems():
            checks += checks_of(outcome)
        if not outcome.failure and not any(check.needs_samples for check in checks):
            outcome.tidy()
    checks += [Check(name=name, result="skipped") for name in STEPS if name not in {check.name for check in checks}]
    if as_json:
        typer.echo(json.dumps([check.model_dump(exclude={"needs_samples"}) for check in checks], indent=2))
    else:
        _print(checks)
    raise typer.Exit(1 if _failed_check_names(checks) else 0)


def _before_starting(job: GVMTrainingJob, warnings: Sequence[SpecProblem], *, is_here: bool) -> Iterator[Check]:
    """What can be found without starting anything. For a cluster, files on this machine say nothing."""
    yield Check(name="job file", found=job.metadata.name)
    yield from (_check(warning, "warning", subject="job file") for warning in warnings)
    if not is_here:
        return
    spec, gpus = job.spec, visible_gpus()
    if missing := installation_problem(spec, has_gpus=bool(gpus)):
        yield _check(missing.problem, "failed", subject="packages", otherwise="packages")
        return
    if warning := driver_warning(spec):
        yield _check(warning, "warning", subject="driver", otherwise="driver")
    for name, role in (("learner's GPUs", spec.learner), ("servers' GPUs", spec.rollout)):
        if role.resources.num_gpus and not gpus:
            finding = (
                f"the job requests {counted(role.resources.num_gpus, 'GPU')} for each, and this machine shows none"
            )
            yield Check(name=name, found=finding).failed("check nvidia-smi and CUDA_VISIBLE_DEVICES, or use --cluster")
    try:
        yield from (_check(remark, "warning") for remark in check_job(job, runs_here=True))
    except InvalidJobError as error:
        yield from (_check(refusal, "failed") for refusal in error.errors)


def checks_of(outcome: Outcome) -> list[Check]:
    """The checks in a trial's log, and one for a failure that none of them explains.

    Raises:
        ValueError: the log is that of another release.
    """
    reported = read_findings(outcome.log, Check)
    by_name = {check.name: check for check in reported}
    checks = [by_name.pop(name) for name in STEPS if name in by_name] + list(by_name.values())
    is_complete = {check.name for check in checks} >= set(STEPS)
    if outcome.failure and (is_complete or not reported or reported[-1].result != "failed"):
        problem = read_refusal(outcome.log) or outcome.failure
        failure = _check(problem, "failed", subject=outcome.subject, otherwise="processes")
        return [*checks, failure.failed("\n".join(filter(None, [failure.remedy, *outcome.hints])) or _READ_THE_LOGS)]
    if not outcome.failure and not is_complete:
        missing = Check(name="versions", found="the learner has not reported all checks")
        return [*checks, missing.failed("use container images of the same release as gvm")]
    if outcome.failure:
        return [c.failed("\n".join([c.remedy, *outcome.hints])) if c.result == "failed" else c for c in checks]
    return checks


def _check(problem: SpecProblem, result: str, *, otherwise: str = "job file", subject: str = "") -> Check:
    name = next(
        (name for name, prefixes in _SUBJECTS.items() if (subject or problem.field).startswith(prefixes)), otherwise
    )
    finding = problem.reason if problem.field == name else problem.finding
    return Check.model_validate({"name": name, "result": result, "found": finding, "remedy": problem.fix})


def _failed_check_names(checks: Sequence[Check]) -> list[str]:
    return list(dict.fromkeys(check.name for check in checks if check.result == "failed"))


def _print(checks: Sequence[Check]) -> None:
    table, console = Table(), new_console()
    table.add_column("check", no_wrap=True)
    table.add_column("result", no_wrap=True)
    table.add_column("finding, and → remedy", overflow="fold", max_width=_WIDEST)
    for check in checks:
        text = Text(printable(check.found))
        if check.remedy:
            text.append(f"\n→ {printable(check.remedy)}", style="bold")
        table.add_row(Text(check.name), Text(check.result, style=_STYLES[check.result]), text)
    console.print(table)
    failed = _failed_check_names(checks)
    console.print(f"failed: {', '.join(failed)}" if failed else "no check has failed")
