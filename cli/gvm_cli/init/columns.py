"""Finds the columns with questions and answers, and the others that belong to the question."""

import itertools
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from gvm_cli.init.choices import choices_template
from gvm_cli.init.plan import ANSWERS, QUESTIONS
from gvm_trainer.dry_run.task.choice_columns import answers_to_any_choices, find_choices, pointing_columns
from gvm_trainer.dry_run.task.choices import NEARLY_ALL, Choices, as_label, labels_in, offered_labels
from gvm_trainer.prompts.cells import Row, folded, is_empty, value_of
from gvm_trainer.prompts.rows import Rows

_VERL_ANSWER = "reward_model.ground_truth"
_BEFORE = (
    *("background", "context", "scenario", "story", "article", "passage", "paragraph", "document", "body", "table"),
    "premise",
)
_AFTER = ("input", "hypothesis", "question", "query")
_NUM_SAMPLED = 1000


def choose_columns(rows: Rows, *, question: str, answer: str, needs_answer: bool) -> tuple[str, str]:
    """The columns given as options, or else those of verl's layout, or the first of the usual names, in any case.

    The answer's is empty if there is none, and none is needed.

    Raises:
        ValueError: a given column does not exist, or none has a usual name.
    """
    if not question and (conversation := rows.conversation_column) and not _columns_named(rows, QUESTIONS[:-1]):
        question = f"{conversation}.prompt"
        answer = answer or ("" if _columns_named(rows, ANSWERS) else f"{conversation}.answer")
    is_verl = rows.has(_VERL_ANSWER)
    given, question = (
        question,
        _choose("--prompt-field", question, ("prompt", *QUESTIONS) if is_verl else QUESTIONS, rows),
    )
    question = question if given else _text_entry(rows, question)
    answer = answer or (_VERL_ANSWER if is_verl else _answer_to_choices(rows, question) if needs_answer else "")
    has_none = not (needs_answer or answer or _columns_named(rows, ANSWERS))
    return question, "" if has_none else _choose("--answer-field", answer, ANSWERS, rows)


def _text_entry(rows: Rows, column: str) -> str:
    """The column, or if it has objects with only one text, such as a question beside its choices, that entry."""
    cell = value_of(rows.rows[0], column)
    if not isinstance(cell, dict):
        return column
    texts = [entry for entry, value in cell.items() if isinstance(value, str) and not as_label(value)]
    return f"{column}.{texts[0]}" if len(texts) == 1 else _choose("--prompt-field", "", (), rows)


def _answer_to_choices(rows: Rows, question: str) -> str:
    """The column that says which choice is correct, if no usual column has the answers, or if that has the choices.

    Raises:
        ValueError: the values do not decide.
    """
    listed = _choose("--answer-field", "", ANSWERS, rows) if _columns_named(rows, ANSWERS) else ""
    certain, possible = (
        pointing_columns(rows, listed, question=question)
        if listed
        else (answers_to_any_choices(rows, question=question), [])
    )
    picks = {tuple(choices.position(answer, row) for row, answer in choices.answered()) for choices in certain}
    if len(picks) == 1:  # several columns may say the same, as a letter and as a text
        usual = _columns_named(rows, ANSWERS)
        return min(certain, key=lambda choices: (not choices.needs_labels, choices.answer not in usual)).answer
    if listed and (names := [choices.answer for choices in certain] or possible):
        raise ValueError(
            f"--answer-field is required here, because the lists in {listed!r} may be choices, of which "
            f"{' or '.join(map(repr, names))} marks the correct one; name a column with the correct choice, its letter "
            f"or its position, or give --answer-field {listed} if every item is correct"
        )
    return ""


def other_question_columns(rows: Rows, *, taken: Sequence[str]) -> list[str]:
    """The columns with a usual name for questions that are not `taken`."""
    columns = [
        f"{name}.prompt" if name == rows.conversation_column else name for name in _columns_named(rows, QUESTIONS)
    ]
    return [
        name for name in columns if name not in taken and not any(is_empty(value_of(row, name)) for row in rows.rows)
    ]


def _choose(option: str, wanted: str, usual: Sequence[str], rows: Rows) -> str:
    if wanted and (wanted in rows.columns or ("." in wanted and rows.has(wanted))):
        return wanted
    candidates = _columns_named(rows, usual)
    if wanted or not candidates:
        problem = f"{option}: {wanted!r} is not a column of the file" if wanted else f"{option} is required here"
        raise ValueError(f"{problem}; choose one of the columns {_list_columns(rows)}{rows.hint}")
    return next(
        (name for name in candidates if not all(is_empty(value_of(row, name)) for row in rows.rows)), candidates[0]
    )


