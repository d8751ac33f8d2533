"""`gvm eval`: measure models on held-out data, with a job's template, tools and reward."""

from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Annotated

import typer

from gvm_api.errors import SpecProblem
from gvm_api.load import InvalidJobError, stored_job
from gvm_api.spec import GVMTrainingJob
from gvm_api.trial import EVAL_LIMIT, EVAL_RUN, Evaluated
from gvm_cli.checking import check_job
from gvm_cli.eval import results as eval_results
from gvm_cli.eval.job import with_model, with_sets
from gvm_cli.eval.models import Model, default_in_cluster, default_model, model_here, model_in_cluster
from gvm_cli.job_argument import Overrides, read_here
from gvm_cli.packages import exit_unless_installed
from gvm_cli.records.local_runs import find_run
from gvm_cli.records.recorded_job import in_working_directory, with_changes
from gvm_cli.records.run import open_run
from gvm_cli.run.gpus import visible_gpus
from gvm_cli.terminal import exit_on_problems, invalid_job, new_console, tell, warn
from gvm_cli.trials.running import AsJson, InCluster, Namespace, Timeout, finding_of, run_trial, trial_job
from gvm_operator.children.site import RUN_DIR
from gvm_runs.directory import RunDirectory
from gvm_runs.inputs import pins_of_evaluation

type _Plan = tuple[dict[Model, GVMTrainingJob], Path | None]
"""The job of each model, and the run on whose held-out rows all of them are measured."""


@exit_on_problems()
def evaluate(
    file: Annotated[Path, typer.Argument(help="A run directory, a job file, or with --cluster the name of a job.")],
    models: Annotated[
        list[str] | None,
        typer.Option(
            "--model",
            help="Directory or hub ID of a model or an adapter; checkpoints/best and checkpoints/final are those of "
            "the run. Repeatable. Default: a run's best model, or else its latest; for a job file, its model.path.",
        ),
    ] = None,
    datasets: Annotated[
        list[str] | None,
        typer.Option(
            "--dataset",
            help="File, directory or hub ID with the columns of the job's first evaluation set, or the name of one of "
            "its sets. Repeatable. Default: all of them.",
        ),
    ] = None,
    split: Annotated[str | None, typer.Option(help="Split of a hub data set or a directory.")] = None,
    limit: Annotated[
        int | None, typer.Option(min=1, help="Use only the first rows of each set, after holdOut.")
    ] = None,
    samples: Annotated[int | None, typer.Option(min=1, help="Responses per prompt. Default: as in the job.")] = None,
    temperature: Annotated[float | None, typer.Option(min=0, help="0 is greedy. Default: as in the job.")] = None,
    keep: Annotated[bool, typer.Option("--keep", help="Keep the responses, for gvm samples.")] = False,
    overrides: Overrides = None,
    cluster: InCluster = False,
    namespace: Namespace = None,
    run_dir: Annotated[
        Path | None, typer.Option(help="The run of a job file. Default: its newest in runs/, as for gvm run --resume.")
    ] = None,
    timeout: Timeout = 6 * 3600,
    as_json: AsJson = False,
) -> None:
    """Evaluate models with a job's template, tools and reward.

    Starts the job's processes once for each model, and trains nothing. Prints each
    accuracy with its 95 % interval, and each model's difference from the first on
    the same prompts. In a cluster, paths are those that the job's pods see.

    A run directory needs no job file. Sets with holdOut have the rows that the run
    held out, and prompts that were in its training set are reported.

    Example: gvm eval runs/arithmetic --model checkpoints/best --model checkpoints/final
    """
    is_here, model_paths, sets = not cluster and namespace is None, models or [], datasets or []
    # With --cluster, an argument that is not a file names a job.
    is_run = file.is_dir() or not (is_here or file.exists() or file.suffix)
    if is_here and not (file.exists() or file.suffix):
        raise invalid_job(str(file), "is no run directory or job file", "for a job in a cluster, add --cluster")
    if is_run and run_dir is not None:
        raise invalid_job("--run-dir", f"has no effect, because {file} names the run", "remove it")
    with ExitStack() as stack:
        if not is_run:
            job, warnings = read_here(file, overrides)
            warn(warnings)
            model_paths = model_paths or [job.spec.model.path]
        elif is_here:
            job, start = with_changes(open_run(file).read_job(), overrides), Path.cwd()
            run_dir = stack.enter_context(in_working_directory(RunDirectory(file), job.spec)).path
            model_paths = [
                str(run_dir / path) if path.startswith("checkpoints/") else _rebase_path(start, path)
                for path in model_paths
            ]
            names = {data.name for data in job.spec.evaluation.datasets}
            sets = [dataset if dataset in names else _rebase_path(start, dataset) for dataset in sets]
        else:
            job, best = _job_in_cluster(file, namespace)
            job = with_changes(job, overrides)
            model_paths = model_paths or [best or default_in_cluster(str(file), namespace)]
            run_dir = Path(RUN_DIR, job.metadata.name)
        job = with_sets(job, sets, {"split": split, "limit": limit, "samples": samples, "temperature": temperature})
        if is_here:
            base = Path("runs", job.metadata.name)
            beside = run_dir or find_run(base, job=job, is_named=False) or base
            jobs, source_run = _plan_here(job, model_paths, beside, named_run=run_dir)
        else:
            jobs, source_run = _plan_in_cluster(job, model_paths, run_dir if is_run else None)
        variables = {name: str(value) for name, value in {EVAL_RUN: source_run, EVAL_LIMIT: limit}.items() if value}
        results: dict[str, Evaluated] = {}
        try:
            for model, model_job in jobs.items():
                copy = trial_job(model_job, "eval", timeout=timeout, variables=variables)
                outcome = run_trial(copy, beside=beside if is_here else None, namespace=namespace, timeout=timeout)
                result = finding_of(outcome, Evaluated, "an evaluation")
                results[model.name] = result.model_copy(update={"iteration": model.iteration or result.iteration})
                if keep:
                    tell(f"responses of {model.name}: gvm samples {outcome.run} --eval")
                else:
                    outcome.tidy()
        finally:  # one model's failure must not cost the results of those before it
            if results:
                _print(results, as_json=as_json)


