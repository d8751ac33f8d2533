"""Runs pip in this environment, and shows how far it is instead of its hundreds of lines.

pip is the only installer, because mirrors, certificates and local wheels are usually named in its configuration alone.
"""

import importlib.util
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

from gvm_cli.setup.system import SetupError

_PIP = (sys.executable, "-m", "pip", "--disable-pip-version-check", "--no-input")
_LOG_EVERY_SECONDS = 20.0
"""Interval between lines of progress in a file. A terminal has one line that changes."""


def say(message: str) -> None:
    """Print a line for the user."""
    print(message, file=sys.stderr, flush=True)


def installed_versions() -> dict[str, str]:
    """Versions of the packages that this Python finds, by normalised name."""
    folders = reversed(sys.path)  # the first one wins, as in an import
    # An old pip installs a source package, such as DeepSpeed, as NAME-VERSION.egg-info.
    stems = (info.stem.split("-") for folder in folders for info in Path(folder).glob("*-*.*-info"))
    return {_normalise_name(parts[0]): parts[1] for parts in stems if len(parts) > 1}


def ensure_pip() -> None:
    """Add pip to an environment that was made without it, as uv makes them.

    Raises:
        SetupError: this Python cannot provide it.
    """
    command = [sys.executable, "-m", "ensurepip"]
    if importlib.util.find_spec("pip") is None and subprocess.run(command, capture_output=True, check=False).returncode:
        raise SetupError(
            f"{sys.prefix} has no pip, and it could not be added; add it with uv pip install pip, or on Debian and "
            "Ubuntu install python3-venv, then run this command again"
        )


def uninstall(names: Sequence[str]) -> None:
    """Remove packages.

    Raises:
        SetupError: pip failed.
    """
    _run(["uninstall", "--yes", *names], title="removing")


def install(arguments: Sequence[str], *, title: str) -> None:
    """Run `pip install` without dependencies.

    Raises:
        SetupError: pip failed. The message ends with its last lines.
    """
    _run(["install", "--no-deps", "--progress-bar", "off", *arguments], title=title)


def _run(arguments: Sequence[str], *, title: str) -> None:
    """Show for how long pip has run, and the last thing that it printed."""
    is_terminal, started = sys.stderr.isatty(), time.monotonic()
    shown_at = started
    with tempfile.NamedTemporaryFile("w+", errors="replace") as log:
        process = subprocess.Popen([*_PIP, *arguments], stdout=log, stderr=subprocess.STDOUT)
        try:
            while not _ends(process, seconds=1.0):  # pip has its own time limit for each request
                now = time.monotonic()
                if is_terminal or now - shown_at >= _LOG_EVERY_SECONDS:
                    last_line = Path(log.name).read_text(errors="replace").strip().rpartition("\n")[2]
                    stage = last_line.strip() or "asking the package index"
                    line, shown_at = f"{title}: {now - started:.0f} s, {stage}", now
                    line = line[: shutil.get_terminal_size().columns - 1]
                    print(f"\r\x1b[K{line}" if is_terminal else f"{line}\n", end="", file=sys.stderr, flush=True)
        finally:
            process.terminate()
            process.wait()
            if is_terminal:
                print("\r\x1b[K", end="", file=sys.stderr, flush=True)
        if process.returncode:
            raise SetupError(_failure(process.returncode, Path(log.name).read_text(errors="replace")))


def _ends(process: subprocess.Popen[bytes], *, seconds: float) -> bool:
    try:
        process.wait(seconds)
    except subprocess.TimeoutExpired:
        return False
    return True


def _failure(code: int, output: str) -> str:
    """pip's last lines, without those that only tell its progress."""
    routine = ("Collecting ", "Requirement already", "Processing ", "Downloading ", "Using cached ", "Ignoring ")
    lines = [line[:300] for line in output.splitlines() if line.strip() and not line.lstrip().startswith(routine)]
    tail = "".join(f"\n  {line}" for line in lines[-15:])
    return f"pip failed with exit code {code}; fix the cause below, then run the same command to continue{tail}"


def _normalise_name(name: str) -> str:
    return re.sub(r"[-_.]+", "-", name).lower()
