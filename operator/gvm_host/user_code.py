"""Makes the folder of `spec.code` available to a process, on a single machine and in a pod alike."""

import os
from pathlib import Path
from typing import Any, TypeVar

from pydantic import BaseModel

from gvm_api import env
from gvm_api.spec import GVMTrainingJob

T = TypeVar("T")


def code_folder(job: GVMTrainingJob) -> Path | None:
    """The folder with the user's files. None if the job has none.

    Raises:
        ValueError: it does not exist.
    """
    if job.spec.code is None:
        return None
    folder = Path(os.environ.get(env.CODE_DIR) or job.spec.code.path).expanduser().absolute()
    if not folder.is_dir():
        raise ValueError(
            f"spec.code.path: {job.spec.code.path!r} is not a folder in {Path.cwd()}; give the folder with your files, "
            "and for a cluster also code.configMap"
        )
    return folder


def with_code(job: GVMTrainingJob) -> GVMTrainingJob:
    """Let this process's workers import the user's modules. It cannot itself, except for a loss or an advantage.

    Returns:
        The job, whose data sets and logs in `code.path` have the paths at which a pod finds them.

    Raises:
        ValueError: the folder does not exist.
    """
    spec, folder = job.spec, code_folder(job)
    if spec.code is None or folder is None:
        return job
    os.environ[env.WORKER_PATH] = str(folder)
    if not os.environ.get(env.CODE_DIR):
        return job
    written = Path(os.path.normpath(spec.code.path))
    data = {name: _moved(getattr(spec, name), written, folder) for name in ("dataset", "evaluation", "allocation")}
    return job.model_copy(update={"spec": spec.model_copy(update=data)})


def _moved(part: T, written: Path, mounted: Path) -> T:
    """A part of the spec in which every `path` below `written` is below `mounted`, if it exists there."""
    if isinstance(part, tuple):
        return tuple(_moved(each, written, mounted) for each in part)  # type: ignore[return-value]  # the same tuple
    if not isinstance(part, BaseModel):
        return part
    changes: dict[str, Any] = {}
    for name, value in part:
        new = _place(value, written, mounted) if name == "path" and value else _moved(value, written, mounted)
        if new != value:
            changes[name] = new
    return part.model_copy(update=changes)


def _place(path: str, written: Path, mounted: Path) -> str:
    given = Path(os.path.normpath(path))
    if given.is_absolute() != written.is_absolute() or not given.is_relative_to(written):
        return path
    inside = given.relative_to(written)
    is_there = (mounted / inside).exists() or any(mounted.glob(str(inside)))
    return str(mounted / inside) if is_there else path
