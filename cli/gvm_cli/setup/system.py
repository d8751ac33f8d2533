"""The systems that the pins have files for, and what this one is."""

import ctypes
import platform
import sysconfig
from dataclasses import dataclass

PYTHON = "3.14"
"""The newest one that vLLM has builds for."""
MACHINES = ("x86_64", "aarch64")
GLIBC = "2.31"
"""The oldest version of the C library for which all pins have wheels."""
CUDA_GLIBC = "2.34"
"""The same for the pins for CUDA on aarch64."""

_IMAGE = (
    "Use the container image instead; in a clone of the repository: "
    "docker build --target quickstart --tag gvm-quickstart . && docker run --rm --network host gvm-quickstart"
)


class SetupError(Exception):
    """The packages cannot be installed. The message says why, and what to do."""


@dataclass(frozen=True, kw_only=True, slots=True)
class System:
    """What decides whether the pins can be installed."""

    name: str
    machine: str
    glibc: str
    """Empty with another C library, such as Alpine's."""
    python: str
    """Such as 3.14. Builds that take other wheels than CPython's usual one are named: `3.14 (free-threaded)`."""

    @classmethod
    def here(cls) -> "System":
        """This machine, and the running Python."""
        library, version = platform.libc_ver()
        build = "free-threaded" if sysconfig.get_config_var("Py_GIL_DISABLED") else platform.python_implementation()
        python = ".".join(platform.python_version_tuple()[:2])
        return cls(
            name=platform.system(),
            machine=platform.machine(),
            glibc=version if library == "glibc" else "",
            python=python if build == "CPython" else f"{python} ({build})",
        )

    def check(self, device: str = "cpu") -> None:
        """Raise SetupError unless the pins for this device have files for this system."""
        glibc = CUDA_GLIBC if (device, self.machine) == ("cuda", "aarch64") else GLIBC
        if self.name != "Linux":
            needed, actual = "Linux", "macOS" if self.name == "Darwin" else self.name
        elif self.machine not in MACHINES:
            needed, actual = " or ".join(MACHINES), self.machine
        elif not self.glibc or _numbers(self.glibc) < _numbers(glibc):
            needed, actual = f"glibc {glibc} or newer", f"glibc {self.glibc}" if self.glibc else "another C library"
        elif self.python != PYTHON:
            raise SetupError(
                f"training needs Python {PYTHON}, the newest that vLLM supports, and this is Python {self.python}; "
                f"install gvm in an environment from python{PYTHON} -m venv or uv venv --seed --python {PYTHON}"
            )
        else:
            return
        raise SetupError(f"training needs {needed}, and this is {actual}. {_IMAGE}")


def has_libnuma() -> bool:
    """Whether the system has the library that vLLM's build for CPUs links, and that no wheel brings."""
    try:
        ctypes.CDLL("libnuma.so.1")
    except OSError:
        return False
    return True


def _numbers(version: str) -> list[int]:
    return [int(part) for part in version.split(".") if part.isdecimal()]
