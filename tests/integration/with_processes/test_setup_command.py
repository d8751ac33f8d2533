"""`gvm setup` and `make setup` decide before they download: the system, the Python, the device, the environment."""

import re
import shutil
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from gvm_cli.packages import vllm_needs_gpu
from gvm_cli.setup.system import PYTHON, SetupError, System

ROOT = Path(__file__).parents[3]
SUPPORTED = System(name="Linux", machine="x86_64", glibc="2.36", python="3.14")
L4 = "NVIDIA L4, 23034, 8.9"
IMAGE = "docker build --target quickstart"


def program(folder: Path, name: str, script: str) -> None:
    (folder / name).write_text(f"#!/bin/sh\n{script}\n")
    (folder / name).chmod(0o755)


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({"name": "Darwin", "machine": "arm64", "glibc": ""}, "needs Linux, and this is macOS"),
        ({"name": "Windows"}, "needs Linux, and this is Windows"),
        ({"machine": "ppc64le"}, "needs x86_64 or aarch64, and this is ppc64le"),
        ({"glibc": ""}, "and this is another C library"),
        ({"glibc": "2.17"}, "and this is glibc 2.17"),
        ({"glibc": "2.5"}, "and this is glibc 2.5"),
    ],
)
def test_unsupported_system_error_gives_the_reason_and_suggests_the_image(
    change: dict[str, str], expected: str
) -> None:
    with pytest.raises(SetupError, match=IMAGE) as raised:
        replace(SUPPORTED, **change).check()
    assert expected in str(raised.value)


def test_cuda_needs_a_newer_glibc_on_aarch64_only() -> None:
    old = replace(SUPPORTED, machine="aarch64", glibc="2.31")
    with pytest.raises(SetupError, match=r"needs glibc 2\.34 or newer, and this is glibc 2\.31"):
        old.check("cuda")
    old.check("cpu")
    replace(old, machine="x86_64").check("cuda")
    replace(old, glibc="2.34").check("cuda")


@pytest.mark.parametrize("python", ["3.13", "3.15", "3.14 (free-threaded)"])
def test_another_python_is_refused_with_the_command_for_the_right_one(python: str) -> None:
    with pytest.raises(SetupError) as raised:
        replace(SUPPORTED, python=python).check()
    assert f"this is Python {python}; install gvm in an environment from python3.14 -m venv" in str(raised.value)


def test_setup_make_and_the_images_agree_on_the_python() -> None:
    assert (ROOT / ".python-version").read_text() == f"{PYTHON}\n"
    assert set(re.findall(r"=python:([\d.]+)", (ROOT / "Dockerfile").read_text())) == {PYTHON}


def gvm_setup(
    path: Path, *options: str, gpu: str = "", driver: str = "580.82.07", before: str = ""
) -> subprocess.CompletedProcess[str]:
    """With only the programs in `path`, and without a Python to run pip, so that it cannot change this environment."""
    code = f"""
import pathlib, sys, pytest
sys.executable = '/bin/false'
sys.path.append({str(ROOT / "tests/support")!r})
from nvidia_stand_in import nvidia_driver
nvidia_driver(pathlib.Path({str(path)!r}), pytest.MonkeyPatch(), *{[gpu] if gpu else []}, version={driver!r})
{before}
from gvm_cli.main import app
app()
"""
    command = [sys.executable, "-c", code, "setup", *options]
    return subprocess.run(command, capture_output=True, text=True, check=False)


@pytest.mark.parametrize(
    ("gpu", "options", "expected"),
    [
        ("", [], "CPUs"),
        (L4, [], "NVIDIA GPUs"),
        (L4, ["--device", "cpu"], "CPUs"),
        ("", ["--device", "cuda"], "NVIDIA GPUs"),
    ],
)
def test_device_is_detected_unless_specified(tmp_path: Path, gpu: str, options: list[str], expected: str) -> None:
    done = gvm_setup(tmp_path, "--dry-run", *options, gpu=gpu)
    assert done.returncode == 0, done.stderr
    assert f"vLLM for {expected} in {sys.prefix}" in done.stdout.splitlines()[0]


