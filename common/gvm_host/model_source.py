"""Finds the local folders behind `model.path`, which is a directory or a hub ID, of a model or of an adapter."""

import json
import os
import re
from collections.abc import Mapping
from dataclasses import asdict, dataclass

from gvm_api.errors import SpecError
from gvm_api.outages import Outage
from gvm_api.spec import ModelSpec
from gvm_host import hub
from gvm_host.model_folder import base_of, check_folder, has_tokenizer, is_hub_id
from gvm_host.user_code import mounted_path

_COMMIT = r"[0-9a-f]{40}"
_LOCATED = "GVM_LOCATED_MODEL"
"""Environment variable by which the processes of a node learn what their launcher has downloaded."""


@dataclass(frozen=True, kw_only=True, slots=True)
class ModelSource:
    """Where the files of a job's model are on this machine."""

    path: str
    """The job's `model.path`."""
    revision: str | None
    base: str
    """Directory or hub ID of the model itself: `path`, or what the adapter there names."""
    base_revision: str | None
    weights: str
    """Folder with the model's configuration and weights."""
    tokenizer: str
    adapter: str | None
    """Folder with the adapter to start from."""
    commits: Mapping[str, str]
    """The commit that was used, by hub ID."""


def locate(
    model: ModelSpec,
    *,
    with_weights: bool = True,
    commits: Mapping[str, str] | None = None,
    outage: Outage | None = None,
) -> ModelSource:
    """Find the model's files, and download those that are on the hub.

    Args:
        with_weights: false downloads only configuration and tokenizer.
        commits: recorded commits to use in place of branches and tags, by hub ID.
        outage: see `hub.download`.

    Raises:
        ValueError: there is no such model, or a recorded commit is not the pinned one.
        OutageError: the hub does not deliver it.
    """
    if (located := _inherited_source(model)) is not None:
        return located
    used: dict[str, str] = {}

    def folder_of(path: str, revision: str | None) -> str:
        check_folder(path)
        if not is_hub_id(path):
            return mounted_path(path)
        folder = hub.download(path, _revision(path, revision, commits or {}), with_weights=with_weights, outage=outage)
        used[path] = folder.name
        return str(folder)

    model_dir = folder_of(model.path, model.revision)
    base = base_of(model_dir)
    weights = model_dir if base is None else folder_of(*base)
    name, revision = base or (model.path, model.revision)
    return ModelSource(
        path=model.path,
        revision=model.revision,
        base=name,
        base_revision=revision,
        weights=weights,
        tokenizer=model_dir if has_tokenizer(model_dir) else weights,
        adapter=None if base is None else model_dir,
        commits=used,
    )


def _revision(path: str, revision: str | None, commits: Mapping[str, str]) -> str | None:
    """The revision to download: the recorded commit, unless it contradicts a pinned one.

    Whoever can write to the volume or the mirror must not choose the code that a pinned model brings along.
    """
    recorded, named = str(commits.get(path, "")), (revision or "").lower()
    if not re.fullmatch(_COMMIT, recorded):
        return revision
    if re.fullmatch(_COMMIT, named) and recorded != named:
        raise SpecError(
            "spec.model.revision",
            f"{path} is pinned to {revision}, but the run's checkpoint records the commit {recorded}",
            "start a new run, or review that commit and pin it instead",
        )
    is_abbreviated = re.fullmatch(r"[0-9a-f]{5,39}", named)  # or a tag that looks like it, so the hub decides
    return revision if is_abbreviated and not recorded.startswith(named) else recorded


def base_name(model: ModelSpec) -> tuple[str, str | None]:
    """Directory or hub ID, and revision, of the model without its starting adapter. Does not ask the hub."""
    if (located := _inherited_source(model)) is not None:
        return located.base, located.base_revision
    return base_of(mounted_path(model.path)) or (model.path, model.revision)


def _inherited_source(model: ModelSpec) -> ModelSource | None:
    located = [ModelSource(**fields) for fields in json.loads(os.environ.get(_LOCATED, "[]"))]
    return next((source for source in located if (source.path, source.revision) == (model.path, model.revision)), None)


def hand_on(*sources: ModelSource) -> None:
    """Make `locate` return these in child processes, without asking the hub."""
    os.environ[_LOCATED] = json.dumps(list(map(asdict, sources)))
