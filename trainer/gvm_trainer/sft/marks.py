"""The marks with which a file says that a row, a message or a part of a message is not to be learned."""

import itertools
import re
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Any

from gvm_tasks.prompts.cells import Row, as_text, folded, is_empty, value_of
from gvm_tasks.prompts.rows import Rows
from gvm_trainer.sft.unusable import Remark, UnusableError

SWITCHES = {
    **dict.fromkeys(("weight", "loss", "loss_mask", "loss_scale", "train", "training"), True),
    "masked": False,
    "loss_weight": True,
}
"""The entries that say whether a message or a part is learned, each with the value for yes."""
_LIKE_A_SWITCH = re.compile(r"loss|mask|weight|train|learn|ignore|skip|label", re.IGNORECASE)

_KTO_TAG, _LABEL = "kto_tag", "label"
_WEIGHTS = ("weight", "loss_weight", "sample_weight", "loss_scale")
_VERDICT = re.compile(
    r"(\w+_)?(correct|correctness|valid|verified|passed|success|successful|solved|resolved|accepted|desirable|good)"
    r"|correctness_\w+|(should_)?train|loss|keep"
)
_OPPOSITE_VERDICT = re.compile(r"(is_)?(incorrect|wrong|invalid|failed|rejected|undesirable|bad|masked|skip|ignore)")
_REWARD = re.compile(r"(\w+_)?reward")
_SCORE = re.compile(r"label|score|acc|accuracy")
_BOOLEANS = {"true": True, "false": False}
_ANSWERS = {**_BOOLEANS, "yes": True, "no": False}
_TRUTHS = {
    **_ANSWERS,
    **dict.fromkeys(("good", "correct", "desirable", "chosen"), True),
    **dict.fromkeys(("bad", "incorrect", "wrong", "undesirable", "rejected"), False),
}
_UNSIGNED_NUMBER = r"\d[\d.e+-]*"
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


class RowMarks:
    """The marks among `columns` that judge the rows. `responses` gives the last turn of some rows, by number."""

    def __init__(self, rows: Rows, columns: Collection[str], responses: Callable[[], Mapping[int, str]]) -> None:
        self._binding: list[str] = []
        """The columns whose meaning a format defines: KTO's `label` and `kto_tag`, and weights."""
        self._doubtful: list[str] = []
        for name in _scalar_columns(rows, columns):
            key, is_nested = _key(name), "." in name
            if key in (_KTO_TAG, *_WEIGHTS) and not is_nested:
                self._binding.append(name)
            elif _REWARD.fullmatch(key):
                self._doubtful.append(name)
            elif _SCORE.fullmatch(key) or (_is_verdict(key) and not (key == "rejected" and rows.has("chosen"))):
                words = {_word(value_of(row, name)) for row in itertools.islice(rows.rows, _NUM_SEARCHED)} - {""}
                has_booleans = bool(words & _BOOLEANS.keys())
                is_binary = has_booleans or words <= {*_TRUTHS, "1", "0", "-1"}
                is_kto = has_booleans and key == _LABEL and not is_nested
                if is_binary and not _is_class(rows, name, responses(), may_be_category=key == _LABEL):
                    (self._binding if is_kto else self._doubtful).append(name)

    def check(self, cells: Row) -> None:
        """Raise UnusableError if the row is marked as not to be learned."""
        for name in self._binding:
            if mark := _bad_mark(name, value_of(cells, name)):
                raise UnusableError(f"because of the mark {mark}", "if that column means something else, rename it")

    def remarks(self, cells: Row) -> Iterator[Remark]:
        """The marks that have no effect: weights other than 0 and 1, and those that no format defines.

        `is_correct`, for example, may be about a solution in the question.
        """
        for name in self._binding:
            word = _word(value_of(cells, name))
            if _key(name) in _WEIGHTS and word != "1" and re.fullmatch(_UNSIGNED_NUMBER, word):
                yield Remark(
                    f"learned like all others, although their {name} is not 1",
                    "a row is learned fully or not at all, so repeat the rows that should count more",
                    word,
                )
        for name in self._doubtful:
            if mark := _bad_mark(name, value_of(cells, name)):
                yield Remark(
                    f"learned in spite of the mark {mark}",
                    "if their responses are bad, remove these rows, or give them weight: 0",
                )


