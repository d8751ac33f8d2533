"""`gvm export`: write a run's model into a folder of its own, and perhaps push it to the hub."""

from pathlib import Path
from typing import Annotated

import typer

from gvm_api import names
from gvm_api.errors import missing_package
from gvm_api.job_models import COPIES, RUN_DIR, JobModel
from gvm_api.outages.policy import OutageError
from gvm_api.spec import GVMTrainingJob, JobSpec
from gvm_api.spec.job import POLICY_PATH
from gvm_cli.export import card, hub, writing
from gvm_cli.export.base import Base, check_base, find_base
from gvm_cli.export.serve_command import prepare_for_episodes
from gvm_cli.export.serving import adapt_for_serving
from gvm_cli.export.snippet import frame_notes, snippet
from gvm_cli.export.writing import Format
from gvm_cli.records.location import NAMESPACE_HELP, Location, RunArgument, open_location
from gvm_cli.records.run import open_run
from gvm_cli.terminal import exit_on_problems, fail, printable, warn
from gvm_host.model_folder import is_adapter
from gvm_runs.directory import RunDirectory
from gvm_runs.history import History, without_skipped_sft
from gvm_runs.inputs import RunInputs, SourceJob
from gvm_runs.models import ChosenModel, NoSuchModelError, RunModels


@exit_on_problems()
def export(
    run_dir: RunArgument,
    directory: Annotated[
        Path, typer.Argument(help="A new or empty directory for the model, or pvc://CLAIM/FOLDER in the job's cluster.")
    ],
    checkpoint: Annotated[
        str | None,
        typer.Option(help="best, final, or an iteration. Default: the best good model, or without scores the last."),
    ] = None,
    form: Annotated[
        Format, typer.Option("--format", help="merged: a complete model. adapter: only the adapter of a LoRA run.")
    ] = "merged",
    base_model: Annotated[
        str | None, typer.Option(help="For LoRA: where the job's model.path is now, if it is elsewhere.")
    ] = None,
    push: Annotated[str | None, typer.Option(metavar="ORG/NAME", help="Also push it to this hub repository.")] = None,
    public: Annotated[bool, typer.Option("--public", help="Create that repository as public, not private.")] = False,
    endpoint: Annotated[str | None, typer.Option(help="URL of the hub. Default: HF_ENDPOINT, or Hugging Face.")] = None,
    namespace: Annotated[str | None, typer.Option("--namespace", "-n", help=NAMESPACE_HELP)] = None,
) -> None:
    """Write a run's best or final model, with a model card.

    The directory gets weights, tokenizer and README.md, for transformers and vLLM.
    A LoRA run can be exported in either format, whatever model.lora.export was.

    With pvc://CLAIM/FOLDER, a temporary pod writes the model of a job to that claim,
    so it does not pass through this machine. A missing claim is created.

    Example: gvm export runs/arithmetic my-model

    Example: gvm export runs/reviews my-adapter --format adapter --push me/reviews

    Example: gvm export arithmetic pvc://models/arithmetic -n research
    """
    if str(directory).startswith("pvc:"):
        if push or public or endpoint:
            raise ValueError("--push: only works with a directory on this machine; remove it, and its options")
        options = {"--checkpoint": checkpoint, "--format": form, "--base-model": base_model}
        _export_to_claim(run_dir, str(directory), [f"{key}={text}" for key, text in options.items() if text], namespace)
        return
    if directory.exists() and (not directory.is_dir() or any(directory.iterdir())):
        raise ValueError(f"{directory}: exists and is not an empty directory; remove it, or choose another")
    if push is None and (public or endpoint):
        raise ValueError(f"--{'public' if public else 'endpoint'}: has no effect without --push; add --push ORG/NAME")
    try:
        if push is not None:
            hub.check_push(push)
        with open_location(run_dir, namespace) as location:
            description = _write(location, directory, checkpoint, form, base_model=base_model, repository=push)
        if push is not None:
            url = hub.push(directory, push, endpoint=endpoint, is_public=public, message=f"Upload {description}")
            typer.echo(f"pushed to {url}")
    except (ModuleNotFoundError, OutageError, hub.PushError) as error:
        fail(str(missing_package(error.name or "") if isinstance(error, ModuleNotFoundError) else error))


def _export_to_claim(job: Path, target: str, options: list[str], namespace: str | None) -> None:
    from gvm_cli.export.in_cluster import ClaimFolder, export_to_claim  # slow to load
    from gvm_cli.records.cluster_session import exit_on_transfer_errors
    from gvm_cli.records.job_files import NoSuchJobError

    folder = ClaimFolder.parse(target)
    if len(job.parts) != 1 or (namespace is None and RunDirectory(job).job.exists()):
        raise ValueError(f"{job}: is not a job in a cluster, so it cannot be exported to a claim; give a directory")
    names.check_job_name(str(job))
    with exit_on_transfer_errors():
        try:
            code = export_to_claim(str(job), namespace, folder, options)
        except NoSuchJobError as error:
            raise ValueError(str(error)) from error
    if code:
        raise typer.Exit(2 if code == 2 else 1)


