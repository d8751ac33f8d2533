"""Writes docs/commands.md: `python -m tools.command_reference`."""

import html

import typer
from typer.cli import get_docs_for_click
from typer.core import TyperGroup

from gvm_cli.main import COMMANDS, app, load


def reference() -> str:
    """All commands with their arguments and options, as Markdown."""
    group = typer.main.get_command(app)
    assert isinstance(group, TyperGroup)
    group.commands = {name: load(name) for name in COMMANDS}
    return html.unescape(get_docs_for_click(obj=group, ctx=typer.Context(group), name="gvm", title="Commands"))


if __name__ == "__main__":
    print(reference().strip())
