"""Turns `gvm resume --iteration` into a request for the learner, checks it, and keeps it until the learner takes it."""

import secrets
import shlex
import shutil
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from datetime import UTC, datetime

import typer

from gvm_api.errors import SpecError, SpecProblem
from gvm_api.load import InvalidJobError, load_job
from gvm_api.spec import GVMTrainingJob, JobSpec
from gvm_cli.records.local_runs import write_job
from gvm_cli.terminal import warn
from gvm_runs.directory import RunDirectory
from gvm_runs.disk.storage import format_size
from gvm_runs.rewind import Rewind, due_rewind, is_untaken
from gvm_trainer.checkpoints.migrations.checksums import damage


def new_rewind(iteration: int, *, deletes_checkpoints: bool) -> Rewind:
    """A request with an ID of its own."""
    name = f"{datetime.now(UTC):%Y%m%d-%H%M%S}-{secrets.token_hex(2)}"
    return Rewind(id=name, iteration=iteration, deletes_checkpoints=deletes_checkpoints)


def deleting_later(job: GVMTrainingJob) -> Rewind:
    """The job's earlier request, which now also deletes. Raises SpecError if it has had none."""
    if (rewind := Rewind.of(job)) is None:
        raise SpecError("--delete-abandoned", "the job has not gone back", "add --iteration, or leave it out")
    return rewind.model_copy(update={"deletes_checkpoints": True})


def after_asking(rewind: Rewind, spec: JobSpec, sizes: Mapping[str, int], free_bytes: int) -> Rewind:
    """Say where the later iterations go, and if the volume may fill up. At a terminal, offer to delete checkpoints.

    `sizes` has the bytes of each file in checkpoints/ and abandoned/, by its path in the run directory.
    """
    typer.echo(f"the iterations after {rewind.iteration} will be moved to abandoned/{rewind.id} in the run", err=True)
    warn(space_warnings(rewind, spec, sizes, free_bytes))
    if rewind.deletes_checkpoints or not (sys.stdin.isatty() and sys.stderr.isatty()):
        return rewind
    question = "Delete all checkpoints in abandoned/ to free their space, and keep only the records?"
    return rewind.model_copy(update={"deletes_checkpoints": typer.confirm(question, default=False, err=True)})


def space_warnings(rewind: Rewind, spec: JobSpec, sizes: Mapping[str, int], free_bytes: int) -> list[SpecProblem]:
    """A warning if the checkpoints that the run will keep may not fit, which would only show hours later."""

    def bytes_in(folder: str) -> int:
        return sum(size for path, size in sizes.items() if path.startswith(folder))

    folders = {path.split("/")[1] for path in sizes if path.startswith("checkpoints/iteration-")}
    checkpoints = {name: bytes_in(f"checkpoints/{name}/") for name in folders if name[-6:].isdecimal()}
    kept = [size for name, size in checkpoints.items() if int(name[-6:]) <= rewind.iteration]
    num_more = min(spec.max_checkpoints - len(kept), spec.algorithm.max_iterations - rewind.iteration)
    needed = max(num_more, 1) * max(checkpoints.values(), default=0)
    abandoned = sum(checkpoints.values()) - sum(kept) + bytes_in("checkpoints/final/")
    abandoned += sum(size for path, size in sizes.items() if path.startswith("abandoned/") and "/checkpoints/" in path)
    available = free_bytes + (abandoned if rewind.deletes_checkpoints else 0)
    if needed <= available:
        return []
    fix = "free some space or enlarge the volume"
    if abandoned and not rewind.deletes_checkpoints:
        fix += f"; gvm resume with --delete-abandoned frees {format_size(abandoned)}, and later needs no --iteration"
    reason = f"the run needs up to {format_size(needed)} more for checkpoints, but {format_size(available)} are free"
    return [SpecProblem("spec.storage", reason, fix)]


def space_here(run: RunDirectory) -> tuple[dict[str, int], int]:
    """The sizes and the free bytes for `after_asking`."""
    files = (file for folder in (run.checkpoints, run.abandoned) for file in folder.rglob("*") if file.is_file())
    sizes = {file.relative_to(run.path).as_posix(): file.stat().st_size for file in files}
    return sizes, shutil.disk_usage(run.path).free


def pending_job(run: RunDirectory) -> GVMTrainingJob | None:
    """The job of a `gvm resume --iteration` that was interrupted before the learner had taken its request."""
    if not run.pending_job.exists():
        return None
    job = load_job(run.pending_job, is_recorded=True)
    return job if is_untaken(job, run.read_job()) else None


def check_request(job: GVMTrainingJob, run: RunDirectory) -> None:
    """Refuse a damaged checkpoint to go back to, and a job that would train on although the run is to go back."""
    if (rewind := due_rewind(job, run)) is not None:
        if (checkpoint := run.checkpoint(rewind.iteration)).exists() and (fault := damage(checkpoint)):
            raise rewind.unusable(fault)
    elif pending_job(run) is not None and not is_untaken(job, run.read_job()):
        raise SpecError(str(run.path), "was interrupted while going back", f"continue with {plain_resume(run)}")


@contextmanager
def recording_request(job: GVMTrainingJob, run: RunDirectory) -> Iterator[None]:
    """Keep the job's request until the learner, which runs in the block, has taken it or refused it."""
    earlier = pending_job(run)
    is_new = Rewind.of(job) is not None and run.job.exists() and is_untaken(job, run.read_job())
    _set_pending(run, job if is_new else None)
    try:
        yield
    except InvalidJobError:
        if pending_job(run) is not None:
            _set_pending(run, earlier)
        raise
    finally:
        if run.pending_job.exists() and pending_job(run) is None:
            run.pending_job.unlink()


def _set_pending(run: RunDirectory, job: GVMTrainingJob | None) -> None:
    if job is None:
        run.pending_job.unlink(missing_ok=True)
    else:
        write_job(run.path, job, to=run.pending_job)


def plain_resume(run: RunDirectory) -> str:
    """The command that continues the run from wherever it is."""
    path = str(run.path)
    return f"gvm resume {shlex.quote(path if '/' in path else f'./{path}')}"  # a bare name may be a job in a cluster
