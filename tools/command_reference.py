"""Writes docs/commands.md: `python -m tools.command_reference`."""

import html
import re

import typer
from typer.cli import get_docs_for_click
from typer.core import TyperGroup

from gvm_cli.main import COMMANDS, app, load

_SHORTER = {
    r"\*\*Commands\*\*:\n\n(\* .*\n)+\n": "",  # truncated, and the same as the table of contents
    r"\* `--help`: .*\n": "",
    r"\*\*(Usage|Arguments|Options)\*\*:\n\n": "",
    r"```console\n\$ (.*)\n```": r"    \1",
    r"  \[required\]": "",
    r"\n{3,}": "\n\n",
}
"""What Typer repeats for every command, and what replaces it."""


def reference() -> str:
    """All commands with their arguments and options, as Markdown."""
    group = typer.main.get_command(app)
    assert isinstance(group, TyperGroup)
    group.commands = {name: load(name) for name in COMMANDS}
    page = html.unescape(get_docs_for_click(obj=group, ctx=typer.Context(group), name="gvm", title="Commands"))
    for pattern, replacement in _SHORTER.items():
        page = re.sub(pattern, replacement, page)
    return page.replace("\n\n", "\n\nEvery command has `--help`.\n\n", 1)


if __name__ == "__main__":
    print(reference().strip())
