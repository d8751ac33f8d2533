"""Installs pins with uv, which is more than twice as fast as pip, from the indexes that pip is configured with.

uv is only a shortcut: pip installs whatever it leaves, and reports the errors.
"""

import ast
import contextlib
import os
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from gvm_cli.setup import pip
from gvm_cli.setup.system import SetupError

_VARIABLES = {
    "index-url": "UV_DEFAULT_INDEX",
    "extra-index-url": "UV_INDEX",
    "find-links": "UV_FIND_LINKS",
    "constraint": "UV_CONSTRAINT",
    "trusted-host": "UV_INSECURE_HOST",
    "cert": "SSL_CERT_FILE",
    "client-cert": "SSL_CLIENT_CERT",
    "timeout": "UV_HTTP_TIMEOUT",
    "default-timeout": "UV_HTTP_TIMEOUT",
    "retries": "UV_HTTP_RETRIES",
    "no-cache-dir": "UV_NO_CACHE",
}
"""The variable of uv for each setting of pip. Not arguments, because an address can contain a password."""
_IRRELEVANT = (
    "cache-dir",
    "config-file",
    "disable-pip-version-check",
    "no-color",
    "no-input",
    "progress-bar",
    "require-virtualenv",
    "root-user-action",
)
_SECTIONS = ("global", "install", ":env:")
"""Sections of pip's configuration. Later ones override earlier ones."""


@dataclass(frozen=True, slots=True)
class Uv:
    """The program, and the variables that give it pip's settings."""

    program: Path
    variables: Mapping[str, str]

    def install(self, requirements: str, options: Sequence[str], *, title: str) -> None:
        """Install the text of a requirements file, without dependencies, and check the hashes that it has.

        Raises:
            SetupError: uv failed.
        """
        with tempfile.NamedTemporaryFile("w", suffix=".txt") as file:
            file.write(requirements)
            file.flush()
            command = [str(self.program), "pip", "install", "--no-config", "--no-deps", f"--python={sys.executable}"]
            command += ["--system-certs", "--index-strategy=unsafe-best-match"]  # pip's way: all indexes are equal
            command += ["--verify-hashes"]  # --require-hashes would refuse a constraint such as torch<3
            command += [] if "--no-compile" in options else ["--compile-bytecode"]
            command += [*options, f"--requirements={file.name}"]
            pip.run(command, name="uv", title=title, variables=os.environ | dict(self.variables))


@contextlib.contextmanager
def temporary(pin_options: Sequence[str]) -> Iterator[Uv | None]:
    """A uv that pip installs with these options, outside the environment. If unusable, print why and yield None."""
    uv: Uv | None
    with tempfile.TemporaryDirectory() as folder:
        try:
            uv = Uv(Path(folder, "bin/uv"), variables(pip.configuration()))
            pip.install(["--no-compile", f"--target={folder}", *pin_options], title="uv")
        except SetupError as error:
            pip.say(f"installing with pip, which is slower than uv: {pip.last_line(error)}")
            uv = None
        yield uv


def variables(configuration: str) -> dict[str, str]:
    """The variables that make uv behave like pip, from the output of `pip config list`.

    Raises:
        SetupError: uv has no equivalent of a setting, or the output does not say which of two values counts.
    """
    sections: dict[str, dict[str, str]] = {section: {} for section in _SECTIONS}
    for line in configuration.splitlines():
        key, _, text = line.partition("=")
        section, _, name = key.rpartition(".")
        if section not in sections or name in _IRRELEVANT:
            continue
        if name not in _VARIABLES:
            raise SetupError(f"pip's setting {name} cannot be passed on to uv")
        value = ("," if name == "find-links" else " ").join(ast.literal_eval(text).split())
        if value and sections[section].setdefault(_VARIABLES[name], value) != value:
            raise SetupError(f"pip's setting {name} has two values")
    merged = {name: value for section in sections.values() for name, value in section.items()}
    return merged | ({"UV_NO_CACHE": "1"} if "UV_NO_CACHE" in merged else {})  # any value switches pip's cache off
