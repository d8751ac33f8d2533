"""Runs pip in this environment, and shows how far it is instead of its hundreds of lines."""

import importlib
import importlib.util
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping, Sequence
from pathlib import Path

from gvm_cli.setup.system import SetupError

_PIP = (sys.executable, "-m", "pip", "--disable-pip-version-check", "--no-input")
_LOG_EVERY_SECONDS = 20.0
"""Between lines of progress in a file. A terminal has one line that changes."""


def say(message: str) -> None:
    """Print a line for the user."""
    print(message, file=sys.stderr, flush=True)


def installed() -> dict[str, str]:
    """Versions of the packages that this Python finds, by normalised name. Reads no file, so it can be polled."""
    folders = reversed(sys.path)  # the first one wins, as in an import
    found = (each.stem.partition("-") for folder in folders for each in Path(folder).glob("*.dist-info"))
    return {_normalised(name): version for name, _, version in found}


def ensure_pip() -> None:
    """Add pip to an environment that was made without it, as uv makes them.

    Raises:
        SetupError: neither this Python nor uv can provide it.
    """
    ways = [[sys.executable, "-m", "ensurepip"]]
    if shutil.which("uv"):
        ways.append(["uv", "pip", "install", "--python", sys.executable, "pip"])
    while importlib.util.find_spec("pip") is None:
        if not ways:
            raise SetupError(
                f"{sys.prefix} has no pip, and it could not be added; add it with uv pip install pip, or on Debian and "
                "Ubuntu install python3-venv, then run this command again"
            )
        subprocess.run(ways.pop(0), capture_output=True, check=False)
        importlib.invalidate_caches()


def uninstall(names: Sequence[str]) -> None:
    """Remove packages.

    Raises:
        SetupError: pip failed.
    """
    done = subprocess.run([*_PIP, "uninstall", "--yes", *names], capture_output=True, text=True, check=False)
    if done.returncode:
        raise SetupError(_failure(done.returncode, done.stderr))


def install(arguments: Sequence[str], *, title: str, pins: Mapping[str, str]) -> None:
    """Run `pip install` without dependencies. `pins` are the versions that it will install, to show progress by.

    Raises:
        SetupError: pip failed. The message ends with its last lines.
    """
    is_terminal, started = sys.stderr.isatty(), time.monotonic()
    shown_at = started
    with tempfile.NamedTemporaryFile("w+", errors="replace") as log:
        command = [*_PIP, "install", "--no-deps", "--progress-bar", "off", *arguments]
        process = subprocess.Popen(command, stdout=log, stderr=subprocess.STDOUT)
        try:
            while not _ends(process, seconds=1.0):  # pip has its own time limit for each request
                now = time.monotonic()
                if is_terminal or now - shown_at >= _LOG_EVERY_SECONDS:
                    stage = progress(Path(log.name).read_text(errors="replace"), pins, installed())
                    line, shown_at = f"{title}: {now - started:.0f} s, {stage}", now
                    width = shutil.get_terminal_size().columns - 1
                    print(
                        f"\r\x1b[K{line[:width]}" if is_terminal else f"{line}\n", end="", file=sys.stderr, flush=True
                    )
        finally:
            process.terminate()
            process.wait()
            if is_terminal:
                print("\r\x1b[K", end="", file=sys.stderr, flush=True)
        if process.returncode:
            raise SetupError(_failure(process.returncode, Path(log.name).read_text(errors="replace")))


def progress(output: str, pins: Mapping[str, str], present: Mapping[str, str]) -> str:
    """How far pip is, by what it has printed and by the versions that are installed now."""
    if listed := re.search(r"^Installing collected packages: (.*)", output, re.MULTILINE):
        names = [_normalised(name) for name in listed[1].split(", ")]
        return f"installed {sum(name in present and present[name] == pins.get(name) for name in names)} of {len(names)}"
    starts = r"Collecting |Requirement already satisfied: |Processing \S*/"  # the last for a wheel on this disk
    reached = re.findall(rf"^(?:{starts})([\w.-]+?)(?:==|-\d)", output, re.MULTILINE)
    return f"fetching {len(reached)} of {len(pins)} ({reached[-1]})" if reached else "asking the package index"


def _ends(process: subprocess.Popen[bytes], *, seconds: float) -> bool:
    try:
        process.wait(seconds)
    except subprocess.TimeoutExpired:
        return False
    return True


def _failure(code: int, output: str) -> str:
    """Pip's last lines, without those that only tell its progress."""
    routine = ("Collecting ", "Requirement already", "Processing ", "Downloading ", "Using cached ", "Ignoring ")
    lines = [line[:300] for line in output.splitlines() if line.strip() and not line.lstrip().startswith(routine)]
    said = "".join(f"\n  {line}" for line in lines[-15:])
    return f"pip failed with exit code {code}; fix the cause below, then run the same command to continue{said}"


def _normalised(name: str) -> str:
    return re.sub(r"[-_.]+", "-", name).lower()
