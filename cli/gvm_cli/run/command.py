"""`gvm run`: run a job on this machine and show its progress."""

import contextlib
from pathlib import Path
from typing import Annotated

import typer

from gvm_api.errors import RetiredError, SpecProblem
from gvm_api.job_file.changes import Change, as_in_job, differences
from gvm_api.job_file.resolution import kept_settings
from gvm_api.load import InvalidJobError, one_line, recorded_manifest, validate_job, with_overrides
from gvm_api.migrations.jobs import upgraded_manifest
from gvm_api.paths import with_value
from gvm_api.spec import GVMTrainingJob
from gvm_api.spec.affects import Affects
from gvm_api.spec.defaults import conflicts
from gvm_cli.checking import Static, check_job
from gvm_cli.job_argument import JobFile, Overrides, read_here
from gvm_cli.packages import exit_unless_installed
from gvm_cli.records import local_runs
from gvm_cli.report.command import write_report
from gvm_cli.run import mirror_guard
from gvm_cli.run.display import Display
from gvm_cli.run.going_back import check_request, plain_resume, recording_request
from gvm_cli.run.gpus import visible_gpus
from gvm_cli.run.local import SAME_COMMAND, LocalRun, RunFailedError
from gvm_cli.run.page_address import recall_address, remember_address
from gvm_cli.run.results import closing_rows, closing_table, resume_command
from gvm_cli.run.resuming import check_length, check_same_inputs, recorded_prompts
from gvm_cli.run.signals import end_on_signals
from gvm_cli.terminal import exit_on_problems, fail, invalid_job, new_console, warn
from gvm_operator.children.unknown_keys import refuse_unknown_keys
from gvm_runs.adjustments import asking_for, is_adjustable, limit_warnings
from gvm_runs.directory import RunDirectory
from gvm_runs.figures.summary import unchanged_message
from gvm_runs.inputs import pins_of_run
from gvm_runs.models import RunModels
from gvm_runs.pins import NEW_RUN
from gvm_runs.rewind import due_rewind
from gvm_runs.verdicts.early_stop import recorded_stop_message


def run(
    file: JobFile,
    run_dir: Annotated[Path | None, typer.Option(help="Directory for the run. Default: runs/NAME.")] = None,
    new: Annotated[bool, typer.Option("--new", help="Start a new run instead of resuming.")] = False,
    resume: Annotated[
        bool, typer.Option("--resume", help="Continue the run even if it succeeded, to a higher maxIterations.")
    ] = False,
    overrides: Overrides = None,
    static: Static = False,
    quiet: Annotated[bool, typer.Option("--quiet", "-q", help="Print only the final table.")] = False,
    as_json: Annotated[
        bool, typer.Option("--json", help="Print each iteration as a JSON line, and everything else to standard error.")
    ] = False,
) -> None:
    """Run a job on this machine.

    Starts vLLM servers, the allocator and the learner as processes, and prints the
    address of a live page. Then it prints one line per iteration: held-out
    score, reward, response length, the share of cut-off responses, and time.

    If the run was interrupted or failed, the same command resumes it from its last
    checkpoint. If it succeeded, or with --new, a new run starts next to it
    (runs/NAME-2, …). Ctrl-C saves the last finished iteration and stops the run, and
    so does closing the terminal, unless it was started with nohup. A second Ctrl-C
    stops it at once.

    Example: gvm run arithmetic.yaml

    Train a run that succeeded further, with its optimiser, estimates and curves:

    Example: gvm run arithmetic.yaml --resume --set algorithm.maxIterations=40
    """
    if new and resume:
        raise invalid_job("--resume", "cannot be combined with --new", "remove one of them")

    def choose(job: GVMTrainingJob) -> local_runs.Choice:
        base, is_named = run_dir or Path("runs") / job.metadata.name, run_dir is not None
        if not resume:
            return local_runs.choose(base, job=job, fresh=new, is_named=is_named)
        if (path := local_runs.find_run(base, job=job, is_named=is_named)) is None:
            fault = f"{base} has no run of job {job.metadata.name} with a checkpoint"
            raise invalid_job("--resume", fault, "name the run with --run-dir, or leave out --resume to start one")
        return local_runs.choose_to_continue(path, job=job)

    try:
        job, warnings = read_here(file, overrides, may_have_run=True)
        chosen = choose(job)
    except RetiredError:  # the file with which a run began still continues it
        converted = with_overrides(upgraded_manifest(recorded_manifest(file)), overrides or ())
        chosen = choose(validate_job(converted, is_recorded=True))
        if not (chosen.resumes and RunDirectory(chosen.path).find_checkpoints()):
            raise
        job, warnings = read_here(file, overrides, may_have_run=True, started=local_runs.job_to_resume(chosen.path))
    run_job(job, chosen, warnings, is_asked_to_resume=resume, is_new=new, static=static, quiet=quiet, as_json=as_json)


