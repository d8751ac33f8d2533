"""Installs other versions of some packages into a folder that takes precedence over this environment."""

import os
import re
import shutil
import subprocess
import sys
import tomllib
from collections.abc import Sequence
from importlib.metadata import distributions
from pathlib import Path

from packaging.utils import canonicalize_name
from packaging.version import Version

ROOT = Path(__file__).parents[1]
UV = (sys.executable, "-m", "uv", "--quiet", "--system-certs", "pip")
TESTS = ("tests/unit", "tests/component", "tests/smoke/test_short_run.py")
_ONLY_FOR_GPUS = ("nvidia-", "cuda-", "triton")


def requirements(*extras: str) -> list[str]:
    """What pyproject.toml requires for the package and these extras."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    return [*project["dependencies"], *(text for extra in extras for text in project["optional-dependencies"][extra])]


def install(folder: Path, wanted: Sequence[str], *options: str) -> list[str]:
    """Resolve requirements with these options of uv. Install and return the versions that this environment lacks."""
    here = {str(canonicalize_name(package.name)): Version(package.version).public for package in distributions()}
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    # uv keeps the versions in its output file wherever it can.
    (pins := folder / "pins.txt").write_text("".join(f"{name}=={version}\n" for name, version in here.items()))
    subprocess.run([*UV, "compile", "-", "-o", pins, *options], input="\n".join(wanted), text=True, check=True)
    resolved = re.findall(r"^([\w.-]+)==(\S+)", pins.read_text(), re.MULTILINE)
    changed = [f"{name}=={version}" for name, version in resolved if here.get(name) != version]
    changed = [pin for pin in changed if not pin.startswith(_ONLY_FOR_GPUS)]
    if changed:
        subprocess.run([*UV, "install", "--no-deps", "--target", folder, *changed], check=True)
    return changed


def run_tests(folder: Path, arguments: Sequence[str], *more_folders: Path) -> int:
    """Run pytest with the packages in these folders, and return its exit code."""
    command = [sys.executable, "-m", "pytest", "-m", "not slow and not gpu", *arguments]
    return subprocess.call(
        command, cwd=ROOT, env=os.environ | {"PYTHONPATH": os.pathsep.join(map(str, (folder, *more_folders)))}
    )
