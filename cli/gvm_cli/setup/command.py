"""`gvm setup`: installs the learner and vLLM beside the command."""

import os
import signal
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Annotated, Literal

import typer

from gvm_checks.compilers import flashinfer_problem, triton_problem
from gvm_checks.local_gpus import DRIVER, LocalGpus, detect_gpus
from gvm_cli.packages import bundled_folder
from gvm_cli.setup import pins, pip
from gvm_cli.setup.system import PYTHON, SetupError, System


def setup(
    device: Annotated[
        Literal["auto", "cpu", "cuda"], typer.Option(help="What to train on. auto: cuda if there is an NVIDIA GPU.")
    ] = "auto",
    dry_run: Annotated[bool, typer.Option("--dry-run", help="List the changes, and install nothing.")] = False,
    system: Annotated[bool, typer.Option("--system", help="Install even outside a virtual environment.")] = False,
    torch_index: Annotated[
        str, typer.Option(help="Index of torch's CPU wheels, asked if pip's indexes have none. Empty for none.")
    ] = pins.TORCH_INDEX,
) -> None:
    """Install the learner and vLLM for this machine.

    Installs the pinned versions of torch, DeepSpeed, vLLM and all that they need
    into the environment of this command, from pip's configured indexes.
    Other versions of these packages are replaced. If it is interrupted, the same
    command continues.

    Example: gvm setup --device cpu
    """
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # so that the installer ends too
    try:
        System.here().check()
        gpus = LocalGpus() if device == "cpu" else detect_gpus()
        chosen = _device_for(gpus) if device == "auto" else device
        System.here().check(chosen)
        problems = _gpu_problems(gpus) if chosen == "cuda" else []
        folder = bundled_folder("requirements")
        wanted, present = pins.read(folder, [chosen]), pip.installed_versions()
        changes = _changes(wanted, present)
        target = f"the learner and vLLM for {'CPUs' if chosen == 'cpu' else 'NVIDIA GPUs'} in {sys.prefix}"
        if dry_run:
            typer.echo(
                "\n".join([f"changes for {target}:" if changes else f"nothing to change for {target}", *changes])
            )
            _warn(problems)
            return
        if changes:
            _check_environment(is_system_allowed=system)
            typer.echo(f"installing {target}; this takes some minutes")
        pins.install(folder, [chosen], torch_index=torch_index)
    except SetupError as error:
        typer.echo(f"gvm: {error}", err=True)
        raise typer.Exit(1) from error
    except KeyboardInterrupt as error:
        typer.echo("gvm: interrupted; run the same command to continue", err=True)
        raise typer.Exit(130) from error
    if problems:
        typer.echo(f"installed {target}")
        _warn(problems)
    else:
        typer.echo(f"ready: {target}\nnext: gvm example arithmetic, or gvm init for your own model and data")


def _device_for(gpus: LocalGpus) -> str:
    if gpus.driver is None:
        return "cpu"
    if reason := gpus.devices[0].why_unusable("float32"):
        raise SetupError(f"{reason}; use --device cpu")
    if gpus.has_old_driver:
        raise SetupError(
            f"torch and vLLM are built for CUDA 13, which needs NVIDIA driver {DRIVER} or newer, and this one is "
            f"{gpus.driver}; update it, or use --device cpu. With CUDA's forward compatibility package, use "
            "--device cuda"
        )
    return "cuda"


def _gpu_problems(gpus: LocalGpus) -> list[str]:
    """What would keep the usual job from starting, and pip cannot install."""
    problems: list[object] = [triton_problem(os.environ)]
    for gpu in gpus.devices[:1]:
        problems.append(flashinfer_problem(gpu, {}, os.environ))
        if reason := gpu.why_unusable("bfloat16"):
            problems.append(f"{reason}; the jobs of gvm init will not run on it")
    return [str(problem) for problem in problems if problem]


def _warn(problems: Sequence[str]) -> None:
    for problem in problems:
        typer.echo(f"gvm: warning: {problem}", err=True)


def _changes(wanted: Mapping[str, str], present: Mapping[str, str]) -> list[str]:
    """A line for each package that is removed, replaced or added."""
    removed = pins.conflicting_packages(wanted, present)
    kept = {name: version for name, version in present.items() if name not in removed}
    return [f"remove {name} {present[name]}" for name in removed] + [
        f"replace {name} {kept[name]} with {version}" if name in kept else f"add {name} {version}"
        for name, version in pins.missing_pins(wanted, kept).items()
    ]


def _check_environment(*, is_system_allowed: bool) -> None:
    """Refuse to replace packages that other programs may depend on. Conda's base environment is such a place."""
    prefix = Path(sys.prefix)
    is_conda = (prefix / "conda-meta").is_dir() and not (prefix / "condabin").is_dir()
    if sys.prefix == sys.base_prefix and not is_conda and not is_system_allowed:
        raise SetupError(
            f"{prefix} is not a virtual environment, and other programs may need the packages that would be replaced "
            f"(--dry-run lists them); install gvm in one (python{PYTHON} -m venv .venv), or use --system"
        )
