"""A few hundred rows of a data set, each with the messages that the model gets and the form that they ask for."""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any, NamedTuple

from gvm_checks.dry_run.task.answer_kinds import AnswerKind, answer_kind, final_answer, recurring_labels
from gvm_checks.dry_run.task.forms import BARE, Form, recurring_forms, requested_form
from gvm_tasks.prompts.cells import Message
from gvm_tasks.prompts.problems import Problem, Problems
from gvm_tasks.prompts.template import apply_template, with_system_prompt
from gvm_tasks.rewards.choices import offered_choices
from gvm_tasks.rewards.math.grammar import split_choice

CHANCE = 0.05
"""The share of rows in which a rule may apply by chance, as when a question's last number is its answer."""
_NUM_SAMPLED, _MOST_COUNTED = 500, 100_000
_END_CHARACTERS = 3000
"""Instructions stand at the start or the end of a long message."""


class TaskRow(NamedTuple):
    """A row as the model gets it, before the chat template."""

    problem: Problem
    messages: list[Message]
    text: str
    """What the system and the user say."""
    form: Form | None
    """The form in which the prompt asks for the answer. None if no such request was recognised."""
    final: str
    """The first correct answer, without a solution around it. Empty if there is none."""
    kind: AnswerKind

    @property
    def choices(self) -> dict[str, str]:
        """The texts of the prompt's choices by their letters. Empty unless it has at least A and B."""
        choices = offered_choices(self.text)
        return choices if "A" in choices else {}  # (a) and (b) are more often parts of a task


class Repeats(NamedTuple):
    """How often the prompts of a data set recur."""

    num_rows: int
    num_prompts: int
    conflicts: list[tuple[int, int]]
    """Numbers of an earlier and a later row that have the same prompt and different answers."""


@dataclass(frozen=True)
class Task:
    """The problems of a data set, and the system prompt that its job adds."""

    problems: Problems
    system_prompt: str | None = None

    @cached_property
    def rows(self) -> list[TaskRow]:
        """Rows with different prompts, from all parts of the data set."""
        return list(map(self.row, self._sample))

    @cached_property
    def forms(self) -> set[Form]:
        """The forms of the answer that recur in the prompts."""
        return recurring_forms([_prompt_text(self._messages(problem)) for problem in self._sample])

    @cached_property
    def repeats(self) -> Repeats:
        """Repeated prompts among the first rows. With images, which would have to be decoded, only a few are read."""
        numbers = self.problems.rows.numbers[: _NUM_SAMPLED if self.problems.images else _MOST_COUNTED]
        first_rows: dict[int, tuple[int, Any]] = {}
        num_rows, conflicts = 0, list[tuple[int, int]]()
        for num_rows, problem in enumerate(filter(None, map(self.problems.at, numbers)), start=1):  # noqa: B007
            prompt = hash((problem.texts, repr(problem.tools), repr(problem.variables)))
            number, first = first_rows.setdefault(prompt, (problem.number, problem.answer))
            if first != problem.answer and _result(first) != _result(problem.answer):
                conflicts.append((number, problem.number))
        return Repeats(num_rows, len(first_rows), conflicts)

    def row(self, problem: Problem) -> TaskRow:
        """Any problem of the data set as the model gets it."""
        messages = self._messages(problem)
        text, final = _prompt_text(messages), final_answer(problem.answer)
        form = requested_form(text, self.forms)
        if form and final.startswith(("{", form.before.strip() or "{")):  # the answer includes its form
            form = BARE
        elif form and messages[-1]["role"] == "assistant" and messages[-1]["content"].rstrip().endswith(form.before):
            form = Form("", form.after)  # the response continues that message
        kind = answer_kind(problem.answer, " ".join(problem.texts))
        is_given = kind == "open" and (final in self.labels or (form == BARE and not final.startswith("{")))
        row = TaskRow(problem, messages, text, form, final, "plain" if is_given else kind)
        # Only `math` takes both "B" and "Oslo" for "B. Oslo".
        return row._replace(kind="mathematics") if split_choice(final[:200])[0] in row.choices else row

    def where(self, rows: Sequence[TaskRow]) -> str:
        """How a message counts some of the sampled rows."""
        return (
            f"in {len(rows)} of {len(self.rows)} rows tried, first {self.problems.rows.where(rows[0].problem.number)}"
        )

    @cached_property
    def _sample(self) -> list[Problem]:
        numbers = self.problems.chosen or list(self.problems.spread(_NUM_SAMPLED).values())
        return list(filter(None, map(self.problems.at, numbers[:_NUM_SAMPLED])))

    @cached_property
    def labels(self) -> list[str]:
        """See `recurring_labels`."""
        return recurring_labels([final_answer(problem.answer) for problem in self._sample])

    def _messages(self, problem: Problem) -> list[Message]:
        question = problem.question
        messages = [{"role": "user", "content": question}] if isinstance(question, str) else question
        # As for the many chat templates that do not know the role.
        messages = [
            {**message, "role": "system"} if message["role"] == "developer" else message for message in messages
        ]
        values = dict(zip((each.name for each in self.problems.placeholders), problem.values, strict=True))
        return with_system_prompt(apply_template(messages, self.problems.template, values), self.system_prompt)


def _result(answer: Any) -> str:
    return final_answer(answer).casefold() or str(answer)


def _prompt_text(messages: Sequence[Message]) -> str:
    texts = [message["content"] for message in messages if message["role"] in ("system", "user")]
    spoken = "\n".join(
        text if len(text) <= 2 * _END_CHARACTERS else f"{text[:_END_CHARACTERS]}\n{text[-_END_CHARACTERS:]}"
        for text in texts
    )
    return re.sub(r"[^\S\n]", " ", spoken.replace("\r\n", "\n"))  # French has no-break spaces before colons