def _rebase_path(start: Path, path: str) -> str:
    """A path that was typed in the directory `start`, as seen from the current one."""
    return str(start / path) if start != Path.cwd() and (start / path).exists() else path


def _job_in_cluster(name: Path, namespace: str | None) -> tuple[GVMTrainingJob, str | None]:
    """The job, and its best model if its status names one."""
    from gvm_cli.cluster_job import ClusterJob  # its client is slow to load
    from gvm_cli.status.view import read_status
    from gvm_operator.clients.cluster import ClusterError

    if len(name.parts) != 1:
        raise ValueError(f"{name}: is not the name of a job in a cluster; give one, or a job file")
    try:
        manifest = ClusterJob.named(str(name), namespace).read()
    except ClusterError as error:
        fault = f"{name}: is not a job file, and cannot be read from the cluster: {error}"
        fix = "for a deleted job with a retained claim, use gvm eval FILE --cluster --model checkpoints/final"
        raise ValueError(f"{fault}; {fix}" if error.reason == "NotFound" else fault) from error
    return stored_job(manifest, skips_unknown=False), read_status(manifest).progress.best_checkpoint


def _plan_here(job: GVMTrainingJob, model_paths: Sequence[str], run_dir: Path, *, named_run: Path | None) -> _Plan:
    models = [
        Model(name=path, path=path) if path == job.spec.model.path else model_here(path, run_dir=run_dir)
        for path in model_paths
    ] or [default_model(RunDirectory(run_dir))]
    jobs = {model: with_model(job, model.path) for model in models}
    # Any model but the job's own may be an export of its run.
    runs = [
        named_run,
        *(model.run_dir for model in models),
        run_dir if set(model_paths) != {job.spec.model.path} else None,
    ]
    source_run = next((path.absolute() for path in runs if path and RunDirectory(path).job.is_file()), None)
    warn(remark for model_job in jobs.values() for remark in _check(model_job, source_run))
    exit_unless_installed(job.spec, has_gpus=bool(visible_gpus()))
    is_guessed = named_run is None and source_run == run_dir.absolute()  # job files with one name share their runs
    if is_guessed and (paths := RunDirectory(run_dir).read_job().spec.dataset.paths) != job.spec.dataset.paths:
        warn([f"{run_dir} is the newest run of this name, but trained on {paths!r}; choose another with --run-dir"])
    return jobs, source_run


def _plan_in_cluster(job: GVMTrainingJob, model_paths: Sequence[str], named_run: Path | None) -> _Plan:
    models = [model_in_cluster(path, job_name=job.metadata.name) for path in model_paths]
    runs = [named_run, *(model.run_dir for model in models if model.path != job.spec.model.path)]
    source_run = next(filter(None, runs), None)
    jobs = {
        model: with_model(job, model.path, volume_of=run_dir.name if (run_dir := model.run_dir or source_run) else None)
        for model in models
    }
    return jobs, source_run


def _check(job: GVMTrainingJob, source_run: Path | None = None) -> list[SpecProblem]:
    """Run `check_job`, and drop its warnings about training."""
    try:
        remarks = check_job(job, runs_here=True, trains=False, pins=pins_of_evaluation(job.spec, source_run))
    except InvalidJobError as error:
        errors = [problem.at("--model") if problem.field == "spec.model.path" else problem for problem in error.errors]
        raise InvalidJobError(errors) from error
    sections = ("spec.evaluation", "spec.reward")
    return [remark for remark in remarks if remark.field.startswith(sections)]


def _print(by_model: dict[str, Evaluated], *, as_json: bool) -> None:
    warn(remark for evaluated in by_model.values() for remark in evaluated.remarks)
    results = eval_results.results_of(by_model)
    if as_json:
        typer.echo(eval_results.as_json(results))
    else:
        eval_results.print_results(new_console(), results)
