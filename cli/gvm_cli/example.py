"""`gvm example`: writes an example job, with its model and data, into the current folder."""

import os
import re
from pathlib import Path
from typing import Annotated

import typer

from gvm_cli.packages import bundled_folder, vllm_needs_gpu
from gvm_cli.terminal import exit_on_problems

EXAMPLES = {
    "arithmetic": "a tiny model learns to add numbers, without a download",
    "calculator": "a tiny model learns to use a tool over several turns",
    "countdown": "a tiny model learns to reach a target number, with a reward in Python",
    "distillation": "a tiny model learns to add numbers from a stronger one",
    "first": "SmolLM2-135M, downloaded from the Hugging Face hub, learns to reverse words; start here",
    "reasoning": "SmolLM2-135M, downloaded from the Hugging Face hub, learns to calculate step by step",
    "reverse": "the task of first with longer lists",
    "shapes": "SmolVLM-256M, downloaded from the Hugging Face hub, learns to count shapes in pictures",
    "skills": "a tiny model learns when to use which of five operations",
    "sorting": "a tiny model learns to sort by swapping, with a reward in Python",
    "word-problems": "SmolLM2-135M, downloaded from the Hugging Face hub, learns word problems",
}
"""The examples that run on one machine. pyproject.toml lists their files for the wheel."""
_SERVER_LIMITS = re.compile(r"(\n  rollout:(?: \{.*|\n(?:    .*\n)*?    )resources: .*limits: \{)(.*)")
_WHY_A_GPU = "  # the installed vLLM only runs on GPUs"


@exit_on_problems()
def example(
    name: Annotated[str | None, typer.Argument(help=f"{', '.join(EXAMPLES)}. Without a name, they are listed.")] = None,
) -> None:
    """Write an example job into the current folder.

    Writes NAME.yaml, and its model and data into examples/NAME/. Nothing is
    overwritten: if one of these files exists with other content, none is written.

    Example: gvm example arithmetic
    """
    if name is None:
        typer.echo("\n".join(f"{title:15}{about}" for title, about in EXAMPLES.items()))
        return
    if name not in EXAMPLES:
        raise ValueError(f"there is no example {name!r}; choose one of {', '.join(EXAMPLES)}")
    files = example_files(name, on_a_gpu=vllm_needs_gpu())
    if taken := sorted(
        {str(obstacle) for path, content in files.items() if (obstacle := _conflicting_path(path, content))}
    ):
        raise ValueError(
            f"{', '.join(taken)}: already there with other content, so nothing was written; move it away, or use "
            "another folder"
        )
    new = [path for path in files if not path.exists()]
    for path in new:
        _write_new(path, files[path])
    written = f"{name}.yaml and {Path(*next(iter(files)).parts[:2])}/"
    typer.echo(f"wrote {written}" if new else f"{written} are already here")
    typer.echo(f"next: gvm run {name}.yaml")


def example_files(name: str, *, on_a_gpu: bool) -> dict[Path, bytes]:
    """What the job names and, last, the job itself. The paths are those in the repository, so the job is the same."""
    folder = bundled_folder("examples")
    job = (folder / f"{name}.yaml").read_text(encoding="utf-8")
    named = re.findall(r": examples/([^\s,}]+)", job)
    named += [f"{module.replace('.', '/')}.py" for module in re.findall(r": examples\.([\w.]+):", job)]
    sources = [file for path in named for file in sorted((folder / path).glob("*")) or [folder / path]]
    job = job.replace(f"examples/{name}.yaml", f"{name}.yaml").replace("the repository's root", "this folder")
    if on_a_gpu:
        job = _with_a_gpu_for_the_server(job)
    files = {"examples" / source.relative_to(folder): source.read_bytes() for source in sources}
    return files | {Path(f"{name}.yaml"): job.encode()}


def _with_a_gpu_for_the_server(job: str) -> str:
    if _SERVER_LIMITS.search(job):
        return _SERVER_LIMITS.sub(r"\1nvidia.com/gpu: 1, \2" + _WHY_A_GPU, job)
    return job.replace(
        "\n  rollout:\n", "\n  rollout:\n    resources: {limits: {nvidia.com/gpu: 1}}" + _WHY_A_GPU + "\n"
    )


def _conflicting_path(path: Path, content: bytes) -> Path | None:
    """An existing path that prevents writing this file: a different file, or a parent that is not a folder."""
    for folder in path.parents:
        if os.path.lexists(folder) and not folder.is_dir():
            return folder
    return path if os.path.lexists(path) and not (path.is_file() and path.read_bytes() == content) else None


def _write_new(path: Path, content: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    file = path.open("xb")
    try:
        with file:
            file.write(content)
    except BaseException:  # a full disk or Ctrl-C: the next attempt would take half a file for the user's
        path.unlink()
        raise
