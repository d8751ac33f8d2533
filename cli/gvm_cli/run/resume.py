"""`gvm resume`: continue a run with the job that it recorded, on this machine or in a cluster."""

import re
from pathlib import Path
from typing import Annotated

import typer

from gvm_api.errors import SpecError
from gvm_cli.job_argument import Overrides
from gvm_cli.records.local_runs import choose_to_continue
from gvm_cli.records.location import NAMESPACE_HELP
from gvm_cli.records.recorded_job import in_working_directory, with_changes
from gvm_cli.records.run import open_run
from gvm_cli.run.going_back import after_asking, deleting_later, new_rewind, pending_job, space_here
from gvm_cli.terminal import exit_on_problems
from gvm_runs.directory import RunDirectory


def resume(
    name: Annotated[str, typer.Argument(help="A run directory, or a job in a cluster.")],
    overrides: Overrides = None,
    namespace: Annotated[str | None, typer.Option("--namespace", "-n", help=NAMESPACE_HELP)] = None,
    iteration: Annotated[
        int | None, typer.Option(min=0, help="Go back to this iteration's checkpoint, or with 0 to the beginning.")
    ] = None,
    delete_abandoned: Annotated[
        bool,
        typer.Option("--delete-abandoned", help="Delete the checkpoints in abandoned/ without asking. Records stay."),
    ] = False,
) -> None:
    """Continue a run that was interrupted, train it further, or go back.

    It goes on from its last checkpoint, with its optimiser, estimates and curves. The
    job is the one that it last ran with, so the job file and earlier --set options are
    not needed. In a cluster, the job's volume is kept (storage.claimRetentionPolicy:
    Retain), and the job is created again.

    Of the settings for learning, only learner.learningRate, rollout.maxResponseTokens and
    algorithm.klCoefficient can change. With --iteration, the later iterations are moved to
    the run's folder abandoned/. For either, a job that still runs in a cluster is stopped
    first.

    Example: gvm resume runs/arithmetic --set algorithm.maxIterations=40

    Example: gvm resume arithmetic -n research

    Example: gvm resume runs/first --iteration 10 --set learner.learningRate=3e-5
    """
    rewind = None if iteration is None else new_rewind(iteration, deletes_checkpoints=delete_abandoned)
    # A downloaded copy of a job's run may have the job's name, but has no status.json.
    if namespace is not None or (re.fullmatch(r"[a-z0-9-]+", name) and not RunDirectory(Path(name)).status.exists()):
        from gvm_cli.run import resume_in_cluster  # its client is slow to load

        resume_in_cluster.resume(name, overrides, namespace, rewind, deletes_abandoned=delete_abandoned)
        return
    from gvm_cli.run.command import run_job

    with exit_on_problems():
        if Path(name).is_file():
            raise SpecError(name, "is a file", f"give the run's directory, or use gvm run {name} --resume")
        run = open_run(Path(name))
        if not any(path.exists() for path in (run.status, run.metrics)) and not run.find_checkpoints():
            raise SpecError(name, "has a job file, but no run", f"give the run's directory, or use gvm run {run.job}")
        job = with_changes(pending_job(run) or run.read_job(), overrides)
        if rewind is not None:
            if job.spec.storage.mirror is None:  # which may have more checkpoints
                rewind.check(run.find_checkpoints())
            job = after_asking(rewind, job.spec, *space_here(run)).added_to(job)
        elif delete_abandoned:
            job = deleting_later(job).added_to(job)
        with in_working_directory(run, job.spec) as moved:
            chosen = choose_to_continue(moved.path, job=job)
            run_job(job, chosen, [], is_asked_to_resume=True, is_recorded_job=True, is_repeatable=rewind is None)
