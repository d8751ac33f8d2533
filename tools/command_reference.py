"""Writes docs/commands.md: `python -m tools.command_reference`."""

import html
import re
from collections import Counter

import typer
from typer.cli import get_docs_for_click
from typer.core import TyperGroup

from gvm_cli.main import COMMANDS, app, load

_SHORTER = {
    r"\*\*Commands\*\*:\n\n(\* .*\n)+\n": "",  # truncated, and the same as the table of contents
    r"\* `--help`: .*\n": "",
    r"\*\*(Usage|Arguments|Options)\*\*:\n\n": "",
    r"```console\n\$ (.*)\n```": r"Usage: `\1`",
    r"  \[required\]": "",
    r"\n{3,}": "\n\n",
    r"\nExample: (.*)": r"\n    \1",
    r"(?<=\w) range>": ">",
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
    return _with_common_options(page).replace("\n\n", "\n\nEvery command has `--help`.\n\n", 1)


def _with_common_options(page: str) -> str:
    """Describes at the end, once, the arguments and options that several commands share. These only name them."""
    counts = Counter(re.findall(r"^\* `.*\n", page, flags=re.MULTILINE))
    common: dict[str, str] = {}
    for line, count in counts.most_common():
        if count > 1 and len(line.split()) > 6:
            common.setdefault(line.partition("`: ")[0], line)  # of two meanings of a name, only the usual one
    for name, line in common.items():
        page = page.replace(line, f"{name}` ([common](#common-options))\n")
    return f"{page.rstrip()}\n\n## Common options\n\n{''.join(common.values())}"


if __name__ == "__main__":
    print(reference().strip())
