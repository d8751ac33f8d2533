"""Puts a new job's prompt together from its columns, if conventional names and the values agree. Otherwise it asks."""

import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from functools import cached_property

from gvm_cli.init.choices import MEANINGS, Choices, Naming, lists_and_series, placeholder
from gvm_cli.init.columns import (
    VERL_ANSWER,
    agrees,
    has_final_answers,
    has_long_texts,
    may_be_a_solution,
    states_the_answer,
    which_column,
)
from gvm_cli.init.plan import ANSWERS, ONLY_ANSWERS
from gvm_cli.init.question import OpenQuestionError
from gvm_cli.init.table import Table, is_one_of, text_of, texts_in
from gvm_trainer.dry_run.task.answer_kinds import recurring_labels
from gvm_trainer.dry_run.task.labels import NEARLY_ALL, labels_in, offered_labels
from gvm_trainer.prompts.cells import Row, folded, value_of

_CONTEXTS = ("context", "passage", "article", "story", "paragraph", "document", "body", "premise")
_CATEGORIES = ("source", "data_source", "license", "type", "subject", "category", "topic")
_SOLUTIONS = (*ANSWERS, "rationale", "explanation", "reasoning", "response", "completion", "cot")


def with_line_breaks(typed: str) -> str:
    r"""A template as it was typed in a shell. \n is a line break, unless it begins a command such as \neq."""
    return re.sub(r"\\n(?![a-z])", "\n", typed)


def stated_prompt(table: Table, template: str, question: str) -> tuple[str, str]:
    """The column with the questions, and the template of `--prompt-template` as the job needs it.

    Raises:
        OpenQuestionError: it has `{prompt}`, and no column is known for that.
    """
    template = with_line_breaks(template)
    if "{prompt}" not in template:
        named = [name for name in re.findall(r"{([^{}]+)}", template) if name in table.columns]
        whole = [name for name in named if isinstance(table.filled(name)[0], str) and not table.has_gaps(name)]
        whole.sort(key=lambda name: (has_long_texts(table, name), table.num_values(name)))
        question = question if question in named else next(reversed(whole), question)
        template = template.replace(f"{{{question}}}", "{prompt}")
    if not question:
        raise which_column(table, "--prompt-field", [name for name in table.columns if name != table.answer])
    lines = []
    for line in template.split("\n"):
        used = [name for name in table.columns if f"{{{name}}}" in line and name != "prompt"]
        for name in used if len(used) == 1 or "{prompt}" in line else ():  # or the gap would take another column along
            line = line.replace(f"{{{name}}}", placeholder(table, name))
        lines.append(line)
    return question, "\n".join(lines)


