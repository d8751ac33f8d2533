"""Renders problems as text and token IDs: prompt template, chat template, tokenizer.

Training and evaluation use the same renderer, and everything after it deals with token IDs. Only templates can create
special tokens; text in a row that looks like one stays text (`special_text`).
"""

import copy
import inspect
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any, Self

from jinja2 import TemplateError
from transformers import PreTrainedTokenizerBase

from gvm_api.errors import SpecError, SpecProblem
from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.prompts.cells import IMAGE_MARK, Message, Tool, tool_name
from gvm_tasks.prompts.conversation import Dialect, Omission
from gvm_tasks.prompts.prefill import without_prefill
from gvm_tasks.prompts.problems import TOOLS_COLUMN, VARIABLES_COLUMN, Problem
from gvm_tasks.prompts.row_images import as_parts, with_places
from gvm_tasks.prompts.special_text import SpecialText
from gvm_tasks.prompts.template import Placeholder, apply_template, with_system_prompt
from gvm_tasks.prompts.template_date import TemplateDate

if TYPE_CHECKING:
    from gvm_tasks.images.processor import ImageProcessor

VARIABLES_FIELD = "spec.model.chatTemplateKwargs"

_ARGUMENTS = {"messages", *inspect.signature(PreTrainedTokenizerBase.apply_chat_template).parameters}
_RESERVED = _ARGUMENTS - {"tools", "documents"}
"""Names that would change what `apply_chat_template` does, instead of reaching the template."""
_MOST_SHAPES = 10_000


