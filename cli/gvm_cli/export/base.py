"""Finds the model that a run started from, and checks that it is still that model."""

import contextlib
import json
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from gvm_api.job_models import JobModel
from gvm_api.spec import JobSpec, ModelSpec
from gvm_cli.export.migrations import records_commits
from gvm_cli.records.recorded_job import working_directory
from gvm_host.model_fingerprint import changed_files, settings_checksums, weights_fingerprint
from gvm_host.model_folder import base_of, is_adapter, is_hub_id, read_adapter_config
from gvm_host.model_source import locate
from gvm_host.user_code import declare_code, mounted_path
from gvm_runs.directory import RunDirectory
from gvm_runs.inputs import ModelOrigin, RunInputs, SourceJob
from gvm_runs.models import ChosenModel


@dataclass(frozen=True, kw_only=True, slots=True)
class Base:
    """The model that a run started from, without an adapter if it had one."""

    path: str
    revision: str | None
    is_on_hub: bool
    adapter: str | None = None
    """The folder of that adapter, if its settings are needed."""


def find_base(run: RunDirectory, spec: JobSpec, chosen: ChosenModel, *, base_model: str | None, extracts: bool) -> Base:
    """Find the base model. `base_model` replaces spec.model.path. With `extracts`, the adapter is only in state/."""
    path, revision, commits, adapter = base_model or spec.model.path, spec.model.revision, _hub_commits(chosen), None
    declare_code(spec)  # so that a path below code.path is never taken for a hub ID
    inputs = RunInputs.read(run.path)
    local = inputs.model.base if base_model is None and inputs and not inputs.model.is_on_hub else None
    config = read_adapter_config(str(chosen.model)) if base_model is None and is_adapter(str(chosen.model)) else None
    if base_model not in (None, spec.model.path):
        revision, commits = None, None
    with contextlib.chdir(Path.cwd() if base_model else working_directory(run, spec)):
        if config is not None:  # the model may have moved since this checkpoint was written
            path, revision = local or config["base_model_name_or_path"], config.get("revision")
        elif JobModel.copied_to(path) and is_adapter(copy := _in_run(run, path)):
            adapter, below_copy = copy, read_adapter_config(copy)
            path, revision = below_copy["base_model_name_or_path"], below_copy.get("revision")
        elif (below := base_of(mounted_path(path))) is not None:
            adapter, (path, revision) = str(Path(mounted_path(path)).absolute()), below
        elif extracts and is_hub_id(path) and len(commits or ()) > 1:  # an adapter and its model
            source = locate(spec.model, with_weights=False, commits=commits)
            adapter, path, revision = source.adapter, source.base, source.base_revision
        if not local and is_hub_id(path) and (commits is None or path in commits):
            return Base(path=path, revision=(commits or {}).get(path, revision), is_on_hub=True, adapter=adapter)
        folder = Path(mounted_path(_in_run(run, path))).absolute()
        return Base(path=str(folder), revision=None, is_on_hub=False, adapter=adapter)


def _in_run(run: RunDirectory, path: str) -> str:
    """The copy of another job's model lies in the run directory, wherever that is now."""
    return path if (model := JobModel.copied_to(path)) is None else str(run.path.absolute() / model.folder)


def source_job(run: RunDirectory, path: str) -> SourceJob | None:
    """The origin of a model of the run, if it was copied from another job."""
    return SourceJob.read(Path(_in_run(run, path))) if JobModel.copied_to(path) else None


def check_base(run: RunDirectory, chosen: ChosenModel, base: Base, *, merges: bool) -> list[str]:
    """Check that the run's adapter was trained on this model. Returns warnings.

    Raises:
        ValueError: the model is not there, or has other weights.
    """
    if not (base.is_on_hub or Path(base.path, "config.json").is_file()):
        raise ValueError(
            f"--base-model: is needed, because the run's model is not in {base.path}; give its directory or hub ID"
        )
    if base.is_on_hub and base.revision in (_hub_commits(chosen) or {}).values():
        return []
    unchecked = f"whether the adapter was trained on {base.path} cannot be checked"
    if (origin := ModelOrigin.read(chosen.model)) is None:
        return [f"{unchecked}, because the run has recorded no fingerprint of the model"]
    if base.is_on_hub and not merges:
        return [f"{unchecked} without downloading that model"]
    folder = Path(locate(ModelSpec(path=base.path, revision=base.revision)).weights)
    if weights_fingerprint(folder) != origin.base_weights:
        raise ValueError(
            f"--base-model: {base.path} has other weights than the model on which the adapter was trained; restore "
            "that model, or give a copy of it"
        )
    inputs = RunInputs.read(run.path)
    changed = inputs and changed_files(inputs.model.files, settings_checksums(folder))
    return (
        [f"{base.path} has the weights of the run's model, but these files have changed: {changed}"] if changed else []
    )


def _hub_commits(chosen: ChosenModel) -> Mapping[str, str] | None:
    """The commits of the models that the run took from the hub, by ID. None if the checkpoint does not say."""
    if chosen.checkpoint is None or not records_commits(chosen.checkpoint):
        return None
    file = chosen.checkpoint / "hub.json"
    return dict(json.loads(file.read_bytes())["commits"]) if file.exists() else {}