def _write(
    location: Location,
    directory: Path,
    asked: str | None,
    form: Format,
    *,
    base_model: str | None,
    repository: str | None,
) -> str:
    """Export the model, print a summary, and return a description of what was exported."""
    run = open_run(location.directory)
    job = run.read_job()
    if form == "adapter" and job.spec.model.lora is None:
        raise ValueError(f"--format adapter: {location.name} trained all weights, not model.lora; use --format merged")
    if location.files is not None:
        location.files.download_outline(run)
    models = RunModels(run, job.spec)
    try:
        chosen = models.choose("latest" if asked == "final" else asked)
    except NoSuchModelError as error:
        raise ValueError(f"{f'--checkpoint {asked}' if asked else location.name}: {error}") from error
    lines = models.saved_lines
    location.fetch_history()
    history = History.read(run, job, until=chosen.iteration)
    job = without_skipped_sft(_as_trained(job, history), run, lines)
    extracts = _fetch(
        location, run, chosen, form, first=min((line.iteration for line in lines if line.eval), default=0)
    )
    needs_base = extracts or is_adapter(str(chosen.model))
    _fetch_source_models(location, job.spec, needs_base=needs_base)
    writing.check_intact(chosen, ("model", "state") if extracts else ("model",))
    base = find_base(run, job.spec, chosen, base_model=base_model, extracts=extracts)
    if needs_base:
        warn(check_base(run, chosen, base, merges=form == "merged"))
    inputs = RunInputs.read(run.path)
    with writing.new_folder(directory) as folder:
        writing.write_model(chosen, folder, job.spec, base, form=form)
        notes = [*adapt_for_serving(folder, job.spec), *frame_notes(job.spec, inputs.frame if inputs else None)]
        if form == "adapter" and (copy := _copy_on_volume(location, base)):
            writing.name_base(folder, f"{RUN_DIR}/{job.metadata.name}/{copy}")
            notes.append(missing_base := _missing_base_note(job.metadata.name, copy))
            warn([missing_base])
        name = repository or directory.resolve().name
        serving = prepare_for_episodes(folder, job.spec, base, name=name)
        program = snippet(folder, job.spec, name=name, inputs=inputs)
        text = card.model_card(
            run,
            job.spec,
            lines,
            chosen,
            base,
            name=name,
            form=form,
            notes=notes,
            program=program,
            serving=serving,
            switches=history.switches,
        )
        (folder / "README.md").write_text(text, encoding="utf-8")
    warn(card.health_warnings(job.spec, lines, chosen))
    if asked is None and models.good.excludes_later_models:
        fault = "model of {} has collapsed" if models.good.collapse else "training reward of {} has fallen"
        warn([f"the {fault.format(location.name)}, so this checkpoint is from before that"])
    elif asked is None and chosen.iteration == 0 < models.iterations[-1]:
        warn([f"no iteration of {location.name} has left a good model, so this is the result of SFT"])
    if chosen.role == "latest":
        warn([f"{location.name} has not finished, so this is its latest checkpoint"])
    if form == "adapter" and repository and not base.is_on_hub:
        warn([f"the adapter names its model as {base.path}, which others cannot load; give a hub ID with --base-model"])
    kind = "adapter" if form == "adapter" else "model"
    description = f"the {f'{chosen.role} {kind}'.strip()} of {job.metadata.name}, from iteration {chosen.iteration}"
    summary = [f"wrote {description}, to {directory}", *card.evaluation(run, job.spec, lines, chosen), *notes]
    typer.echo(printable("\n  ".join(summary)))
    return description


def _copy_on_volume(location: Location, base: Base) -> Path | None:
    """The base model's folder in the run directory, if it is a copy that is only on the job's volume in a cluster."""
    run_dir, folder = location.directory.absolute(), Path(base.path)
    is_in_cluster = location.files is not None or JobModel.copied_to(base.path) is not None
    return folder.relative_to(run_dir) if is_in_cluster and folder.is_relative_to(run_dir / COPIES) else None


def _missing_base_note(name: str, copy: Path) -> str:
    return (
        "The adapter does not include its base model, which is on the job's volume and may be deleted with the job. "
        f"Export with --format merged, or get that model with gvm download {name} DIR --path {copy} and write its "
        "new path into adapter_config.json."
    )


def _as_trained(latest: GVMTrainingJob, history: History) -> GVMTrainingJob:
    """The job that trained a model, with the current place of its base model, and evaluation sets added since."""
    spec = history.job.spec
    sets = {data.name: data for job in (latest, history.job) for data in job.spec.evaluation.datasets}
    parts = {
        "model": spec.model.model_copy(update={"path": latest.spec.model.path}),
        "code": latest.spec.code,
        "sft": history.jobs[0].spec.sft,
        "evaluation": latest.spec.evaluation.model_copy(update={"datasets": tuple(sets.values())}),
    }
    return latest.model_copy(update={"spec": spec.model_copy(update=parts)})


def _fetch(location: Location, run: RunDirectory, chosen: ChosenModel, form: Format, *, first: int) -> bool:
    """Get the files that the export needs. Returns whether the adapter has to be taken from the optimiser's state."""
    checkpoint_files = [
        chosen.checkpoint / name for name in ("loop.json", "hub.json", "SHA256SUMS") if chosen.checkpoint
    ]
    location.fetch([chosen.model, *checkpoint_files, *map(run.evaluation_results, (first, chosen.iteration))])
    if not chosen.model.is_dir():
        raise ValueError(f"{chosen.model}: is missing; restore it, or choose another --checkpoint")
    extracts = form == "adapter" and not is_adapter(str(chosen.model))
    if extracts and chosen.checkpoint:
        location.fetch([chosen.checkpoint / "state"])
    return extracts


def _fetch_source_models(location: Location, spec: JobSpec, *, needs_base: bool) -> None:
    """Get the records of the models that were copied from other jobs, and the start itself if an adapter needs it."""
    for field, model in spec.models.items():
        if (source := JobModel.copied_to(model.path)) is not None:
            whole = [source.folder, source.base.folder] if needs_base and field == POLICY_PATH else []
            location.fetch([location.directory / path for path in whole or [source.folder / SourceJob.FILE]])
