"""Writes the files of an exported model. Copying needs none of the learner's packages; converting does."""

import json
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Literal

from gvm_api.spec import JobSpec
from gvm_cli.export.base import Base
from gvm_cli.export.migrations import check_extractable
from gvm_host.model_folder import ADAPTER_CONFIG, is_adapter
from gvm_runs.disk.checksums import SUMS, changed_file
from gvm_runs.inputs import ModelOrigin
from gvm_runs.models import ChosenModel

Format = Literal["merged", "adapter"]

_MERGED_FILES = ("config.json", "*.safetensors", "*.safetensors.index.json")


@contextmanager
def new_folder(directory: Path) -> Iterator[Path]:
    """A folder to fill in the block, which becomes `directory` only when it is complete."""
    directory = directory.resolve()
    directory.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix=f".writing-{directory.name}-", dir=directory.parent) as temporary:
        (folder := Path(temporary, "model")).mkdir()
        yield folder
        if directory.is_dir():  # empty, and perhaps a mount point or the working directory
            for file in folder.iterdir():
                shutil.move(file, directory)
        else:
            folder.rename(directory)


def check_intact(chosen: ChosenModel, folders: tuple[str, ...]) -> None:
    """Compare these folders of the checkpoint with its checksums, if it has some.

    Raises:
        ValueError: a file is missing or has changed.
    """
    for folder in folders:
        if chosen.checkpoint is not None and (name := changed_file(chosen.checkpoint, folder)):
            file = chosen.checkpoint / name
            raise ValueError(f"{file}: is missing or has changed; restore it, or choose another --checkpoint")


def write_model(chosen: ChosenModel, folder: Path, spec: JobSpec, base: Base, *, form: Format) -> None:
    """Write the model with its tokenizer.

    Raises:
        ValueError: it cannot be converted.
    """
    has_adapter = is_adapter(str(chosen.model))
    if has_adapter and form == "merged":
        from gvm_trainer.export.merging import merge_adapter

        with tempfile.TemporaryDirectory(dir=folder.parent) as adapter:
            write_model(chosen, Path(adapter), spec, base, form="adapter")
            merge_adapter(Path(adapter), folder, spec)
        if (origin := ModelOrigin.read(chosen.model)) is not None:
            origin.write(folder)
        return
    extracts = form == "adapter" and not has_adapter
    left_out = shutil.ignore_patterns(SUMS, "README.md", *(_MERGED_FILES if extracts else ()))
    shutil.copytree(chosen.model, folder, ignore=left_out, copy_function=shutil.copyfile, dirs_exist_ok=True)
    if extracts:
        _extract(chosen, folder, spec, base)
    if form == "adapter":
        name_base(folder, base.path, base.revision)


def name_base(folder: Path, path: str, revision: str | None = None) -> None:
    """Write into an adapter's configuration which model it belongs to."""
    config = json.loads((folder / ADAPTER_CONFIG).read_bytes())
    config |= {"base_model_name_or_path": path, "revision": revision}
    (folder / ADAPTER_CONFIG).write_text(json.dumps(config, indent=2) + "\n")


def _extract(chosen: ChosenModel, folder: Path, spec: JobSpec, base: Base) -> None:
    from gvm_trainer.export.extracting import extract_adapter

    assert spec.model.lora is not None
    if chosen.checkpoint is None:
        raise ValueError(
            f"--format adapter: the checkpoint of iteration {chosen.iteration} is gone; use --format merged"
        )
    check_extractable(chosen.checkpoint, spec)
    extract_adapter(chosen.checkpoint / "state", folder, alpha=spec.model.lora.alpha, starting_adapter=base.adapter)
    (folder / "adapter_model.safetensors").chmod((folder / ADAPTER_CONFIG).stat().st_mode)