class PromptRenderer:
    """Converts problems to text, and text to token IDs. Special tokens from rows are marked in between.

    `date` is `RunPins.template_date`.
    """

    def __init__(
        self,
        spec: JobSpec,
        tokenizer: PreTrainedTokenizerBase,
        placeholders: Sequence[Placeholder],
        *,
        date: datetime | None = None,
        images: ImageProcessor | None = None,
    ) -> None:
        self._images = images
        self.special = SpecialText(tokenizer)
        self._tokenizer = tokenizer
        self._names = [placeholder.name for placeholder in placeholders]
        self._chat_template = spec.model.chat_template
        self._variables = spec.model.chat_template_kwargs
        self._template, self._system = spec.dataset.prompt_template, spec.dataset.system_prompt
        self._date = TemplateDate(date)
        self.has_chat_template = self._chat_template is not None or tokenizer.chat_template is not None
        self.is_chat = spec.dataset.use_chat_template and self.has_chat_template
        self._has_own_tools = spec.environment is not None or "tools" in self._variables
        self._show_tools, self._shows_all_tools = spec.dataset.show_tools, False
        self._dialect = Dialect(partial(self._apply_chat_template, {}))
        self._checked: set[object] = set()
        # Not all that the tokenizer adds: an EOS would tell the model that the text has ended.
        self._before = [] if self.is_chat else self.special.added_before("x")
        self.num_repeated = self._remove_repeated_bos()
        """How many BOS the job's templates write although the prompt already has one. They are left out."""

    def as_in_episodes(self, tokenizer: PreTrainedTokenizerBase) -> Self:
        """A copy that shows all of a problem's tools, in the template that `ChatFormat` has given this tokenizer."""
        renderer = copy.copy(self)
        renderer._tokenizer, renderer._chat_template, renderer._shows_all_tools = tokenizer, None, True
        return renderer

    def text(self, problem: Problem) -> str:
        """The whole prompt, with marks.

        Raises:
            ValueError: it cannot be rendered. The message names the spec's field.
        """
        return self._expand_images(self._short_text(problem), problem)

    def _expand_images(self, text: str, problem: Problem) -> str:
        if self._images is None or not problem.images:
            return text
        try:
            return self._images.expanded(text, problem.images, self._tokenizer)
        except ValueError as error:
            raise SpecError("spec.dataset.imageField", str(error), "change the row, or the template") from error

    def rendered(self, prompts: Sequence[Prompt], problems: Sequence[Problem]) -> list[Prompt]:
        """The prompts of these problems with their text, their messages, and their tokens and images."""
        texts = list(map(self._short_text, problems))
        encoded = self.token_ids(list(map(self._expand_images, texts, problems, strict=True)))
        return [
            replace(
                prompt,
                text=self.special.unmarked(text),
                token_ids=self._images.with_images(ids, each.images) if self._images and each.images else tuple(ids),
                messages=self.messages(each) if self.is_chat else (),
            )
            for prompt, each, text, ids in zip(prompts, problems, texts, encoded, strict=True)
        ]

    def _short_text(self, problem: Problem) -> str:
        """`text` with one placeholder for each image."""
        messages = self.conversation(problem)
        if self.is_chat:
            return self.chat_text(problem, messages)
        return "\n\n".join(self._with_placeholders(message)["content"] for message in messages)

    def messages(self, problem: Problem) -> list[Message]:
        """The conversation before the chat template is applied, without marks."""
        return [_with_texts(message, self.special.unmarked) for message in self.conversation(problem)]

    def shown_tools(self, problem: Problem) -> list[Tool]:
        """The row's tools that the chat template gets, without marks."""
        return [_with_texts(tool, self.special.unmarked) for tool in self._tools(problem)]

    def template_cells(self, problem: Problem) -> dict[str, Any]:
        """What a row may give the chat template besides its messages, by column."""
        cells: dict[str, Any] = {VARIABLES_COLUMN: problem.variables}
        if self._show_tools is not False and not self._has_own_tools:
            cells[TOOLS_COLUMN] = problem.tools
        return cells if self.is_chat else {}

    def token_ids(self, texts: Sequence[str]) -> list[list[int]]:
        """The token IDs of rendered texts, with one BOS if the model has one."""
        before = self._before
        return [ids if ids[: len(before)] == before else [*before, *ids] for ids in self.special.token_ids(texts)]

    def check_chat_template(self, problem: Problem) -> None:
        """Raise ValueError if the chat template silently leaves out the question, system prompt or prefill."""
        if not self.is_chat:
            return
        messages, prefill = without_prefill(self.conversation(problem))
        if prefill:
            self.text(problem)
        *before, last = messages
        text = self._apply_chat_template(problem.variables, messages)
        if self._apply_chat_template(problem.variables, [*before, {**last, "content": f"{last['content']}?"}]) == text:
            raise SpecError(
                "spec.model.chatTemplate",
                "the chat template leaves out the question",
                "write {{ messages[-1]['content'] }} where it should go",
            )
        if self._system is not None and messages[0]["content"] == self._system and self._system.strip() not in text:
            raise SpecError(
                "spec.dataset.systemPrompt",
                "the chat template ignores system messages",
                "put the text into spec.dataset.promptTemplate, or set spec.model.chatTemplate",
            )

    def omissions(self, problem: Problem) -> list[Omission]:
        """What the chat template leaves out, if this is the first problem with its sequence of roles.

        Raises:
            ValueError: the template rejects the problem.
        """
        shape = (bool(problem.tools), *((each["role"], bool(each["content"]), *each) for each in problem.messages))
        if not self.is_chat or shape in self._checked or len(self._checked) > _MOST_SHAPES:
            return []
        self._checked.add(shape)
        dialect = Dialect(partial(self._apply_chat_template, problem.variables))
        return list(dialect.omissions(without_prefill(self.conversation(problem))[0], self._tools(problem)))

    def remarks(self, row_variables: Mapping[str, Any]) -> Iterator[SpecProblem]:
        """Names the variables of the job and of a row that the chat template does not know."""
        template = str(self._chat_template or self._tokenizer.chat_template) if self.is_chat else ""
        reason = "the chat template does not use it" if self.is_chat else "no chat template is applied"
        places = {VARIABLES_FIELD: self._variables, f"column {VARIABLES_COLUMN}": row_variables}
        for place, variables in places.items():
            yield from (
                SpecProblem(place, f"{name} has no effect, because {reason}")
                for name in variables
                if name not in template
            )

    def conversation(self, problem: Problem, later: Sequence[Message] = ()) -> list[Message]:
        """Chat messages with marks: those of the problem, and then the `later` ones.

        The prompt template applies to the problem's question. The spec's system message is added if none is there.
        """
        messages = problem.messages or [{"role": "user", "content": problem.question}]
        values = dict(zip(self._names, map(self.special.marked, problem.values), strict=True))
        messages = apply_template(list(map(self._for_template, messages)), self._template, values)
        messages = with_system_prompt(with_places(messages, len(problem.images)), self._system)
        return [*messages, *map(self._for_template, later)]

    def chat_text(self, problem: Problem, messages: list[Message], *, is_finished: bool = False) -> str:
        """Messages of `conversation` in the chat template, with the problem's tools and variables.

        The text is a prompt for the assistant, unless the conversation `is_finished`. Raises like `text`.
        """
        return self._apply_chat_template(problem.variables, messages, self._tools(problem), is_finished=is_finished)

    def _for_template(self, message: Message) -> Message:
        adapted: Message = _with_texts(self._dialect.message(message), self.special.marked)
        return adapted

    def _tools(self, problem: Problem) -> list[Tool]:
        """The row's tools, unless the job hides them, or has or describes them itself."""
        is_described = all(tool_name(tool) in (self._system or "") for tool in problem.tools)
        if (self._show_tools is False or self._has_own_tools or is_described) and not self._shows_all_tools:
            return []
        return [_with_texts(tool, self.special.marked) for tool in problem.tools]

    def _apply_chat_template(
        self,
        row_variables: Mapping[str, Any],
        messages: list[Message],
        tools: Sequence[Tool] = (),
        *,
        is_finished: bool = False,
    ) -> str:
        variables: dict[str, Any] = {"tools": tools} if tools else {}
        variables |= {**self._variables, **row_variables}
        if reserved := sorted(_RESERVED.intersection(variables)):
            place = f"column {VARIABLES_COLUMN}" if reserved[0] in row_variables else VARIABLES_FIELD
            raise SpecError(place, f"{reserved[0]} is not a variable of chat templates that can be set", "remove it")
        has_prefill = messages[-1]["role"] == "assistant" and not is_finished
        variables |= {"add_generation_prompt": not (has_prefill or is_finished), "continue_final_message": has_prefill}
        conversation = [
            as_parts(message) if self._takes_parts else self._with_placeholders(message) for message in messages
        ]
        try:
            return self._date.render(self._tokenizer, conversation, self._chat_template, **variables)
        except (TemplateError, TypeError, LookupError) as error:  # a template is a program
            raise SpecError(
                "spec.model.chatTemplate",
                f"the chat template rejects the messages ({error})",
                "check their roles and spec.dataset.systemPrompt, or use another template",
            ) from error
        except ValueError as error:
            if not has_prefill:
                raise
            raise SpecError(
                "spec.model.chatTemplate",
                "the chat template changes or leaves out the assistant message at the end of a prompt, "
                f"{messages[-1]['content'][:60]!r}, so the model cannot continue it",
                "remove that message, or use another template",
            ) from error

    @cached_property
    def _takes_parts(self) -> bool:
        """Whether the job has images, and the chat template writes their placeholders itself."""
        if self._images is None:
            return False
        probe = [as_parts({"role": "user", "content": f"{IMAGE_MARK}x"})]
        try:
            text = self._tokenizer.apply_chat_template(probe, chat_template=self._chat_template, tokenize=False)
        except TemplateError, TypeError, LookupError:  # it only takes text
            return False
        return self._images.template_placeholder(self._tokenizer) in text

    def _with_placeholders(self, message: Message) -> Message:
        if self._images is None:
            return message
        placeholder = self._images.template_placeholder(self._tokenizer)
        return message | {"content": message["content"].replace(IMAGE_MARK, placeholder)}

    def _remove_repeated_bos(self) -> int:
        bos = "".join(self._tokenizer.convert_ids_to_tokens(self._before)) or str(self._tokenizer.bos_token or "")
        in_system, in_template = (bool(bos) and (text or "").startswith(bos) for text in (self._system, self._template))
        if not (in_system or in_template):
            return 0
        if self.is_chat:
            if not self._apply_chat_template({}, [{"role": "user", "content": "x"}]).startswith(bos):
                return 0
            self._system = self._system and self._system.removeprefix(bos)
        elif not self._before:
            return 0
        # At the very start of plain text it stays, and `token_ids` adds none: the next word is tokenised as it was.
        if self.is_chat or self._system is not None:
            self._template = self._template.removeprefix(bos)
        return in_system + in_template


def _with_texts(value: Any, change: Callable[[str], str]) -> Any:
    """JSON data in which each text is changed."""
    if isinstance(value, dict):
        return {key: _with_texts(item, change) for key, item in value.items()}
    if isinstance(value, list):
        return [_with_texts(item, change) for item in value]
    return change(value) if isinstance(value, str) else value
