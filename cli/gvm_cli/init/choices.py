"""Writes the part of the template with the choices, labelled in the way in which the answers count them."""

import string
import sys

import typer

from gvm_api.figures.wording import quoted
from gvm_cli.terminal import printable
from gvm_trainer.dry_run.task.choices import Choices, Naming, as_label, labels_in
from gvm_trainer.prompts.cells import value_of
from gvm_trainer.prompts.template import OPTIONAL

_READINGS: dict[Naming, str] = {"text": "the choice itself", "0": "counted from 0", "1": "counted from 1"}


def choices_template(choices: Choices, question: str) -> tuple[str, list[str]]:
    """The template's text, and the notes for the user. `question` is a column."""
    naming, notes = _naming(choices, question)
    if choices.has_other_answers:
        notes.append(
            f"Some answers are neither a choice in {', '.join(choices.columns)} nor its label; check that the prompt "
            "tells the model how to answer."
        )
    return _listing(choices, naming) + _request(choices, naming), notes


def _naming(choices: Choices, question: str) -> tuple[Naming, list[str]]:
    """If the answers allow several, a user at a terminal is asked. A script gets the usual one, and a warning."""
    naming: Naming = choices.namings[0] if choices.namings else "text"
    if naming == "0" and "1" in choices.namings and choices.suffixes[:1] == ["1"]:
        naming = "1"
    columns = ", ".join(choices.columns)
    if doubt := _doubt(choices, question):
        if not _has_terminal():
            other = next(other for other in choices.namings if other != naming)
            return naming, [
                f"Warning: {doubt} The job takes it as {_READINGS[naming]}. If that is wrong, wrong choices are "
                f"rewarded: run gvm init in a terminal, or write {_listing(choices, other)!r} in promptTemplate."
            ]
        naming = _ask(doubt, choices.namings)
    is_counted = naming in ("0", "1")
    return naming, [f"The answers are taken for positions in {columns}, {_READINGS[naming]}."] if is_counted else []


def _doubt(choices: Choices, question: str) -> str:
    """A row whose correct choice depends on the naming. Empty if there is none."""
    if len(choices.namings) < 2 or not set(choices.namings) <= _READINGS.keys():
        return ""
    for row, answer in choices.answered():
        label, texts = as_label(answer), dict(enumerate(choices.texts(row)))
        if not label.isdigit():
            continue
        meant = {way: answer if way == "text" else texts.get(int(label) - int(way)) for way in choices.namings}
        if None not in meant.values() and len(set(meant.values())) > 1:
            readings = " or ".join(f"{quoted(text, 60)} ({_READINGS[way]})" for way, text in meant.items())
            return f"The answer {answer} to {quoted(value_of(row, question), 200)} can mean {readings}."
    return ""


def _has_terminal() -> bool:
    return sys.stdin is not None and sys.stdin.isatty()


def _ask(doubt: str, namings: list[Naming]) -> Naming:
    typer.echo(printable(doubt))
    options = "; ".join(f"{naming}: {_READINGS[naming]}" for naming in namings)
    while (reply := typer.prompt(f"Which is right? ({options})").strip()) not in namings:
        typer.echo(f"Reply with {' or '.join(namings)}.")
    return namings[namings.index(reply)]


def _listing(choices: Choices, naming: Naming) -> str:
    columns = choices.columns
    if not choices.suffixes:
        return f"{{{columns[0]}:{naming}}}" if naming in ("A", "0", "1") else f"{{{columns[0]}}}"
    numbers = [str(number) for number in range(len(columns) + 1)]
    labels = {"A": list(string.ascii_uppercase), "0": numbers, "1": numbers[1:], "column": columns}
    pairs = zip(labels.get(naming, choices.suffixes), columns, strict=False)
    return "\n".join(f"{label}. {{{column}{OPTIONAL if choices.has_gaps(column) else ''}}}" for label, column in pairs)


def _request(choices: Choices, naming: Naming) -> str:
    several = next((answer for _, answer in choices.answered() if len(labels_in(answer)) > 1), "")
    if several and naming != "text":
        example = several[: several.index(labels_in(several)[1])].replace(several[0], "X") + "Y"
        return f"\n\nAnswer with the letters of all correct choices, in alphabetical order and in the form {example}."
    if naming == "text" or (naming == "A" and choices.suffixes[:1] == ["A"]):
        return ""
    kind = {"A": "letter", "0": "number", "1": "number"}.get(naming, "label")
    if naming == "own" and all(as_label(answer).isalpha() for _, answer in choices.answered()):
        kind = "letter"
    return f"\n\nAnswer with the {kind} of the correct choice."