@dataclass(frozen=True, kw_only=True)
class Layout:
    """The columns of a data set around its question. That is empty if no column has a conventional name."""

    table: Table
    question: str
    is_question_named: bool
    is_answer_named: bool
    is_compared: bool
    """Whether a built-in reward reads the answers."""
    not_text: Collection[str]

    def template(self) -> str:
        """The template of the only reading. Raises OpenQuestionError if there is another."""
        if self.table.answer == VERL_ANSWER and self.question == "prompt":  # verl shows the model nothing else
            return "{prompt}"
        doubtful = [name for name in self._others if name not in self._settled and self._may_be_a_part(name)]
        if not self.question:
            raise self.question_about(doubtful, "no column has a usual name for the questions")
        if doubtful:
            raise self.question_about(doubtful, f"{' and '.join(doubtful)} may be part of the question")
        return self._joined([], self._choices)

    def question_about(self, doubtful: Sequence[str], reason: str) -> Exception:
        """Offers the prompt with and without these columns. It never offers solutions, or only wrong choices."""
        hidden = [name for each in self._lists if each.are_wrong for name in each.columns]
        hidden += [] if self._may_be_verdicts else self.table.named(set(_SOLUTIONS) - {"answers"})
        offered = [name for name in doubtful if name not in hidden]
        fitting = (each for each in self._lists if each.namings and set(each.columns) <= set(offered))
        choices = next(fitting, self._choices)
        listed, namings = (choices.columns, choices.namings) if choices else ([], [])
        texts = [name for name in offered if name not in listed]
        replies = {self._joined([], self._choices): "without them"} if self.question else {}
        combinations = [texts] if texts or self.question else []
        if self.question:
            combinations += [[name] for name in texts]
        for part in combinations:
            meaning = f"with {', '.join([*part, *listed])}"
            for naming in namings:
                replies.setdefault(self._joined(part, choices, naming), f"{meaning}; an answer is {MEANINGS[naming]}")
            replies.setdefault(self._joined(part, choices), meaning)
        if not replies:
            return which_column(self.table, "--prompt-field", self._others)
        values = self.table.shown([name for name in (self.question, *doubtful, self.table.answer) if name])
        advice = "Leave out whatever gives the answer away."
        typed = {template.replace("\n", r"\n"): meaning for template, meaning in replies.items()}
        return OpenQuestionError("--prompt-template", [f"{reason}:", *values, advice], typed)

    @property
    def unused(self) -> list[str]:
        """The columns that the template leaves out without a question."""
        return [name for name in self._others if name not in self._settled]

    def possible_answers(self, template: str) -> list[str]:
        """The columns that the template leaves out, except IDs, categories, lists and texts without a final answer."""
        table = self.table
        left = [name for name in self._others if not re.search(rf"{{{re.escape(name)}[}}?:.]", template)]
        left = [
            name for name in left if not (name in self._listed or is_one_of(name, _CATEGORIES) or _is_id(table, name))
        ]
        left = [name for name in left if table.num_values(name) > 1 and has_final_answers(table, name)]
        return [name for name in left if not (self._repeats_the_question(name) or agrees(table, name, self.question))]

    def _joined(self, texts: Sequence[str], choices: Choices | None, naming: Naming | None = None) -> str:
        parts = [placeholder(self.table, name) for name in (*self._contexts, *texts)]
        parts += ["{prompt}"] if self.question else []
        parts += [placeholder(self.table, name) for name in self._continuation]
        if choices:
            parts.append(choices.template(naming or (choices.namings[0] if choices.namings else "text")))
        return re.sub(r"(?<=\?})\n\n|\n\n(?={[^{}]*\?})", "\n", "\n\n".join(parts))  # a gap leaves no empty line

    @cached_property
    def _others(self) -> list[str]:
        """All columns except the question, the answer, and the rest of an object that describes the answer."""
        conversation = self.table.rows.conversation_column
        taken = [self.question, self.table.answer, *self.not_text]
        taken += [conversation] if self.question == f"{conversation}.prompt" else []
        taken += self.table.named(name for name in ANSWERS if folded(self.table.answer).startswith(f"{name}."))
        return [name for name in self.table.columns if {name, name.partition(".")[0]}.isdisjoint(taken)]

    @cached_property
    def _lists(self) -> list[Choices]:
        return lists_and_series(self.table, set(self.table.columns) - set(self._others))

    @cached_property
    def _listed(self) -> set[str]:
        conversation = self.table.rows.conversation_column
        return {name for each in self._lists for name in each.columns if name != conversation}

    @cached_property
    def _contexts(self) -> list[str]:
        named = [name for name in self.table.named(_CONTEXTS) if name in self._others]
        named = [name for name in named if has_long_texts(self.table, name) and not self._repeats_the_question(name)]
        return [name for name in named if not may_be_a_solution(self.table, name)]

    @cached_property
    def _may_be_verdicts(self) -> bool:
        """Whether the user has chosen classes as the answers, which may judge another column's answer."""
        are_classes = recurring_labels([text_of(row, self.table.answer) for row in self.table.sample])
        are_choices = self._offers_the_answers or any(each.namings for each in self._lists)
        return self.is_answer_named and bool(are_classes) and not are_choices

    @cached_property
    def _continuation(self) -> list[str]:
        """The second half of a question in Alpaca's layout."""
        named = self.table.named(["input"]) if folded(self.question) == "instruction" else []
        return [name for name in named if name in self._others and not self._repeats_the_question(name)]

    @cached_property
    def _choices(self) -> Choices | None:
        """The only list that has the name of choices, if the answers point into it in one way."""
        named = [each for each in self._lists if each.is_conventional or (self.is_answer_named and _has_answers(each))]
        named = [each for each in named if not self._are_in_question(each)]
        if len(named) != 1 or self._offers_the_answers:
            return None
        return named[0] if len(named[0].namings) == 1 or not (named[0].namings or self.is_compared) else None

    @cached_property
    def _settled(self) -> set[str]:
        """The columns that are in the prompt, and the worked solutions."""
        repeated = [name for each in self._lists if self._are_in_question(each) for name in each.columns]
        repeated += [name for name in self._others if name not in self._listed and self._repeats_the_question(name)]
        names = [name for name in self._others if is_one_of(name, _SOLUTIONS)]
        solutions = [name for name in names if folded(name) != "answers" and states_the_answer(self.table, name)]
        choices = self._choices.columns if self._choices else []
        return {*self._contexts, *self._continuation, *choices, *repeated, *solutions}

    @cached_property
    def _offers_the_answers(self) -> bool:
        """Whether the questions have labelled choices, and the answers are among those labels."""
        offered = []
        for row in self.table.sample if self.table.answer else ():
            named = [label for text in texts_in(value_of(row, self.table.answer)) for label in labels_in(text)]
            offered.append(bool(named) and set(named) <= set(offered_labels(self._asked(row))))
        return sum(offered) >= NEARLY_ALL * len(offered) > 0

    def _are_in_question(self, choices: Choices) -> bool:
        """Whether the questions have these items already, with labels if the answers need them."""
        needs_labels = choices.is_conventional and choices.namings and "text" not in choices.namings
        are_operands = not choices.name and "A" not in choices.namings  # the a and b of "Is a > b?"
        if needs_labels and not are_operands and not self._offers_the_answers:
            return False
        has_texts = [
            all(text in self._asked(row) for text in texts_in(choices.texts(row) or value_of(row, choices.columns[0])))
            for row in self.table.sample
        ]
        return sum(has_texts) >= NEARLY_ALL * len(has_texts)

    def _repeats_the_question(self, column: str) -> bool:
        """Whether the question contains the column, or it is another rendering of a question that was named."""
        pairs = [(self._asked(row), text_of(row, column)) for row in self.table.sample]
        is_rendering = self.is_question_named or column == self.table.rows.conversation_column
        return all(text in asked or (is_rendering and asked in text) for asked, text in pairs) and bool(self.question)

    def _may_be_a_part(self, column: str) -> bool:
        table = self.table
        are_names = all(isinstance(cell, str) and len(cell) <= 200 for cell in table.filled(column))
        if is_one_of(column, _CATEGORIES) and are_names and table.recurs(column):
            return False
        is_answer = is_one_of(column, ONLY_ANSWERS) or (is_one_of(column, _SOLUTIONS) and not table.recurs(column))
        if is_answer and self._may_be_verdicts and not agrees(table, column, self.question):
            return True
        is_named = folded(column).partition(".")[0] in _CONTEXTS
        return is_named or column in self._listed or has_long_texts(table, column)

    def _asked(self, row: Row) -> str:
        return text_of(row, self.question) if self.question else ""


def _has_answers(choices: Choices) -> bool:
    """Whether it is called answers, and the real answers are labels for its items."""
    return choices.name in ("answers", "answer") and bool(choices.namings) and "text" not in choices.namings


def _is_id(table: Table, column: str) -> bool:
    """Whether it is called so, or counts the rows."""
    first = [text_of(row, column) for row in table.rows.rows[:5]]
    return bool(re.search(r"(?<![a-z])(?i:id)$|[a-z]I[dD]$", column)) or first in (list("01234"), list("12345"))
