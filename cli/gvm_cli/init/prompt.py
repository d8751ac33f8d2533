"""Puts a new job's prompt together from its columns, if conventional names and the values agree. Otherwise it asks."""

import re
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import chain

from gvm_checks.dry_run.task.labels import NEARLY_ALL, labels_in, offered_labels
from gvm_cli.init.choices import MEANINGS, Choices, Naming, lists_and_series, placeholder
from gvm_cli.init.columns import VERL_ANSWER, has_long_texts, may_be_a_solution, which_column
from gvm_cli.init.other_columns import (
    SOLUTIONS,
    cannot_matter,
    gives_the_answer_away,
    is_in_question,
    is_likely_needed,
    is_metadata,
)
from gvm_cli.init.plan import ANSWERS, ONLY_ANSWERS
from gvm_cli.init.question import MOST_REPLIES, OpenQuestionError
from gvm_cli.init.table import Table, is_one_of, text_of, texts_in
from gvm_tasks.prompts.cells import folded, value_of

_CONTEXTS = ("context", "passage", "article", "story", "paragraph", "document", "body", "premise")


def with_line_breaks(typed: str) -> str:
    r"""A template as it was typed in a shell. \n is a line break, unless it begins a TeX command such as \neq."""
    return re.sub(r"\\n(?!(?:e|eq|eg|u|ot|otin|abla|mid|leq|geq|ewline)\b(?!:))", "\n", typed)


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
        whole.sort(key=lambda name: not gives_the_answer_away(table, name))
        question = question if question in named else next(reversed(whole), question)
        template = template.replace(f"{{{question}}}", "{prompt}")
    if not question:
        raise _which_has_the_questions(table, table.columns)
    lines = []
    for line in template.split("\n"):
        used = [name for name in table.columns if f"{{{name}}}" in line and name != "prompt"]
        for name in used if len(used) == 1 or "{prompt}" in line else ():  # or the gap would take another column along
            line = line.replace(f"{{{name}}}", placeholder(table, name))
        lines.append(line)
    return question, "\n".join(lines)


def _which_has_the_questions(table: Table, columns: Sequence[str]) -> Exception:
    possible = [name for name in columns if name != table.answer and not gives_the_answer_away(table, name)]
    return which_column(table, "--prompt-field", possible)


