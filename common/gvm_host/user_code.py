"""Makes the folder of `spec.code` available to a process, on a single machine and in a pod alike."""

import os
from pathlib import Path
from typing import Any

from pydantic import BaseModel

from gvm_api import env
from gvm_api.errors import SpecError
from gvm_api.spec import GVMTrainingJob, JobSpec


def declare_code(spec: JobSpec) -> None:
    """Tell this process and its children which paths name the user's files, for `is_in_code` and `mounted_path`."""
    if spec.code is None:
        os.environ.pop(env.CODE_PATH, None)
    else:
        os.environ[env.CODE_PATH] = spec.code.path


def relative_to(path: str, folder: str) -> Path | None:
    """A path relative to a folder that contains it, judged by their text alone. None if it lies outside."""
    child, parent = Path(os.path.normpath(path)), Path(os.path.normpath(folder))
    if not folder or child.is_absolute() != parent.is_absolute() or not child.is_relative_to(parent):
        return None
    inside = child.relative_to(parent)
    return None if ".." in inside.parts else inside


def is_in_code(path: str) -> bool:
    """Whether a path lies below `code.path`. Every hub ID would lie below `.`, so there it also has to exist."""
    folder = os.environ.get(env.CODE_PATH, "")
    if relative_to(path, folder) is None:
        return False
    return os.path.normpath(folder) != "." or Path(mounted_path(path)).is_dir()


def mounted_path(path: str) -> str:
    """Where a pod finds a path or pattern below `code.path`. Unchanged if the mounted folder does not have it."""
    inside, mount = relative_to(path, os.environ.get(env.CODE_PATH, "")), os.environ.get(env.CODE_DIR)
    if inside is None or not mount:
        return path
    is_there = Path(mount, inside).exists() or any(Path(mount).glob(str(inside)))
    return str(Path(mount, inside)) if is_there else path


def code_folder(job: GVMTrainingJob) -> Path | None:
    """The folder with the user's files. None if the job has none.

    Raises:
        ValueError: it does not exist.
    """
    if job.spec.code is None:
        return None
    folder = Path(os.environ.get(env.CODE_DIR) or job.spec.code.path).expanduser().absolute()
    if not folder.is_dir():
        raise SpecError(
            "spec.code.path",
            f"{job.spec.code.path!r} is not a folder in {Path.cwd()}",
            "give the folder with your files, and for a cluster also code.configMap",
        )
    return folder


def with_code(job: GVMTrainingJob) -> GVMTrainingJob:
    """Let this process's workers import the user's modules. It cannot itself, except for a loss or an advantage.

    Returns:
        The job, whose data sets and logs in `code.path` have the paths at which a pod finds them. Models keep
        their paths, which checkpoints record, and `model_source.locate` finds their folders.

    Raises:
        ValueError: the folder does not exist.
    """
    spec, folder = job.spec, code_folder(job)
    declare_code(spec)
    if folder is None:
        return job
    os.environ[env.WORKER_PATH] = str(folder)
    if not os.environ.get(env.CODE_DIR):
        return job
    data = {name: _with_mounted_paths(getattr(spec, name)) for name in ("dataset", "sft", "evaluation", "allocation")}
    return job.model_copy(update={"spec": spec.model_copy(update=data)})


def _with_mounted_paths[T](part: T) -> T:
    """A part of the spec in which every `path` is a `mounted_path`."""
    if isinstance(part, tuple):
        return tuple(_with_mounted_paths(element) for element in part)  # type: ignore[return-value]  # the same tuple
    if not isinstance(part, BaseModel):
        return part
    changes: dict[str, Any] = {}
    for name, value in part:
        new = mounted_path(value) if name == "path" and value else _with_mounted_paths(value)
        if new != value:
            changes[name] = new
    return part.model_copy(update=changes)
