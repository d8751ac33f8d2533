"""The rows of one data set, each checked and reduced to its problem and answer. It needs no tokenizer."""

import hashlib
import json
import zlib
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, NamedTuple

from gvm_api.errors import SpecError, SpecProblem
from gvm_api.spec import DataSpec
from gvm_api.wording import quoted
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.images.image import Image
from gvm_tasks.prompts import cells
from gvm_tasks.prompts.cells import IMAGE_MARK, FinalCalls, Message, Tool
from gvm_tasks.prompts.damage import damaged_command
from gvm_tasks.prompts.image_columns import other_media_columns, unseen_images
from gvm_tasks.prompts.markers import bare, find_markers
from gvm_tasks.prompts.prefill import is_solution, without_prefill
from gvm_tasks.prompts.row_images import RowImages, readable, without_bytes
from gvm_tasks.prompts.rows import Rows
from gvm_tasks.prompts.template import Placeholder

VARIABLES_COLUMN = "chat_template_kwargs"
TOOLS_COLUMN = "tools"
_FOR_CALLS = "only your own reward can judge calls: set spec.reward.type: python, or gvm init --reward module:function"
_FOR_WORDS = "if such a word is a real answer, set spec.dataset.missingAnswers to the others, or to []"


def cell_checksum(cell: Any) -> int:
    """A 32-bit number that tells whether a value has changed."""
    return zlib.crc32(json.dumps(cell, sort_keys=True, default=str).encode())


def cells_by_path(row: Mapping[str, Any], prefix: str = "") -> dict[str, Any]:
    """The cells of a row, and those of the objects in it under paths such as "info.level"."""
    by_path: dict[str, Any] = {}
    for name, cell in row.items():
        by_path |= cells_by_path(cell, f"{prefix}{name}.") if isinstance(cell, dict) else {f"{prefix}{name}": cell}
    return by_path


def _hash(text: str) -> int:
    return int.from_bytes(hashlib.blake2b(text.encode(errors="surrogatepass"), digest_size=8).digest(), signed=True)


class Problem(NamedTuple):
    r"""What a row contributes to its prompt.

    Example:
        Problem(number=3, id="3", question="Which is prime?", values=("A. 4\nB. 7",), answer="B", variables={},
                texts=("Which is prime?", "A. 4\nB. 7"))
    """

    number: int
    id: str
    question: str | list[Message]
    values: tuple[str, ...]
    """One for each placeholder of the template."""
    answer: Any
    variables: Mapping[str, Any]
    """The row's own variables for the chat template."""
    texts: tuple[str, ...]
    """Everything from the row that the model reads, as often as it does. An image counts as its digest."""
    tools: tuple[Tool, ...] = ()
    """The row's functions, for the chat template to describe. Empty if its texts do that already."""
    images: tuple[Image, ...] = ()
    setting: str = ""
    """Identifies the cells in `Problems.setting_columns`. Empty if the row has none."""

    @property
    def task(self) -> tuple[str, ...]:
        """`texts` and `setting`. Rows with equal tasks are the same problem."""
        return (*self.texts, self.setting) if self.setting else self.texts

    @property
    def messages(self) -> list[Message]:
        """The question's chat messages. Empty if it is a text."""
        return [] if isinstance(self.question, str) else self.question

    @property
    def fingerprint(self) -> int:
        """`task` as a signed 64-bit number. Runs record it, so it must never change."""
        return _hash("\0".join(self.task))

    @property
    def gist(self) -> int:
        """Like `fingerprint`, and recorded too, but letter case and the amount of white space do not count."""
        return _hash("\0".join(" ".join(text.casefold().split()) for text in self.task))

    @property
    def question_gist(self) -> int:
        """`gist` without the setting."""
        return self._replace(setting="").gist

    @property
    def written(self) -> tuple[str, ...]:
        """`texts` without the images, as a log has them."""
        without_images = self.texts[: len(self.texts) - len(self.images)]
        return (
            tuple(part for text in without_images for part in text.split(IMAGE_MARK)) if self.images else without_images
        )