def unheeded_marks(entries: Mapping[str, Any], *, heeded: Collection[str] = SWITCHES) -> Iterator[str]:
    """The keys of a message, a part or a tool call that may be meant to leave it out, but have no effect there."""
    for key, value in entries.items():
        if key in heeded or value is None:
            continue
        is_judgement = _is_verdict(key) or _key(key) == _KTO_TAG or _SCORE.fullmatch(_key(key))
        if _LIKE_A_SWITCH.search(key) or (is_judgement and _bad_mark(key, value)):
            yield key
        elif key in ("metadata", "meta") and isinstance(value, dict):
            yield from (f"{key}.{entry}" for entry in unheeded_marks(value, heeded=()))


def _is_verdict(key: str) -> bool:
    """Whether a column or a key has the name of a judgement."""
    return any(pattern.fullmatch(_key(key)) for pattern in (_VERDICT, _OPPOSITE_VERDICT, _REWARD))


def _bad_mark(name: str, value: Any) -> str:
    """How a warning names a judgement, such as "label: false". "" unless it is a bad one."""
    word = _word(value)
    if re.fullmatch(f"-{_UNSIGNED_NUMBER}", word):
        return f"{name} < 0"
    is_bad = _truth(word) is bool(_OPPOSITE_VERDICT.fullmatch(_key(name)))
    return f"{name}: {word}" if is_bad else ""


def _key(name: str) -> str:
    """is_correct for "Is Correct", isCorrect and metadata.is_correct."""
    return folded(re.sub(r"[ -]+|(?<=[a-z])(?=[A-Z])", "_", name.rpartition(".")[2].strip()))


def _word(value: Any) -> str:
    """A value as JSON writes it, whichever format it comes from: FALSE is false, and 0,00 or 0E+00 is 0."""
    word = "" if is_empty(value) else str(value).strip().casefold()
    is_number = re.fullmatch(r"[+-]?\d+([.,]\d*)?(e[+-]?\d+)?", word)
    return as_text(float(word.replace(",", "."))) if is_number else word


def _truth(word: str) -> bool | None:
    return {"1": True, "0": False}.get(word, _TRUTHS.get(word))


def _scalar_columns(rows: Rows, columns: Collection[str]) -> Iterator[str]:
    """The columns, with those of objects replaced by their entries, such as metadata.reward."""
    first_rows = list(itertools.islice(rows.rows, _NUM_SEARCHED))
    for name in columns:
        objects = [row[name] for row in first_rows if isinstance(row.get(name), dict)]
        yield from dict.fromkeys(f"{name}.{key}" for entries in objects for key in entries) or [name]


def _is_class(rows: Rows, column: str, responses: Mapping[int, str], *, may_be_category: bool) -> bool:
    """Whether the column has what the responses say: "No, …" for false, or for a category always "negative" for 0."""
    pairs = [(_word(value_of(rows.rows[number - 1], column)), text.casefold()) for number, text in responses.items()]
    labels = {label for label, _ in pairs}
    if len(labels) < 2:
        return False
    if all(_truth(label) in _outer_truths(text) for label, text in pairs):
        return True
    has_one_text_each = len(set(pairs)) == len({text for _, text in pairs}) == len(labels) < len(pairs)
    return may_be_category and has_one_text_each and not labels & _TRUTHS.keys()


def _outer_truths(text: str) -> set[bool]:
    words = re.findall(r"\w+", text)
    return {_ANSWERS[word] for word in (*words[:1], *words[-1:]) if word in _ANSWERS}
