"""The marks with which a file says that a row, a message or a part of a message is not to be learned."""

import itertools
import re
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Any

from gvm_tasks.prompts.cells import Row, as_text, folded, is_empty
from gvm_tasks.prompts.rows import Rows
from gvm_trainer.sft.unusable import Remark, UnusableError

SWITCHES = {
    **dict.fromkeys(("weight", "loss", "loss_mask", "loss_scale", "train", "training"), True),
    "masked": False,
    "loss_weight": True,
}
"""The entries that say whether a message or a part is learned, each with the value for yes."""

_WEIGHTS = ("weight", "loss_weight", "sample_weight", "loss_scale")
_VERDICT = re.compile(r"(\w+_)?(correct|verified|passed|success|reward)")
_YES = ("1", "true", "yes", "good", "correct", "desirable", "chosen")
_NO = ("0", "false", "no", "bad", "incorrect", "wrong", "undesirable", "rejected")
_NUM_SEARCHED = 1000


def is_on(entries: Mapping[str, Any]) -> bool:
    """Whether no switch of a message or a part says that it is not learned.

    Raises:
        UnusableError: a switch has another value than 0, 1, false and true.
    """
    for key, yes in SWITCHES.items():
        if is_empty(entries.get(key)):
            continue
        word = _word(entries[key])
        if word not in ("0", "false", "1", "true"):
            raise UnusableError(
                f"because the {key} of a message is neither 0 nor 1", "a turn is learned fully or not at all"
            )
        if (word in ("1", "true")) != yes:
            return False
    return True


class GuessError(UnusableError):
    """A row is left out for a column whose meaning neither a format nor the job defines."""


class RowMarks:
    """The marks among `columns` that judge the rows.

    Args:
        rows: the data set.
        columns: those that the job does not use otherwise.
        responses: gives the last turn of some rows, by number.
        stated: `sft.verdictFields`, which takes the place of all guesses.
    """

    def __init__(
        self,
        rows: Rows,
        columns: Collection[str],
        responses: Callable[[], Mapping[int, str]],
        stated: Collection[str] | None,
    ) -> None:
        self._certain = [name for name in columns if _is_defined_by_format(rows, name)]
        if stated is not None:
            named = [name for name in rows.columns if folded(name) in map(folded, stated)]
            columns = self._certain = list(dict.fromkeys([*self._certain, *named]))
        self._weights = [name for name in columns if _key(name) in _WEIGHTS]
        self._binding = [name for name in columns if name in self._weights or _is_kto(rows, name, responses)]
        """Weights and the labels of KTO, which also hold for a run that has begun."""
        if stated is not None:
            self._scores, self._verdicts = list[str](), [name for name in named if name not in self._binding]
            return
        verdicts = [name for name in columns if _VERDICT.fullmatch(_key(name))]
        self._scores = [name for name in verdicts if _is_unbounded(rows, name)]
        self._verdicts = [name for name in verdicts if name not in self._scores and not _is_said(rows, name, responses)]

    def check(self, cells: Row) -> None:
        """Raise UnusableError if the row is marked as not to be learned."""
        if error := self._refusal(self._binding, cells):
            raise error

    def wrong(self, cells: Row) -> UnusableError | None:
        """Why the row is left out, if a verdict such as `is_correct: false` says that its response is wrong."""
        return self._refusal(self._verdicts, cells)

    def remarks(self, cells: Row) -> Iterator[Remark]:
        """The marks that have no effect. A reward model's score below 0 need not be a bad one."""
        for name in self._weights:
            if _word(cells.get(name)) not in ("", *_YES):
                fix = "repeat the rows that should count more"
                yield f"learned like all others, although their {name} is not 1", fix
        for name in self._scores:
            if mark := _bad_mark(name, cells):
                fix = "if their responses are bad, remove these rows, or give them weight: 0"
                yield f"learned in spite of the mark {mark}", fix

    def _refusal(self, columns: Collection[str], cells: Row) -> UnusableError | None:
        marked = [name for name in columns if _bad_mark(name, cells)]
        if not marked:
            return None
        name = next((name for name in marked if name in self._certain), marked[0])
        fault = f"because of the mark {_bad_mark(name, cells)}"
        if name in self._certain:
            return UnusableError(fault, "")
        fix = (
            f"list the columns that judge the responses in spec.sft.verdictFields, as in [{name}], or write [] for none"
        )
        return GuessError(fault, fix)


def _is_defined_by_format(rows: Rows, column: str) -> bool:
    """Whether it is a mark in another trainer's files. A `weight` may be in kilograms, and a `label` a class."""
    words = (_word(row.get(column)) for row in itertools.islice(rows.rows, _NUM_SEARCHED))
    if _key(column) == "weight":
        return all(re.fullmatch(r"|1|0(\.\d+)?|true|false", word) for word in words)
    if _key(column) == "label":  # TRL's unpaired preferences
        return {"prompt", "completion"} <= set(map(folded, rows.columns))
    return _key(column) in (*_WEIGHTS, "kto_tag")


def _is_unbounded(rows: Rows, column: str) -> bool:
    """Whether it has other negative numbers than −1, and so no value that stands for wrong."""
    words = (_word(row.get(column)) for row in itertools.islice(rows.rows, _NUM_SEARCHED))
    return any(re.match(r"-\d", word) and word != "-1" for word in words)


def _is_kto(rows: Rows, column: str, responses: Callable[[], Mapping[int, str]]) -> bool:
    """Whether it is `kto_tag`, or a boolean `label` that does not just repeat the responses, as false does "No, …"."""
    if _key(column) != "label":
        return _key(column) == "kto_tag"
    if not any(_word(row.get(column)) in ("true", "false") for row in itertools.islice(rows.rows, _NUM_SEARCHED)):
        return False
    return not _is_said(rows, column, responses)


def _is_said(rows: Rows, column: str, responses: Callable[[], Mapping[int, str]]) -> bool:
    """Whether the responses repeat the column, which then judges something in the question."""
    pairs = [(_word(rows.rows[number - 1].get(column)), text) for number, text in responses().items()]
    return len({label for label, _ in pairs}) > 1 and all(itertools.starmap(_says, pairs))


def _says(label: str, response: str) -> bool:
    """Whether the response begins or ends with what the label says."""
    words = re.findall(r"\w+", response.casefold())
    said = (
        ("true", "yes", "correct") if label in _YES else ("false", "no", "incorrect", "wrong") if label in _NO else ()
    )
    return any(word in said for word in (*words[:1], *words[-1:]))


def _bad_mark(column: str, cells: Row) -> str:
    """How a warning names a row's judgement, such as "label: false". "" unless it is a bad one."""
    word = _word(cells.get(column))
    if re.match(r"-\d", word):
        return f"{column} < 0"
    return f"{column}: {word}" if word in _NO else ""


def _key(name: str) -> str:
    """is_correct for "Is Correct" and isCorrect."""
    return folded(re.sub(r"[ -]+|(?<=[a-z])(?=[A-Z])", "_", name.strip()))


def _word(value: Any) -> str:
    """A value as JSON writes it, whichever format it comes from: FALSE is false, and 0,00 or 0E+00 is 0."""
    word = "" if is_empty(value) else str(value).strip().casefold()
    is_number = re.fullmatch(r"[+-]?\d+([.,]\d*)?(e[+-]?\d+)?", word)
    return as_text(float(word.replace(",", "."))) if is_number else word