@dataclass(kw_only=True)
class Problems:
    """The problems of one data set. Iterating checks every row, and counts those that are left out."""

    rows: Rows
    data: DataSpec
    field_name: str
    """The spec's field that contains `data`."""
    template: str
    placeholders: Sequence[Placeholder]
    images: RowImages | None = None
    """None if the job has no images."""
    text_only: str = ""
    """The job's section that rules images out, if it has one."""
    source: str = ""
    """Name of the entry of `dataset.sources` that these problems are. Otherwise empty."""
    rewards: Sequence[str] = ()
    keeps_unanswered: bool = False
    """Whether rows with an empty answer are used, because the job does not train on rewards."""
    judges_calls: bool = True
    """Whether calls of tools can be an answer. A built-in reward only gets the text beside them."""
    markers: frozenset[str] = frozenset()
    """Words that count as an empty answer: `dataset.missingAnswers`, or those of `note_markers`."""
    answer_words: frozenset[str] = frozenset()
    """Words that would be `markers`, if the run had not pinned them as answers."""
    setting_columns: tuple[str, ...] = ()
    """The paths of the columns from which an environment makes the task. See `task_settings`."""
    chosen: Sequence[int] | None = None
    """Numbers of the rows to use. None: all."""
    held_out: frozenset[tuple[str, ...]] = frozenset()
    """`Problem.task` of the problems that are kept for evaluation."""
    left_out: frozenset[int] = frozenset()
    """`Problem.gist` of further questions to skip: those of evaluation sets, or in such a set, those of training."""
    first_numbers: Mapping[int, int] = field(default_factory=dict)
    """The numbers that rows had when the run began, by those that they have now. They remain the rows' IDs."""
    num_unanswered: int = field(default=0, init=False)
    first_unanswered: int = field(default=0, init=False)
    num_held_out: int = field(default=0, init=False)
    skipped: set[int] = field(default_factory=set, init=False)
    """The part of `left_out` that the rows have."""
    first_object: int = field(default=0, init=False)
    """The first row whose answer is an object, or a list with one. 0: none."""
    has_only_objects: bool = field(default=True, init=False)
    first_header: int = field(default=0, init=False)
    """The first row that repeats the header, as in tables that were joined. 0: none."""
    first_prefill: int = field(default=0, init=False)
    """The first row that ends with an assistant message. 0: none."""
    first_damage: tuple[int, str] | None = field(default=None, init=False)
    """The first row with a TeX command that has lost its backslash, and that command."""

    def __post_init__(self) -> None:
        self._has_variables = VARIABLES_COLUMN in self.rows.columns
        used = {self.data.answer_field, *(placeholder.column for placeholder in self.placeholders)}
        self._has_tools = TOOLS_COLUMN in self.rows.columns and TOOLS_COLUMN not in used
        self._answer_header = cells.folded(self.data.answer_field)
        self._uses_of_question = self.template.count("{prompt}")
        self._uses_of_values = [
            at
            for at, placeholder in enumerate(self.placeholders)
            for _ in range(self.template.count(f"{{{placeholder.name}}}"))
        ]

    def __iter__(self) -> Iterator[Problem]:
        """Raises ValueError for a faulty row, and if most rows have no answer."""
        self.num_unanswered = self.first_unanswered = self.num_held_out = 0
        numbers = self.rows.numbers if self.chosen is None else self.chosen
        for number in numbers:
            problem = self.at(number)
            if problem is None:
                self.num_unanswered += 1
                self.first_unanswered = self.first_unanswered or number
            elif gists := self._left_out_gists(problem):
                self.num_held_out += 1
                self.skipped |= gists
            elif problem.task in self.held_out:
                self.num_held_out += 1
            else:
                self.note_oddities(problem)
                yield problem
        if 2 * self.num_unanswered > len(numbers):
            fix = _FOR_CALLS if self._lacks_calls else "choose another column, or remove these rows"
            raise SpecError(
                f"{self.field_name}.answerField",
                f"{self.rows.where(self.first_unanswered)}, column {self.data.answer_field!r} is {self._missing}, "
                f"as in {self.num_unanswered} of {len(numbers)} rows",
                f"{fix}; {_FOR_WORDS}" if self.markers else fix,
            )

    def _left_out_gists(self, problem: Problem) -> frozenset[int]:
        """A question that is evaluated without a setting is left out with every setting."""
        if not self.left_out:
            return frozenset()
        return self.left_out & ({problem.gist, problem.question_gist} if problem.setting else {problem.gist})

    def note_markers(self, system_prompt: str | None) -> None:
        """Find the words that stand for a missing answer. The `markers` so far are those of the training set."""
        unmarked = replace(self, markers=frozenset())
        answers = ((number, self._answer(number)) for number in self.rows.numbers)
        self.markers = find_markers(
            ((number, answer) for number, answer in answers if answer is not None),
            lambda number: f"{system_prompt or ''}\n{unmarked.wording(number)}",
            self.markers | self.answer_words,
        )

    def count_markers(self) -> Counter[str]:
        """How many rows have each of the `markers`."""
        answers = (bare(self._answer(number)) for number in self.rows.numbers)
        return Counter(answer for answer in answers if answer in self.markers)

    def wording(self, number: int) -> str:
        """The template and the texts of a row with an answer."""
        problem = self.at(number)
        return "\n".join([self.template, *(problem.written if problem else ())])

    @property
    def _missing(self) -> str:
        calls = ["only calls of tools"] if self._lacks_calls else []
        return " or ".join(["empty", *calls, *(quoted(word, 40) for word in sorted(self.markers)[:5])])

    @property
    def _lacks_calls(self) -> bool:
        """Whether the first row without an answer has calls in its place."""
        return self.rows.cell(self.first_unanswered, self.data.answer_field, lambda cell: isinstance(cell, FinalCalls))

    def _answer(self, number: int) -> Any:
        meaning = cells.as_answer if self.judges_calls else cells.as_text_answer
        return self.rows.cell(number, self.data.answer_field, meaning)

    def note_oddities(self, problem: Problem) -> None:
        """Record the first row with damaged TeX, a final assistant message, an object as answer, or a header."""
        if self.first_damage is None:
            answers = problem.answer if isinstance(problem.answer, list) else [problem.answer]
            if command := damaged_command(" ".join([*problem.texts, *map(str, answers)])):
                self.first_damage = problem.number, command
        if problem.messages and problem.messages[-1]["role"] == "assistant":
            self.first_prefill = self.first_prefill or problem.number
        self.has_only_objects &= isinstance(problem.answer, dict)
        if not isinstance(problem.answer, str):
            if not self.first_object and _has_object(problem.answer):
                self.first_object = problem.number
        elif problem.answer and cells.folded(problem.answer.lstrip("\ufeff")) == self._answer_header:
            is_header = cells.folded(str(problem.question).lstrip("\ufeff")) == cells.folded(self.data.prompt_field)
            self.first_header = self.first_header or (problem.number if is_header else 0)

    def at(self, number: int, *, question: str | list[Message] | None = None) -> Problem | None:
        """The problem in a row. None if its answer is empty. Raises ValueError if the row is faulty.

        A `question` takes the place of the one in the column `promptField`.
        """
        rows, data = self.rows, self.data
        answer = self._answer(number) if data.answer_field else ""
        answer = None if self.markers and bare(answer) in self.markers else answer
        if answer is None and not self.keeps_unanswered:
            return None
        answer = "" if answer is None else answer
        images: tuple[Image, ...] = ()
        if question is None and self.images:
            question, images = self.images.question(number)
        elif question is None:
            question = rows.question(number, data.prompt_field)
        if isinstance(question, str):
            texts = (question,) * self._uses_of_question
        else:
            (*before, last), prefill = ([message["content"] for message in part] for part in without_prefill(question))
            if prefill and is_solution(prefill[0], answer):
                raise SpecError(
                    "",
                    f"{rows.where(number)}, column {data.prompt_field!r} ends with an assistant message that gives "
                    "the answer, which the model would see",
                    "remove that message, or keep only its beginning",
                )
            texts = (*before, *[last] * self._uses_of_question, *prefill)
        values = tuple(rows.cell(number, each.column, each.meaning) for each in self.placeholders)
        texts += tuple(values[at] for at in self._uses_of_values)
        row_id = (
            str(self.first_numbers.get(number, number)) if data.id_field is None else rows.text(number, data.id_field)
        )
        row_id = f"{self.source}/{row_id}" if self.source else row_id
        variables = rows.cell(number, VARIABLES_COLUMN, cells.as_variables) if self._has_variables else {}
        tools = rows.cell(number, TOOLS_COLUMN, cells.as_tools) if self._has_tools else ()
        if tools and _are_described(tools, question, texts):
            tools = ()
        texts += tuple(image.digest for image in images)
        return Problem(number, row_id, question, values, answer, variables, texts, tools, images, self._setting(number))

    def row(self, number: int) -> dict[str, Any]:
        """All columns of a row, with the types of JSON."""
        row: dict[str, Any] = cells.plain(self.rows.rows[number - 1])
        return dict.fromkeys(self.rows.columns) | row

    def _setting(self, number: int) -> str:
        by_path = cells_by_path(self.row(number)) if self.setting_columns else {}
        # One file may have a seed as a number, and another as text.
        setting = {path: str(by_path[path]) for path in self.setting_columns if by_path.get(path) is not None}
        return str(_hash(json.dumps(setting))) if setting else ""

    def content(self, problem: Problem) -> int:
        """The checksum of a problem, without its place in the file. Runs record it, so it must never change."""
        own_id, images = self.data.id_field and problem.id, [image.digest for image in problem.images]
        return cell_checksum([self.source, own_id, problem.question, problem.values, problem.answer, images])

    def prompt(self, problem: Problem, *, source: str) -> Prompt:
        """The prompt of a problem, as far as it is known before rendering. `source` is as in `Prompt`."""
        row = self.row(problem.number)
        return Prompt(
            id=problem.id,
            text="",
            token_ids=(),
            answer=problem.answer,
            row=without_bytes(row) if self.images else row,
            answer_column=self.data.answer_field,
            question=cells.plain(readable(problem.question) if problem.images else problem.question),
            variables=problem.variables,
            source=source,
            rewards=self.rewards,
        )

    def require_text(self, problems: Iterable[Problem]) -> None:
        """Raise ValueError if one of these problems has chat messages. For jobs without a chat template."""
        for problem in problems:
            if not isinstance(problem.question, str):
                raise SpecError(
                    "",
                    f"{self.rows.where(problem.number)} contains chat messages, which need a chat template",
                    "set spec.model.chatTemplate, or remove spec.dataset.useChatTemplate: false",
                )

    def find(self, recorded: Mapping[int, int]) -> dict[int, int]:
        """The former numbers of rows by their present ones, given their fingerprints by the former numbers.

        All rows are only searched if some are not in their old place.
        """
        wanted, numbers = set(recorded.values()), dict[int, int]()
        for number in (*recorded, *self.rows.numbers):
            if len(numbers) == len(wanted):
                break
            problem = self.at(number) if number in self.rows.numbers else None
            if problem is not None and problem.fingerprint in wanted:
                numbers.setdefault(problem.fingerprint, number)
        return {numbers[fingerprint]: former for former, fingerprint in recorded.items() if fingerprint in numbers}

    def spread(self, num_rows: int) -> dict[tuple[str, ...], int]:
        """Row numbers of different problems by their tasks: at most one from each of `num_rows` equal stretches.

        Where the search starts within a stretch looks random, because a fixed step could follow a pattern in the rows.
        """
        row_numbers: dict[tuple[str, ...], int] = {}
        numbers = self.rows.numbers
        parts = min(num_rows, len(numbers))
        for index in range(parts):
            stretch = numbers[index * len(numbers) // parts : (index + 1) * len(numbers) // parts]
            start = int.from_bytes(hashlib.sha256(str(index).encode()).digest())
            for step in range(len(stretch)):
                problem = self.at(stretch[(start + step) % len(stretch)])
                if problem is not None and problem.task not in row_numbers:
                    row_numbers[problem.task] = problem.number
                    break
        return row_numbers

    def remarks(self) -> Iterator[SpecProblem]:
        """What the user should know about the rows, after they have been iterated."""
        about_rows = partial(SpecProblem, f"{self.field_name}.path")
        if self.num_unanswered:
            counted = "1 row is" if self.num_unanswered == 1 else f"{self.num_unanswered} rows are"
            first = self.rows.where(self.first_unanswered)
            fix = _FOR_WORDS if self.markers else ""
            yield SpecProblem(
                f"{self.field_name}.answerField",
                f"{counted} left out because the answer is {self._missing}, first {first}",
                _FOR_CALLS if self._lacks_calls else fix,
            )
        if self.first_header:
            yield about_rows(f"{self.rows.where(self.first_header)} repeats the header", "remove such rows")
        if self.first_prefill:
            yield about_rows(
                f"{self.rows.where(self.first_prefill)} ends with an assistant message, which the model reads and "
                "continues",
                "remove such messages if they are solutions",
            )
        if self.first_damage:
            number, command = self.first_damage
            yield about_rows(
                f"{self.rows.where(number)} has a control character in place of the {command[:2]} of {command}, "
                "because its backslash was read as an escape",
                f"write \\{command} in JSON, and check the other rows",
            )
        if self.images and (without := self.images.without_image):
            yield SpecProblem(
                f"{self.field_name}.imageField",
                f"an image is missing in {len(without):,} of the rows, first in {self.rows.where(min(without))}",
                "they are used without it, so remove those that need it",
            )
        if unseen := unseen_images(self.rows, self.data, self.images, self.text_only):
            yield SpecProblem(f"{self.field_name}.imageField", *unseen)
        for column in other_media_columns(self.rows):
            yield about_rows(
                f"the column {column!r} of {self.rows.source} refers to video or audio, which is not supported, so the "
                "model would answer without it",
                "remove such rows, or give frames as images",
            )
        if "enable_thinking" in self.rows.columns:
            yield about_rows(
                "the column enable_thinking has no effect",
                f"set spec.model.chatTemplateKwargs, or give the rows a column {VARIABLES_COLUMN} with "
                '{"enable_thinking": false}',
            )


def _are_described(tools: Sequence[Tool], question: str | list[Message], texts: Sequence[str]) -> bool:
    """Whether the system message names all the tools, or another text names them in quotes."""
    has_system = not isinstance(question, str) and question[0]["role"] in ("system", "developer")
    system, whole = texts[0] if has_system and texts else "", " ".join(texts).replace("'", '"')
    return all(name in system or f'"{name}"' in whole for name in map(cells.tool_name, tools))


def _has_object(answer: Any) -> bool:
    return isinstance(answer, dict) or (isinstance(answer, list) and any(map(_has_object, answer)))