def run_job(
    job: GVMTrainingJob,
    chosen: local_runs.Choice,
    warnings: list[SpecProblem],
    *,
    is_asked_to_resume: bool,
    is_recorded_job: bool = False,
    is_new: bool = False,
    is_repeatable: bool = True,
    static: bool = False,
    quiet: bool = False,
    as_json: bool = False,
) -> None:
    """Check the job, and run it in the chosen directory. `warnings` are those about its file.

    `is_new` is `--new`. `is_repeatable` is False if the same command would go back again after an interruption.
    `is_recorded_job` says that the job comes from the run's record, as for `gvm resume`, and not from a file.
    """
    if not chosen.resumes:
        refuse_unknown_keys(job)
    else:
        written, job = job, local_runs.as_it_continues(job, chosen.path)
        if kept := kept_settings(written, job):  # the file's warnings are about what it would mean for a new run
            warnings = [_kept_warning(kept, chosen.path)]
        if any(conflicts(job.spec)):  # recorded values may not go with changed ones, which are the better reason
            local_runs.check_same_job(
                written,
                chosen.path,
                lambda change: change.affects is not Affects.LEARNING or is_adjustable(change.field),
                is_recorded_job=is_recorded_job,
            )
    files = RunDirectory(chosen.path)
    pins = pins_of_run(files) or NEW_RUN
    resumes = bool(files.find_checkpoints())
    # A checkpoint has the known rates, and their source may be gone.
    checked = with_value(job, "spec.allocation.knownRates", None) if resumes else job
    with exit_on_problems():
        prompts = recorded_prompts(job, files)
    resumed_run = files.path if prompts else None
    remarks = check_job(checked, runs_here=True, static=static, resumes=resumes, resumed_run=resumed_run, pins=pins)
    exit_unless_installed(job.spec, has_gpus=bool(visible_gpus()))
    if not chosen.resumes:
        mirror_guard.check_not_shared(job, beside=chosen.path)
    if is_new:
        mirror_guard.check_has_no_run(job)
    with local_runs.lock(chosen.path):
        if chosen.resumes:
            with exit_on_problems():
                check_request(job, files)
                job = check_same_inputs(
                    job, files, is_asked_to_resume=is_asked_to_resume, is_recorded_job=is_recorded_job
                )
            _check_checkpoints(job, chosen.path)
            before = files.read_job().spec
            job = asking_for(job, (change.field for change in differences(before, job.spec)))
            warnings += [*check_length(job, files), *limit_warnings(job.spec, before)]
        warn([*warnings, *remarks])
        again = SAME_COMMAND if is_repeatable and not is_new else plain_resume(files)
        console = new_console(stderr=as_json)
        display = Display(
            console=console, run_dir=chosen.path, spec=job.spec, quiet=quiet, as_json=as_json, printed_warnings=remarks
        )
        with recording_request(job, files):
            _execute(job, chosen, display=display, again=again)


def _check_checkpoints(job: GVMTrainingJob, run_dir: Path) -> None:
    """Refuse a run that cannot be resumed while its directory is still as it was."""
    from gvm_trainer.checkpoints import Checkpoints  # needs the learner's packages

    storage = job.spec.storage
    try:
        Checkpoints(run_dir, keep_last=storage.keep_last, keep_best=storage.keep_best).check()
    except ValueError as error:
        raise InvalidJobError([SpecProblem.of(error)]) from error


def _kept_warning(kept: list[Change], run_dir: Path) -> SpecProblem:
    values = ", ".join(f"{each.field.removeprefix('spec.')}: {as_in_job(each.before, quotes=False)}" for each in kept)
    return SpecProblem(
        "", f"{run_dir} keeps what it recorded for unset fields ({one_line(values)})", "for a new run, use --new"
    )


def _execute(job: GVMTrainingJob, chosen: local_runs.Choice, *, display: Display, again: str) -> None:
    console, run_dir, files = display.console, chosen.path, RunDirectory(chosen.path)
    former_address = recall_address(run_dir) if chosen.resumes else None
    local = LocalRun(job=job, run_dir=run_dir, on_poll=display.show, again=again, former_address=former_address)
    try:
        remember_address(run_dir, local.address)
    except OSError as error:
        warn([f"the live page will have another address after gvm resume, because it cannot be stored: {error}"])
    end_on_signals(local)
    if not display.quiet:
        verb, hint = ("resuming", "; use gvm run --new to start a new run") if chosen.resumes else ("starting", "")
        console.print(f"{verb} {job.metadata.name} in {run_dir}{chosen.why}; logs in {files.logs}{hint}")
        if rewind := due_rewind(job, files):
            console.print(f"it will go back to iteration {rewind.iteration}")
        elif chosen.resumes and files.find_checkpoints():
            console.print(f"it will {files.resumption()}")
        local.on_page = lambda: console.print(f"live page: {local.page_url}")
    try:
        with display:
            status = local.execute()
            display.show(status, None)
    except RunFailedError as error:
        fail(str(error))
    except KeyboardInterrupt:
        fail(local.interrupted_message(), 130)
    except SystemExit:  # from SIGTERM or SIGHUP
        with contextlib.suppress(OSError):  # the terminal may be gone
            typer.echo(f"gvm: {local.interrupted_message()}", err=True)
        raise
    lines = files.read_metrics().records
    rows = closing_rows(
        files,
        with_value(job, "spec.evaluation", files.read_job().spec.evaluation),  # with the sets that the data allowed
        lines,
        report=_write_report(run_dir),
        peak_memory_bytes=local.peak_memory_bytes,
        num_restarts=status.restarts,
    )
    console.print(closing_table(rows, console.width), soft_wrap=True)
    if unchanged := unchanged_message(lines):
        console.print(unchanged, style="yellow", soft_wrap=False)
    if stopped := recorded_stop_message(job.spec, lines):
        console.print(stopped, soft_wrap=False)
    if command := resume_command(files, job.spec, lines):  # the table would break it into several lines
        console.print(f"to continue at another learning rate:\n  {command}", soft_wrap=True)
    if lack := RunModels(files, job.spec).lack_of_good_model:
        fail(lack)


def _write_report(run_dir: Path) -> str:
    """Path of the report. If it is not written, the run still counts as successful."""
    try:
        return str(write_report(run_dir))
    except ValueError as error:
        typer.echo(f"gvm: {error}", err=True)
        return f"not written; fix the problem, then run gvm report {run_dir}"
    except KeyboardInterrupt:
        return f"interrupted; gvm report {run_dir} writes it"