def _columns_named(rows: Rows, names: Sequence[str]) -> list[str]:
    by_name = {folded(name): name for name in reversed(rows.columns)}
    return [by_name[name] for name in names if name in by_name]


def _list_columns(rows: Rows) -> str:
    """The names of all columns and nested fields, for a message. The unnamed index of pandas is left out."""
    first = rows.rows[0]
    entries = [f"{name}.{entry}" for name, value in first.items() if isinstance(value, dict) for entry in value]
    return ", ".join([*filter(None, rows.columns), *entries[:20]])


@dataclass(kw_only=True)
class TemplateBuilder:
    """Puts the parts of a question together: what it is about, the question, and the choices."""

    rows: Rows
    question: str
    answer: str
    images: Sequence[str] = ()
    """Columns that must not become text."""
    notes: list[str] = field(default_factory=list)

    def build(self) -> str:
        """The prompt template. Raises ValueError if the question continues in a column that only some rows have."""
        before, after = ([f"{{{name}}}" for name in self._usable_columns(names)] for names in (_BEFORE, _AFTER))
        return "\n\n".join([*before, "{prompt}", *after, *self._choices(self._candidates())])

    def build_with_choices(self) -> str:
        """The template for a question that the user has named. It adds a context, and choices that the answers name."""
        before = [f"{{{name}}}" for name in self._usable_columns(_BEFORE)]
        return "\n\n".join([*before, "{prompt}", *self._choices([each for each in self._candidates() if each.namings])])

    def _candidates(self) -> list[Choices]:
        return find_choices(self.rows, question=self.question, answer=self.answer, taken=self.images)

    def _choices(self, candidates: Sequence[Choices]) -> list[str]:
        for choices in candidates:
            needed = choices.columns[:2]  # a row may have fewer choices than others
            if all(map(self._is_filled, needed)) and not self._are_offered(choices):
                template, notes = choices_template(choices, self.question)
                self.notes += notes
                return [template]
        return []

    def _are_offered(self, choices: Choices) -> bool:
        """Whether the questions have the choices already, under the labels that the answers use."""
        if not choices.needs_labels:
            return all(map(self._is_in_question, choices.columns))
        may_be_operands = all(len(name) == 1 for name in choices.columns)  # the a and b of "Is a > b?"
        offered = []
        for row, answer in itertools.islice(choices.answered(), _NUM_SAMPLED):
            question = self._question(row)
            labels, texts = offered_labels(question), choices.texts(row) or [str(value_of(row, choices.columns[0]))]
            is_operand = may_be_operands and not labels and answer.isdigit()
            has_label = is_operand or any(label in labels for label in labels_in(answer))
            offered.append(has_label and all(text in question for text in texts))
        return sum(offered) >= NEARLY_ALL * len(offered)

    def _question(self, row: Row) -> str:
        question = value_of(row, self.question)
        messages = question if isinstance(question, list) else []
        return " ".join(str(turn.get("content")) for turn in messages if isinstance(turn, dict)) or str(question)

    def _usable_columns(self, names: Sequence[str]) -> list[str]:
        taken = (self.question, self.answer, *self.images)
        others = [  # neither these, nor an object that contains one of them
            name
            for name in _columns_named(self.rows, names)
            if not any(f"{each}.".startswith(f"{name}.") for each in taken)
        ]
        return [name for name in others if self._is_filled(name) and not self._is_in_question(name)]

    def _rows_with_answer(self) -> Iterator[Row]:
        return (row for row in self.rows.rows if not (self.answer and is_empty(value_of(row, self.answer))))

    def _is_filled(self, column: str) -> bool:
        are_empty = [is_empty(value_of(row, column)) for row in self._rows_with_answer()]
        if 0 < (num_empty := sum(are_empty)) < len(are_empty):
            if (folded(self.question), folded(column)) == ("instruction", "input"):  # Alpaca's layout
                raise ValueError(
                    "--prompt-field is required here, because some questions continue in the column input; join the "
                    "two in a column of their own, or give --prompt-field instruction to leave the rest out"
                )
            self.notes.append(
                f"The column {column} looks like part of the question, but is empty in {num_empty} of "
                f"{len(are_empty)} rows; fill it in, or join the two in a column of their own."
            )
        return num_empty == 0

    def _is_in_question(self, column: str) -> bool:
        for row in itertools.islice(self._rows_with_answer(), _NUM_SAMPLED):
            text, value = self._question(row), value_of(row, column)
            parts = value if isinstance(value, list) else [value]
            if not all(is_empty(part) or str(part).strip() in text for part in parts):
                return False
        return True