def test_a_driver_that_is_too_old_is_named_with_the_ways_out(tmp_path: Path) -> None:
    done = gvm_setup(tmp_path, "--dry-run", gpu=L4, driver="535.104.05")
    assert done.returncode == 1
    assert "driver 580 or newer, and this one is 535.104.05; update it, or use --device cpu" in done.stderr


def test_setup_names_a_missing_compiler_and_refuses_a_gpu_without_cuda_13(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.delenv("CC", raising=False)
    done = gvm_setup(tmp_path, "--dry-run", gpu=L4)
    assert (done.returncode, "lacks a C compiler (gcc or clang)" in done.stderr) == (0, True), done.stderr
    done = gvm_setup(tmp_path, "--dry-run", gpu="Tesla V100, 32768, 7.0")
    assert (done.returncode, "CUDA 13 needs 7.5; use --device cpu" in done.stderr) == (1, True), done.stderr


def test_the_packages_of_a_python_that_is_no_virtual_environment_are_left_alone(tmp_path: Path) -> None:
    elsewhere = f"import sys, gvm_cli.setup.command; sys.prefix = sys.base_prefix = {str(tmp_path)!r}"
    done = gvm_setup(tmp_path, "--device", "cpu" if vllm_needs_gpu() else "cuda", before=elsewhere)
    assert (done.returncode, done.stdout) == (1, "")
    assert f"gvm: {tmp_path} is not a virtual environment" in done.stderr


def make(folder: Path, *arguments: str, system: str = "Linux", **pythons: str) -> subprocess.CompletedProcess[str]:
    """`make setup` on a machine whose Pythons claim these versions, or fail to start like a version manager's."""
    for name in ("Makefile", "pyproject.toml", "requirements", ".python-version"):
        (folder / name).symlink_to(ROOT / name)
    path = folder / "bin"
    path.mkdir()
    program(path, "uname", f"echo {system}")
    for name, version in pythons.items():
        run = f'[ "$1" = --version ] && echo Python {version}.1 && exit; echo "made by $0"; exit 1'
        program(path, name.replace("_", "."), run if version else "exit 127")
    command = [shutil.which("make"), "setup", *arguments]
    return subprocess.run(command, cwd=folder, env={"PATH": str(path)}, capture_output=True, text=True, check=False)


@pytest.mark.parametrize(("arguments", "expected"), [([], "python3.14"), (["PYTHON=python"], "python")])
def test_make_takes_the_python_for_vllm_instead_of_the_default(tmp_path: Path, arguments: list[str], expected: str):
    done = make(tmp_path, *arguments, python3="3.15", python3_14="3.14", python="3.14")
    assert done.stdout.splitlines()[-1] == f"made by {tmp_path / 'bin' / expected}"


def test_make_leaves_an_environment_of_another_python_alone(tmp_path: Path) -> None:
    (old := tmp_path / ".venv/bin").mkdir(parents=True)
    program(old, "python", "echo Python 3.11.2")
    done = make(tmp_path, python3_14="3.14")
    assert (done.returncode, done.stdout) == (2, "")
    assert ".venv was not made with Python 3.14; remove that folder" in done.stderr


@pytest.mark.parametrize(
    ("arguments", "machine", "expected"),
    [
        ([], {}, "found no Python 3.14"),
        ([], {"python3": "3.15", "python3_14": ""}, "found no Python 3.14"),
        (["PYTHON=python3"], {"python3": "3.15", "python3_14": "3.14"}, "found no Python 3.14"),
        ([], {"system": "Darwin", "python3_14": "3.14"}, "training needs Linux, and this is Darwin"),
    ],
)
def test_make_stops_at_once_where_it_cannot_work_and_names_the_image(
    tmp_path: Path, arguments: list[str], machine: dict[str, str], expected: str
) -> None:
    done = make(tmp_path, *arguments, **machine)
    assert (done.returncode, done.stdout) == (2, "")
    assert expected in done.stderr
    assert IMAGE in done.stderr
