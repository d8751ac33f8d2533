"""What `gvm init` asks if the data has several readings. Each reply is the value of an option."""

import shlex
import sys
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from itertools import islice

import typer

from gvm_cli.init.plan import DataOptions
from gvm_cli.terminal import printable, tell

MOST_REPLIES = 3


class OpenQuestionError(Exception):
    """Only the user can say what `option` is.

    `doubt` has the lines that show why. `replies` has possible values, the likeliest first, each with its
    meaning. Only the first `MOST_REPLIES` are offered.
    """

    def __init__(self, option: str, doubt: Sequence[str], replies: Mapping[str, str]) -> None:
        super().__init__(option)
        self.option, self.doubt, self.replies = option, doubt, dict(islice(replies.items(), MOST_REPLIES))
        self.is_free = option != "--answer-parts"


def with_replies[Plan](plan: Callable[[DataOptions], Plan], options: DataOptions, command: Sequence[str]) -> Plan:
    """The plan, once the user has replied to all its questions. `command` is what the user has typed."""
    while True:
        try:
            return plan(options)
        except OpenQuestionError as question:
            options = replace(options, **{question.option[2:].replace("-", "_"): _ask(question, command)})


def _ask(question: OpenQuestionError, command: Sequence[str]) -> str:
    """The user's reply. Without a terminal, it prints `command` with each reply, and exits with 2."""
    first, *values = question.doubt
    if not _has_terminal():
        lines = [f"gvm: {question.option} is required here, because {first}", *values, "Run one of these, or adapt it:"]
        for reply, meaning in question.replies.items():
            lines += [f"  # {meaning}", f"  {shlex.join([*command, question.option, reply])}"]
        tell("\n".join(lines))
        raise typer.Exit(2)
    numbered = {str(number): reply for number, reply in enumerate(question.replies, start=1)}
    menu = [f"{number}) {reply or "''"}    ({question.replies[reply]})" for number, reply in numbered.items()]
    typer.echo(printable("\n".join([f"{question.option} is needed, because {first}", *values, *menu])))
    while True:
        typed: str = typer.prompt("A number" + f", or your own {question.option}" * question.is_free).strip()
        if typed in numbered or typed in question.replies or (question.is_free and typed and not typed.isdigit()):
            return numbered.get(typed, typed)


def _has_terminal() -> bool:
    return sys.stdin is not None and sys.stdin.isatty()