@dataclass(frozen=True, kw_only=True)
class Layout:
    """The columns of a data set around its question. That is empty if no column has a conventional name."""

    table: Table
    question: str
    is_answer_named: bool
    is_compared: bool
    """Whether a built-in reward reads the answers."""
    not_text: Collection[str]

    def template(self) -> str:
        """The template of the only reading. Raises OpenQuestionError if there is another."""
        if self.table.answer == VERL_ANSWER and self.question == "prompt":  # verl shows the model nothing else
            return "{prompt}"
        table, question = self.table, self.question
        named = [each.columns for each in self._lists if each.is_conventional]
        choices = [name for columns in named if not is_in_question(table, columns, question) for name in columns]
        doubtful = [name for name in self.unused if name in choices or not cannot_matter(table, name, question)]
        if not self.question:
            raise self.question_about(doubtful, "no column has a usual name for the questions")
        if doubtful:
            raise self.question_about(doubtful, f"{' and '.join(doubtful)} may be part of the question")
        return self._joined([], self._choices)

    def only_text(self) -> str:
        """The only column that is left for the questions, beside answers and metadata. Empty if there are more."""
        if len(self.telling) != 1 or is_one_of(name := self.telling[0], SOLUTIONS):
            return ""
        has_words = all(isinstance(cell, str) and any(map(str.isalpha, cell)) for cell in self.table.filled(name))
        return name if has_words else ""

    def question_about(self, doubtful: Sequence[str], reason: str) -> Exception:
        """Offers the prompt with and without these columns, but never with one that states the answer."""
        may_judge = self.is_answer_named and self.table.recurs(self.table.answer)
        solutions = [name for name in doubtful if is_one_of(name, SOLUTIONS) and has_long_texts(self.table, name)]
        solutions += self.table.named(set(ONLY_ANSWERS) - {"answers"})
        revealing = self.revealing(doubtful)
        offered = [name for name in doubtful if (may_judge or name not in solutions) and name not in revealing]
        if not (replies := self._replies(offered)):
            return _which_has_the_questions(self.table, self.others)
        lines = self.table.shown([name for name in (self.question, *doubtful, self.table.answer) if name])
        if revealing:
            lines.append(f"The answer is stated in {', '.join(revealing)}, so no template below shows that.")
        lines.append("If the questions are about a column that a template lacks, add its name in braces.")
        if not self.question:
            lines.append("If no column says what to do, add that in your own words.")
        typed = {template.replace("\n", r"\n"): meaning for template, meaning in replies.items()}
        return OpenQuestionError("--prompt-template", [f"{reason}:", *lines], typed)

    def revealing(self, columns: Sequence[str]) -> list[str]:
        """The columns that state the answer. Choices do not, since they also have the wrong ones."""
        lists = [each for each in self._lists if each.is_conventional or _has_any_pick(each)]
        choices = [name for each in lists for name in each.columns]
        return [name for name in columns if name not in choices and gives_the_answer_away(self.table, name)]

    def _replies(self, offered: Sequence[str]) -> dict[str, str]:
        """Templates with their meanings, the likeliest first."""
        table = self.table
        fitting = (each for each in self._lists if each.namings and set(each.columns) <= set(offered))
        choices = next(fitting, self._choices)
        listed, namings = (choices.columns, choices.namings) if choices else ([], [])
        texts = [name for name in offered if name not in listed]
        likely = [name for name in texts if is_likely_needed(table, name, self.question)]
        alone = [[name] for name in (*likely, *texts) if self.question or isinstance(table.filled(name)[0], str)]

        def templates(*parts: Sequence[str]) -> Iterator[tuple[str, str]]:
            for part in parts:
                meaning = f"with {', '.join([*part, *listed])}"
                for naming in namings:
                    yield self._joined(part, choices, naming), f"{meaning}; an answer is {MEANINGS[naming]}"
                yield self._joined(part, choices), meaning

        if not self.question:  # without an answer column, one of the texts may have the answers
            ranked = list(templates(*filter(None, [likely, texts, *alone] if table.answer else [*alone, texts])))
        else:
            are_choices = choices is not None and (choices.is_conventional or not {*namings} <= {"0", "1"})
            is_needed = likely or (are_choices and choices is not self._choices and not self._offers_the_answers())
            first = list(templates(likely))[: MOST_REPLIES - 1] if is_needed else []
            ranked = [*first, (self._joined([], self._choices), "without them"), *templates(texts, *alone)]
        meanings = dict(reversed(ranked))
        return {template: meanings[template] for template, _ in ranked}

    @cached_property
    def others(self) -> list[str]:
        """All columns except the question, the answer, and the rest of an object that describes the answer."""
        conversation = self.table.rows.conversation_column
        taken = [self.question, self.table.answer, *self.not_text]
        taken += [conversation] if self.question == f"{conversation}.prompt" else []
        taken += self.table.named(name for name in ANSWERS if folded(self.table.answer).startswith(f"{name}."))
        return [name for name in self.table.columns if {name, name.partition(".")[0]}.isdisjoint(taken)]

    @cached_property
    def telling(self) -> list[str]:
        """The other columns that are not metadata."""
        return [name for name in self.others if not is_metadata(self.table, name, self.question)]

    @cached_property
    def unused(self) -> list[str]:
        """The other columns that have no conventional place in a prompt."""
        used = [*self._contexts, *self._continuation, *(self._choices.columns if self._choices else [])]
        return [name for name in self.others if name not in used]

    def _joined(self, texts: Sequence[str], choices: Choices | None, naming: Naming | None = None) -> str:
        """Long texts precede the question, and short values follow it with their names."""
        table = self.table
        short = [name for name in texts if self.question and not has_long_texts(table, name)]
        parts = [placeholder(table, name) for name in (*self._contexts, *texts) if name not in short]
        parts += ["{prompt}"] if self.question else []
        parts += [placeholder(table, name) for name in self._continuation]
        parts += ["\n".join(f"{name}: {placeholder(table, name)}" for name in short)] if short else []
        if choices:
            parts.append(choices.template(naming or (choices.namings[0] if choices.namings else "text")))
        return re.sub(r"(?<=\?})\n\n|\n\n(?=.*\?})", "\n", "\n\n".join(parts))  # a gap leaves no empty line

    def _named(self, names: Sequence[str]) -> list[str]:
        """The other columns with these names, unless the questions contain them."""
        named = [name for name in self.table.named(names) if name in self.others]
        return [name for name in named if not is_in_question(self.table, [name], self.question)]

    @cached_property
    def _lists(self) -> list[Choices]:
        return lists_and_series(self.table, set(self.table.columns) - set(self.others))

    @cached_property
    def _contexts(self) -> list[str]:
        named = [name for name in self._named(_CONTEXTS) if has_long_texts(self.table, name)]
        return [name for name in named if not may_be_a_solution(self.table, name)]

    @cached_property
    def _continuation(self) -> list[str]:
        """The second half of a question in Alpaca's layout."""
        return self._named(["input"]) if folded(self.question) == "instruction" else []

    @cached_property
    def _choices(self) -> Choices | None:
        """The only list that has the name of choices, if the answers point into it in one way."""
        named = [each for each in self._lists if each.is_conventional or (self.is_answer_named and _has_answers(each))]
        if len(named) != 1 or self._offers_the_answers():
            return None
        choices = named[0]
        needs_labels = "A" in choices.namings or (choices.name and choices.namings and "text" not in choices.namings)
        if not needs_labels and is_in_question(self.table, choices.columns, self.question):  # the a and b of "a > b?"
            return None
        return choices if len(choices.namings) == 1 or not (choices.namings or self.is_compared) else None

    def _offers_the_answers(self) -> bool:
        """Whether the questions have labelled choices, and the answers are among those labels."""
        offered = []
        for row in self.table.sample if self.table.answer and self.question else ():
            named = [label for text in texts_in(value_of(row, self.table.answer)) for label in labels_in(text)]
            offered.append(bool(named) and set(named) <= set(offered_labels(text_of(row, self.question))))
        return sum(offered) >= NEARLY_ALL * len(offered) > 0


def _has_any_pick(choices: Choices) -> bool:
    """Whether the answers are its items, and not always the same one, such as the last step of a calculation."""
    if "text" not in choices.namings:
        return False
    sizes = [len(choices.texts(row)) for row, _ in choices.answered()]
    picks = [(at, at - size) for at, size in zip(choices.picks("text"), sizes, strict=True) if at is not None]
    return max(Counter(chain(*picks)).values()) < NEARLY_ALL * len(picks)  # counted from either end


def _has_answers(choices: Choices) -> bool:
    """Whether it is called answers, and the real answers are labels for its items."""
    return choices.name in ("answers", "answer") and bool(choices.namings) and "text" not in choices.namings
