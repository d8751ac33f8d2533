"""The job that a run recorded, in place of a job file, and the directory in which its relative paths begin."""

import contextlib
import os
from collections.abc import Iterator, Sequence
from pathlib import Path

from gvm_api.errors import SpecProblem
from gvm_api.job_file.overrides import override_warnings, with_larger_micro_batch
from gvm_api.load import InvalidJobError, validate_job, with_overrides
from gvm_api.spec import GVMTrainingJob, JobSpec
from gvm_cli.terminal import tell, warn
from gvm_runs.directory import RunDirectory
from gvm_runs.inputs import RunInputs


def with_changes(job: GVMTrainingJob, overrides: Sequence[str] | None) -> GVMTrainingJob:
    """A job that has run, with the changes of `--set`. Rules that its release did not have are not held against it.

    Raises:
        InvalidJobError: the changes make it invalid.
    """
    recorded = job.model_dump(mode="json", exclude_none=True, exclude={"status"})
    if job.spec.learner.resources.num_gpus == job.spec.learner.processes_per_node:  # also if their number changes
        del recorded["spec"]["learner"]["processesPerNode"]
    changed, raised = with_larger_micro_batch(with_overrides(recorded, overrides or ()), overrides or ())
    tolerated = _problems(recorded)
    if problems := [problem for problem in _problems(changed) if problem not in tolerated]:
        raise InvalidJobError(problems)
    warn([*override_warnings(overrides or ()), *raised])
    return validate_job(changed, is_recorded=True)


def _problems(manifest: dict[str, object]) -> Sequence[SpecProblem]:
    try:
        validate_job(manifest)
    except InvalidJobError as error:
        return error.errors
    return ()


def working_directory(run: RunDirectory, spec: JobSpec) -> Path:
    """The directory that has most of the job's files.

    In order of preference: the recorded one if it was moved or copied together with the run, the recorded one itself,
    the current one, and those above the run. The content of the files is checked by whoever reads them.
    """
    run_dir = Path(os.path.abspath(run.path))  # noqa: PTH100 (runs/ may be a link to another disk)
    candidates = [Path.cwd(), *run_dir.parents]
    if (inputs := RunInputs.read(run.path)) is not None:
        moved = [folder for folder in run_dir.parents if folder / inputs.run_directory == run_dir]
        candidates = [*moved, Path(inputs.working_directory), *candidates]
    parts = (
        *spec.models.values(),
        spec.code,
        spec.sft and spec.sft.dataset,
        *spec.dataset.sets,
        *spec.evaluation.datasets,
    )
    modules = [part.function.partition(":")[0] for part in spec.reward.resolved_parts if part.function]
    paths = [*(part.path for part in parts if part), *(f"{module.replace('.', '/')}.py" for module in modules)]
    usable = [folder for folder in candidates if os.access(folder, os.X_OK)]
    return max(usable, key=lambda folder: sum(os.access(folder / path, os.F_OK) for path in paths))


@contextlib.contextmanager
def in_working_directory(run: RunDirectory, spec: JobSpec) -> Iterator[RunDirectory]:
    """Change to the run's `working_directory` for the block, which gets the run as it is seen from there."""
    if not (folder := working_directory(run, spec)).samefile(Path.cwd()):
        tell(f"the job's relative paths begin in {folder}")
        run = RunDirectory(run.path.resolve())
    with contextlib.chdir(folder):
        yield run
