"""Output to a terminal or a file: errors, consoles, tables, and text without active control characters.

A model's response and a process's log can contain anything. Printed unchanged, they could move the cursor, hide earlier
output, or fill a log file with escape sequences.
"""

import re
import sys
import time
import unicodedata
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from typing import NoReturn

import typer
from rich.console import Console
from rich.markup import escape
from rich.progress import Progress
from rich.table import Table

from gvm_api.errors import InvalidJobError, SpecProblem

_WIDE = 10_000  # columns: readers of a file want complete lines
_PROGRESS_SECONDS = 3.0
_UNSAFE = re.compile(r"[^\x20-\x7e\n\t]")
_HIDDEN = ("Cc", "Cf", "Cs", "Zl", "Zp")
"""Unicode control characters, invisible formatting such as the writing direction, surrogates and line separators."""
_SHORT = {"\b": "\\b", "\f": "\\f", "\v": "\\v"}


@contextmanager
def exit_on_problems() -> Iterator[None]:
    """If a command raises a ValueError, print each line of its message as a problem, and exit with 2."""
    try:
        yield
    except ValueError as error:
        for problem in str(error).splitlines():
            tell(f"gvm: {problem}")
        raise typer.Exit(2) from error


def invalid_job(field: str, reason: str, fix: str = "") -> InvalidJobError:
    """The error for a job or an option with one problem. `gvm` prints it, and exits with 2."""
    return InvalidJobError([SpecProblem(field, reason, fix)])


def fail(message: str, code: int = 1) -> NoReturn:
    """Print why a command cannot go on, and exit."""
    tell(f"gvm: {message}")
    raise typer.Exit(code)


def tell(text: str) -> None:
    """Print a text to standard error, in its `printable` form."""
    typer.echo(printable(text), err=True)


def warn(warnings: Iterable[SpecProblem | str]) -> None:
    """Print each warning once, to standard error."""
    for warning in dict.fromkeys(map(str, warnings)):
        tell(f"gvm: warning: {warning}")


def new_console(*, stderr: bool = False) -> Console:
    """A console that only sends control characters to a terminal, even if FORCE_COLOR is set."""
    is_terminal = (sys.stderr if stderr else sys.stdout).isatty()
    return Console(
        stderr=stderr,
        force_terminal=is_terminal,
        width=None if is_terminal else _WIDE,
        soft_wrap=True,
        markup=False,
        highlight=False,
        emoji=False,
    )


@contextmanager
def progress(title: str) -> Iterator[Callable[[int, int], None]]:
    """A function that shows how much of a total is done: as a bar, or without a terminal as a line now and then."""
    console, due = new_console(stderr=True), time.monotonic() + _PROGRESS_SECONDS

    def write(done: int, total: int) -> None:
        nonlocal due
        if time.monotonic() >= due:
            due = time.monotonic() + _PROGRESS_SECONDS
            console.print(f"gvm: {printable(title)}: {done / max(total, 1):.0%}")

    if not console.is_terminal:
        yield write
        return
    with Progress(console=console, transient=True) as bar:
        task = bar.add_task(escape(printable(title)), total=None)
        yield lambda done, total: bar.update(task, completed=done, total=total)


def print_table(console: Console, title: str, rows: Sequence[Sequence[str]]) -> None:
    """Print a table with a header. If it is too wide for the console, it is transposed if that is narrower."""
    tables = [_table(title, rows), _table(title, list(zip(*rows, strict=True)))]
    unbounded = console.options.update(max_width=_WIDE)
    widths = [console.measure(table, options=unbounded).maximum for table in tables]
    is_turned = widths[0] > console.width and widths[1] < widths[0]
    console.print(tables[is_turned])


def _table(title: str, rows: Sequence[Sequence[str]]) -> Table:
    header, *body = rows
    shown = Table(title=title, title_justify="left")
    for name in header:
        shown.add_column(name, overflow="fold")
    for row in body:
        shown.add_row(*row)
    return shown


def printable(text: str) -> str:
    r"""The text with every character that would not show written as an escape, e.g. \x1b; new lines and tabs stay."""
    return _UNSAFE.sub(_escape_character, text)


def _escape_character(match: re.Match[str]) -> str:
    character = match[0]
    if unicodedata.category(character) not in _HIDDEN:
        return character
    return _SHORT.get(character) or character.encode("unicode_escape").decode()
