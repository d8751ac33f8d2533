"""Copies a part of a run directory to its destination, atomically."""

import tempfile
from collections.abc import Callable
from contextlib import AbstractContextManager
from pathlib import Path, PurePosixPath

from gvm_runs.models import NoSuchModelError, RunModels, model_named_by

FINAL_MODEL = "checkpoints/final"


def resolve(wanted: str | None, read_models: Callable[[], AbstractContextManager[RunModels | None]]) -> tuple[str, str]:
    """The path to copy for the wanted one, and how to name it: a model with its iteration.

    None stands for the model that `gvm export` takes.

    Raises:
        NoSuchModelError: the run has no such model or no good one, or has been trained beyond its final one.
    """
    path = FINAL_MODEL if wanted is None else wanted
    parts = PurePosixPath(path).parts
    if (asked := model_named_by("/".join(parts[:2]))) not in ("best", "final"):
        return path, path
    with read_models() as models:
        if wanted is None and models is not None and models.iterations:
            good = models.choose()
            source = good.model.relative_to(models.run.path).as_posix()
            so_far = "" if models.has_finished or good.role == "final" else " of the unfinished run"
            return source, f"the {good.role} model{so_far} (iteration {good.iteration})"
        if models is None or not (models.run.final_model.is_dir() if asked == "final" else models.iterations):
            return path, path  # the caller knows the job's phase, which explains why it is missing
        try:
            chosen = models.choose(asked)
        except NoSuchModelError as error:
            newest = max(models.run.find_checkpoints().values(), default=None)
            fix = f"; give a path such as checkpoints/{newest.name}/model" if newest else ""
            raise NoSuchModelError(f"{path}: {error}{fix}") from error
    source = path if asked == "final" else chosen.model.relative_to(models.run.path).joinpath(*parts[2:]).as_posix()
    return source, f"{path} (iteration {chosen.iteration})"


def download_whole(path: str, destination: Path, copy: Callable[[str, Path], object]) -> bool:
    """Make `destination` a copy of `path`. Returns False if the run directory has nothing there.

    Args:
        path: a file or folder in the run directory.
        destination: must not exist.
        copy: copies what is at a path of the run directory, if anything, to the same path in a folder.

    Raises:
        FileExistsError: `destination` exists.
        ValueError: `path` leads out of the run directory.
    """
    inside = PurePosixPath(path)
    if inside.is_absolute() or ".." in inside.parts:
        raise ValueError(f"path {path!r} is not in the run directory; give one such as {FINAL_MODEL}")
    if destination.exists():
        raise FileExistsError(f"{destination} exists; remove it, or choose another destination")
    destination.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix=".download-", dir=destination.parent) as folder:
        run = Path(folder, "run")
        copy(str(inside), run)
        if not (run / inside).exists():
            return False
        (run / inside).rename(destination)
    return True
