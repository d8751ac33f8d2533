"""Which models `gvm eval` measures, and the run that each belongs to."""

import re
from dataclasses import dataclass
from pathlib import Path

from gvm_api.spec import ModelSpec
from gvm_cli.terminal import invalid_job, warn
from gvm_host.model_fingerprint import describe_model
from gvm_host.model_folder import is_adapter, is_hub_id, read_adapter_config
from gvm_operator.children.site import RUN_DIR
from gvm_runs.directory import RunDirectory
from gvm_runs.inputs import ModelOrigin, RunInputs
from gvm_runs.models import RunModels, run_of_model


@dataclass(frozen=True, kw_only=True, slots=True)
class Model:
    """A model to evaluate."""

    name: str
    """Its name in the results."""
    path: str
    """What the job loads. On this machine never checkpoints/best, which a run may move meanwhile."""
    run_dir: Path | None = None
    iteration: int | None = None


def default_model(run: RunDirectory) -> Model:
    """The model that `gvm export` would write."""
    try:
        chosen = RunModels(run, run.read_job().spec).choose()
    except ValueError as error:
        raise invalid_job(str(run.path), str(error), "name a model with --model") from error
    path = run.best_model if chosen.role == "best" else run.final_model if chosen.role == "final" else chosen.model
    return model_here(str(path), run_dir=run.path)


def default_in_cluster(name: str, namespace: str | None) -> str:
    """The default model of a job in a cluster, as a path in its run directory."""
    from gvm_cli.records.cluster_session import exit_on_transfer_errors
    from gvm_cli.records.job_files import JobFiles  # slow to load

    with exit_on_transfer_errors(), JobFiles(name, namespace) as files, files.models() as models:
        if models is None or not models.iterations:
            raise ValueError(f"{name}: has no checkpoint ({files.state}); name a model with --model")
        return models.choose().model.relative_to(models.run.path).as_posix()


def model_here(model_path: str, *, run_dir: Path) -> Model:
    """Resolve a local model. Paths such as checkpoints/best are relative to `run_dir`, unless they exist as typed.

    Raises:
        InvalidJobError: the run has no such model, or it is an adapter whose base model is gone or has changed.
    """
    if (named := RunDirectory(Path(model_path))).checkpoints.is_dir() and not Path(model_path, "config.json").exists():
        raise invalid_job("--model", f"{model_path} is a run", f"give {named.best_model} or {named.final_model}")
    is_in_run = model_path.startswith("checkpoints/") and not Path(model_path).exists()
    name = _model_folder(str(run_dir / model_path) if is_in_run else model_path)
    model = Model(name=name, path=name)
    try:
        if (place := run_of_model(Path(name))) is not None:
            run, asked = place
            chosen = RunModels(run, run.read_job().spec).choose(asked)
            model = Model(name=name, path=str(chosen.model), run_dir=run.path.absolute(), iteration=chosen.iteration)
        if is_adapter(model.path):
            _check_base(model)
    except ValueError as error:
        raise invalid_job(f"--model {name}", str(error)) from error
    return model


def _check_base(adapter: Model) -> None:
    """Check an adapter's base model. The learner does so too, but only after the servers have started."""
    base = read_adapter_config(adapter.path)["base_model_name_or_path"]
    inputs = RunInputs.read(adapter.run_dir) if adapter.run_dir else None
    if Path(base).is_dir():
        describe_model(ModelSpec(path=adapter.path))
        if adapter.run_dir and ModelOrigin.read(Path(adapter.path)) is None:
            warn([f"{adapter.name} has no fingerprint of its model, so whether {base} has changed cannot be checked"])
    elif adapter.run_dir and not (inputs.model.is_on_hub if inputs else is_hub_id(base)):
        raise ValueError(
            f"is an adapter for {base!r}, which does not exist; restore that model, or evaluate what "
            "gvm export --base-model writes"
        )


def model_in_cluster(model_path: str, *, job_name: str) -> Model:
    """Resolve a model in a cluster. Paths such as checkpoints/best are the job's; the learner finds their iteration."""
    path = Path(RUN_DIR, job_name, model_path) if model_path.startswith("checkpoints/") else Path(model_path)
    run_dir = next((folder for folder in path.parents if folder.parent == Path(RUN_DIR)), None)
    name = _model_folder(str(path) if run_dir else model_path)
    return Model(name=name, path=name, run_dir=run_dir)


def _model_folder(path: str) -> str:
    return str(Path(path, "model")) if re.fullmatch(r"iteration-[0-9]{6}", Path(path).name) else path
