"""Copies the models that a job names as job://NAME into its run directory, in a pod that runs before the job's own.

A copy appears whole or not at all, and is never replaced once the run has a checkpoint. An adapter stays an adapter,
and gets a copy of its model unless that is on the hub.
"""

import json
import shutil
from pathlib import Path

from gvm_api import env
from gvm_api.base import Contract
from gvm_api.errors import SpecError
from gvm_api.job_models import RUN_DIR, JobModel
from gvm_host.model_fingerprint import weights_fingerprint
from gvm_host.model_folder import ADAPTER_CONFIG, is_adapter, is_hub_id
from gvm_host.user_code import relative_to
from gvm_runs.directory import RunDirectory, flush
from gvm_runs.disk.checksums import changed_file
from gvm_runs.disk.storage import StorageError
from gvm_runs.inputs import ModelOrigin, RunInputs, SourceJob
from gvm_runs.models import ChosenModel, RunModels
from gvm_trainer.process.termination import as_invalid_input, termination_message


class Request(Contract):
    """One model to copy, as the operator describes it."""

    field: str
    uri: str
    volume: Path | None = None
    """Where the volume with the other job's run directory is mounted. None if that job cannot be read now."""
    base_folder: str = ""
    """A folder of the other job's pods that contains the model of its adapter."""
    base_volume: Path | None = None
    """Where that folder is mounted here."""

    @property
    def model(self) -> JobModel:
        """What `uri` names."""
        model = JobModel.named_by(self.uri)
        assert model is not None, "the operator has validated the job"
        return model


def main() -> None:
    """Copy what is missing. The final message says which models the run has, and is only left if it has all."""
    requests = [Request.model_validate(request) for request in json.loads(env.require(env.MODELS_TO_COPY))]
    distinct: dict[JobModel, Request] = {}
    for request in requests:  # the teacher may be the model itself
        distinct.setdefault(request.model, request)
    run_dir = Path(env.require(env.RUN_DIR))
    with termination_message(), as_invalid_input():
        sources = [copy_once(request, run_dir) for request in distinct.values()]
    if None in sources:
        print("the run directory has no earlier copy")
        return
    models = dict.fromkeys(f"{s.model} of {s.job}, from iteration {s.iteration}" for s in sources if s is not None)
    print(message := "; ".join(models))
    Path(env.require(env.TERMINATION_LOG)).write_text(env.SUCCEEDED + message)


def copy_once(request: Request, run_dir: Path) -> SourceJob | None:
    """The origin of the run's copy, which is made now unless the run has trained on one. None if it has no copy.

    A job that was deleted before its first checkpoint may have left a copy of weights that have changed since.

    Raises:
        SpecError: that job has no such model, or it is damaged.
        StorageError: the run directory cannot be written.
    """
    target = run_dir / request.model.folder
    if request.volume is None or (target.is_dir() and RunDirectory(run_dir).find_checkpoints()):
        return SourceJob.read(target)
    try:
        return _copy(request, RunDirectory(request.volume / request.model.job), run_dir)
    except ValueError as error:
        raise SpecError.wrapping(error, field=request.field, context=f"{request.uri}: ") from error


def _copy(request: Request, source: RunDirectory, run_dir: Path) -> SourceJob:
    model = request.model
    if (models := RunModels.read(source)) is None:
        raise ValueError("the volume of that job has no run")
    chosen, inputs = models.choose(model.checkpoint), RunInputs.read(source.path)
    staged = _stage(chosen.model, run_dir / model.folder)
    if chosen.checkpoint is not None and (name := changed_file(chosen.checkpoint, "model", copy=staged)):
        raise ValueError(f"{name} of iteration {chosen.iteration} is missing or has changed; name another checkpoint")
    if is_adapter(str(staged)):
        config = json.loads((staged / ADAPTER_CONFIG).read_bytes())
        config |= _keep_base(request, chosen, inputs, config, run_dir)
        (staged / ADAPTER_CONFIG).write_text(json.dumps(config, indent=2) + "\n")
    hub_model = _hub_model(request, inputs)
    origin = SourceJob(job=model.job, iteration=chosen.iteration, role=chosen.role, hub_model=hub_model)
    origin.write(staged)
    _commit(staged, run_dir / model.folder)
    return origin


def _keep_base(
    request: Request, chosen: ChosenModel, inputs: RunInputs | None, config: dict[str, str], run_dir: Path
) -> dict[str, str | None]:
    """Pin or copy the model of an adapter, and return the changes to the adapter's configuration."""
    base = inputs.model.base if inputs else config["base_model_name_or_path"]
    folder = _mounted(request, base)
    if inputs.model.is_on_hub if inputs else is_hub_id(base) and not folder.is_dir():
        record = chosen.checkpoint / "hub.json" if chosen.checkpoint else None
        commits = json.loads(record.read_bytes())["commits"] if record and record.is_file() else {}
        return {"base_model_name_or_path": base, "revision": commits.get(base, config.get("revision"))}
    if not (folder / "config.json").is_file():
        raise ValueError(f"is an adapter for {base!r}, which this job cannot read; mount it there in the learner")
    target = run_dir / request.model.base.folder
    staged, origin = _stage(folder, target), ModelOrigin.read(chosen.model)
    if origin is not None and origin.base_weights != weights_fingerprint(staged):
        raise ValueError(f"is an adapter that was trained on other weights than {base!r} has now; restore that model")
    _commit(staged, target)
    return {"base_model_name_or_path": str(target), "revision": None}


def _mounted(request: Request, path: str) -> Path:
    """Where this pod finds a path of the other job's pods."""
    for folder, mount in ((request.base_folder, request.base_volume), (RUN_DIR, request.volume)):
        if mount is not None and (inside := relative_to(path, folder)) is not None and (mount / inside).is_dir():
            return mount / inside
    return Path(path)


def _hub_model(request: Request, inputs: RunInputs | None) -> str | None:
    if inputs is None:
        return None
    start = inputs.initial_model
    if JobModel.copied_to(start.path) and (earlier := SourceJob.read(_mounted(request, start.path))) is not None:
        return earlier.hub_model
    return start.base if start.is_on_hub else None


def _stage(folder: Path, target: Path) -> Path:
    """Copy a model's files to a folder beside `target`. Subfolders, such as .git or original/, are no part of it."""
    staged = target.with_name(f".writing-{target.name}")
    files = [file for file in folder.iterdir() if file.is_file()]
    files += folder.glob("additional_chat_templates/*.jinja")
    try:
        if staged.exists():  # an earlier attempt was interrupted
            shutil.rmtree(staged)
        for file in files:
            copy = staged / file.relative_to(folder)
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(file, copy)
    except OSError as error:
        if error.filename is not None and Path(error.filename).is_relative_to(folder) and error.filename2 is None:
            raise
        message = f"{target} cannot be written ({error.strerror}); check the volume's size and owner"
        raise StorageError(error.errno, message) from error
    return staged


def _commit(staged: Path, target: Path) -> None:
    """The files must be on the disk first, because the other job may be deleted as soon as the copy exists."""
    for path in (*staged.rglob("*"), staged):
        flush(path)
    if target.exists():  # the model of an adapter whose own copy was interrupted
        shutil.rmtree(target)
    staged.rename(target)
    flush(target.parent)


if __name__ == "__main__":
    main()
