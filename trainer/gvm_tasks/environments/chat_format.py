"""Converts between messages and token IDs: renders what the policy reads, and parses what it wrote."""

import copy
import inspect
import json
import re
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from datetime import datetime
from typing import Any, NamedTuple

from pydantic_core import from_json
from transformers import PreTrainedTokenizerBase
from transformers.utils.chat_parsing.response_templates import load_response_template
from trl import chat_template_utils as trl_templates

from gvm_api.errors import SpecError
from gvm_api.spec import JobSpec
from gvm_tasks.environments.hosted import MAX_CHARACTERS_PER_TOKEN
from gvm_tasks.environments.tool_calls import Call, with_declared_types
from gvm_tasks.environments.tool_calls import Tools as Tools
from gvm_tasks.environments.turn_format import TurnFormat, recognise
from gvm_tasks.environments.turns import Message as Message
from gvm_tasks.prompts.template_date import TemplateDate
from gvm_tasks.rewards import thinking

_TOKEN_BOUNDARY = "\ufdd0"
"""A noncharacter. The text on its two sides is encoded separately, so no token reaches across it."""
_PLACEHOLDER = "seventeen"
_QUESTION, _ANSWER = ({"role": role, "content": _PLACEHOLDER} for role in ("user", "assistant"))
_END_OF_CALL = "<|eom_id|>"
"""Llama 3 ends a turn with it if it expects a tool's result."""
_PARSING_ERRORS = (ValueError, TypeError, LookupError, AttributeError, RecursionError)


class UnrenderableError(SpecError):
    """The chat template rejects a conversation, or the model's tool calls cannot be read."""


class RenderedText(NamedTuple):
    """Text for the policy to read, and its tokens."""

    text: str
    token_ids: Sequence[int]


class ChatFormat:
    """The model's way to write conversations.

    If its chat template changes earlier turns when later ones follow, the tokenizer gets TRL's variant for training. It
    also gets the response template. Both are then saved with the trained model.

    Raises:
        ValueError: the model cannot hold the job's conversations. The message names the spec's field.
    """

    def __init__(self, spec: JobSpec, tokenizer: PreTrainedTokenizerBase, date: datetime | None = None) -> None:
        assert spec.environment is not None
        _require_chat_template(spec, tokenizer)
        _compile_response_template(spec.model.response_template or tokenizer.response_template)
        self.turn_format = recognise(tokenizer, spec.model)
        self.why_no_tools = _set_templates(spec, tokenizer, self.turn_format)
        """Why the model cannot call tools. None if it can."""
        if self.why_no_tools and spec.environment.agent is None:
            raise self.why_no_tools
        self._tokenizer = copy.deepcopy(tokenizer)  # other threads change the settings of the original
        self._date, self._variables = TemplateDate(date), spec.model.chat_template_kwargs
        self._max_result_tokens = spec.environment.max_tool_result_tokens
        self._converts_arguments = spec.environment.agent is None  # an agent gets its calls as vLLM would give them
        self._family = self.turn_format.family
        self._response_template = _compile_response_template(tokenizer.response_template)
        self._template_without_calls = _compile_response_template(_without_calls(tokenizer.response_template))
        self.has_developer_role = re.search(r"""["']developer["']""", str(tokenizer.chat_template)) is not None
        reserved = {"messages", *inspect.signature(tokenizer.apply_chat_template).parameters}
        self._template_names = set(re.findall(r"\w+", str(tokenizer.chat_template))) - reserved
        added = tokenizer.added_tokens_decoder
        self._special = {number: token.content for number, token in added.items() if token.special}
        # Tags such as </tool_response>, and in some models those of the roles, are added tokens but not special ones.
        tags = [token.content for token in added.values() if token.content in str(tokenizer.chat_template)]
        self._in_prompts = _starts_of(self._special.values())
        self._in_results = _starts_of([*self._special.values(), *(tag for tag in tags if re.search(r"[<\[]", tag))])
        self._before: dict[str, str] = {}
        self._tools: tuple[Tools, Tools] = (), ()
        """The last episode's tools, and their escaped copy. Cached, because most episodes have the same tools."""
        answered = self._render([_QUESTION, _ANSWER], {})
        self._end_of_turn = answered.rpartition(_PLACEHOLDER)[2].rstrip()

    def takes_variable(self, name: str) -> bool:
        """Whether the chat template has this variable, and an agent may set it."""
        return name in self._template_names

    def text_of(
        self, messages: Sequence[Message], tools: Tools, variables: Mapping[str, Any], *, continues_last: bool = False
    ) -> str:
        """A whole conversation, up to where the policy writes. It has marks that only `encode` understands.

        Raises:
            UnrenderableError: the template rejects the messages, or the model cannot call tools.
        """
        if tools and self.why_no_tools:
            raise UnrenderableError.wrapping(self.why_no_tools)
        if tools != self._tools[0]:
            self._tools = tools, _escape_texts(list(tools), self._in_prompts)
        with_tools = {"tools": self._tools[1]} if tools else {}
        ending = "continue_final_message" if continues_last else "add_generation_prompt"
        return self._render(self._escaped(messages), {**variables, **with_tools, ending: True})

    def text_added_by(self, messages: Sequence[Message], variables: Mapping[str, Any]) -> str | None:
        """What a turn and the messages after it add to the prompt of a made-up question. None if they change it."""
        prompting = {**variables, "add_generation_prompt": True}
        before = self._render_cached([_QUESTION], prompting)
        after = self._render([_QUESTION, *self._escaped(messages)], prompting)
        return after[len(before) :] if after.startswith(before) else None

    def encode(self, text: str) -> list[int]:
        """The tokens of a rendered text."""
        pieces = self._tokenizer(text.split(_TOKEN_BOUNDARY), add_special_tokens=False, verbose=False).input_ids
        return [token_id for piece in pieces for token_id in piece]

    def encode_after(self, text: str, earlier_text: str, earlier_ids: tuple[int, ...]) -> tuple[int, ...]:
        """Like `encode`, for a text that may begin with an earlier one. Nothing changes before a special token."""
        backwards = range(len(earlier_ids) - 1, -1, -1)
        last_special = next((at for at in backwards if earlier_ids[at] in self._special), None)
        if last_special is None or not text.startswith(earlier_text):
            return tuple(self.encode(text))
        position = earlier_text.rindex(self._special[earlier_ids[last_special]])
        return earlier_ids[:last_special] + tuple(self.encode(text[position:]))

    def reasoning_end(self, variables: Mapping[str, Any]) -> str | None:
        """The tag that closes the reasoning of a turn with these variables. None if the model does not reason in it."""
        prompt = self._render_cached([_QUESTION], {**variables, "add_generation_prompt": True})
        if self.turn_format.reasoning_key is None or thinking.closed_by(prompt):
            return None
        return next((tag for tag in thinking.TAGS.values() if tag in str(self._tokenizer.chat_template)), None)

    def text_of_call(self, call: Call) -> str:
        """A turn with only this call, without the token that ends it."""
        prompt = self._render_cached([_QUESTION], {"add_generation_prompt": True})
        calls = [{"type": "function", "function": call, "id": "call00001"}]
        whole = self._render([_QUESTION, {"role": "assistant", "content": "", "tool_calls": calls}], {})
        return whole.removeprefix(prompt).rstrip().removesuffix(self._end_of_turn)

    def calls_in(self, text: str, tools: Tools) -> list[Call]:
        """The calls of a first turn with this text."""
        prompt = self._render_cached([_QUESTION], {"add_generation_prompt": True})
        message = self.read(self.encode(text + self._end_of_turn), after=prompt, tools=tools)
        return [call["function"] for call in message.get("tool_calls", ())]

    def continuation(
        self, turn: Message, last_token: int, messages: Sequence[Message], variables: Mapping[str, Any]
    ) -> RenderedText | None:
        """What lies between a turn of the policy and its next one. None if the template cannot append the messages.

        The sampled tokens stay as they are: the messages are rendered behind a placeholder for the turn.
        `turn` is as `read` parsed it, `last_token` is its last sampled one, and `messages` follow it.

        Raises:
            UnrenderableError: the template rejects the messages.
        """
        if messages[-1]["role"] == "assistant":
            return None
        calls = [call | {"function": call["function"] | {"arguments": {}}} for call in turn.get("tool_calls", ())]
        placeholder = {"role": "assistant", "content": "", "tool_calls": calls} if calls else _ANSWER
        start = [_QUESTION, *self._escaped([placeholder])]
        try:
            before = self._render_cached(start, variables).rstrip()
        except UnrenderableError:
            if len(calls) < 2:
                raise
            return self.continuation(turn | {"tool_calls": calls[:1]}, last_token, messages, variables)  # as Llama 3's
        whole = self._render([*start, *self._escaped(messages)], {**variables, "add_generation_prompt": True})
        if not whole.startswith(before):
            return None
        text = whole[len(before) :]
        last = self._special.get(last_token)
        if not (last and (before.endswith(last) or last == _END_OF_CALL)):
            # Some models stop on the next message's first token. Otherwise the turn was cut, and has to be ended.
            text = text.removeprefix(last) if last and text.startswith(last) else self._end_of_turn + text
        # Behind a special token, because some tokenizers put a space before the start of a text.
        anchor = next(iter(self._special.values()), "")
        return RenderedText(text, self.encode(anchor + text)[bool(anchor) :])

    def read(self, token_ids: Sequence[int], *, after: str, tools: Tools) -> Message:
        """The message that the policy wrote after a text, with its reasoning apart.

        Without tools, calls stay part of the text. So does a malformed one.
        """
        text = self.decode(token_ids)
        ending = self._special.get(token_ids[-1], "")
        after = after.replace(_TOKEN_BOUNDARY, "")
        if tools and self.turn_format.reads_calls:
            with suppress(*_PARSING_ERRORS):
                return _validate_turn(self._parse_turn(text, ending, after, tools), ending)
        if self.turn_format.reasoning_key is not None:
            with suppress(*_PARSING_ERRORS):
                parsed = self._tokenizer.parse_response(text, self._template_without_calls, prefix=after)
                return _validate_turn(parsed, ending)
        return {"role": "assistant", "content": text.removesuffix(ending)}

    def decode(self, token_ids: Sequence[int], *, is_plain: bool = False) -> str:
        """The text of tokens. Plain text leaves out the special ones."""
        return str(
            self._tokenizer.decode(list(token_ids), skip_special_tokens=is_plain, clean_up_tokenization_spaces=False)
        )

    def shorten(self, message: Message) -> Message:
        """The message itself, unless it is a tool's result with more than `maxToolResultTokens`."""
        max_tokens, text = self._max_result_tokens, message["content"]
        if message["role"] != "tool" or len(text.encode()) < max_tokens:
            return message
        head = text[: max_tokens * MAX_CHARACTERS_PER_TOKEN]
        token_ids = self.encode(_escape_texts(head, self._in_results))
        if head == text and len(token_ids) <= max_tokens:
            return message
        return message | {"content": self.decode(token_ids[:max_tokens]).rstrip("\ufffd") + "…"}

    def _parse_turn(self, text: str, ending: str, after: str, tools: Tools) -> Any:
        template = self._response_template if self._family is None else self._template_without_calls
        parse = self._tokenizer.parse_response
        prefill = template.truncate_past_last_anchor(after)
        whole = (prefill + text).removesuffix(ending)
        start = self._family and self._family.start.search(whole)
        if not (self._family and start):
            return parse(text, template, prefix=after, tools=list(tools))
        calls = self._family.read(whole[start.start() :], tools)
        if not calls:
            raise ValueError("the turn has no call that can be read")
        parsed: Any = parse(whole[: start.start()], template, prefix=after.removesuffix(prefill))
        if self._converts_arguments:
            calls = [with_declared_types(call, tools) for call in calls]
        return parsed | {"tool_calls": [{"function": call} for call in calls]}

    def _escaped(self, messages: Sequence[Message]) -> list[Message]:
        """The messages, in which nothing becomes a special token. In a result, nothing becomes a template's tag."""
        escaped = []
        for message in messages:
            safe = _escape_texts(message, self._in_results if message["role"] == "tool" else self._in_prompts)
            if "reasoning_content" in safe:  # vLLM gives templates both names
                safe["reasoning"] = safe["reasoning_content"]
            escaped.append(safe)
        return escaped

    def _render_cached(self, messages: list[Message], variables: Mapping[str, Any]) -> str:
        key = repr((messages, variables))
        if key not in self._before:
            if len(self._before) > 1024:
                self._before.clear()
            self._before[key] = self._render(messages, variables)
        return self._before[key]

    def _render(self, messages: list[Message], variables: Mapping[str, Any]) -> str:
        try:
            return self._date.render(self._tokenizer, messages, **{**self._variables, **variables})
        except Exception as error:  # a template is a program, and an agent may give it anything
            raise UnrenderableError(
                "spec.model.chatTemplate", f"the template rejects the messages ({error})"
            ) from error


def _require_chat_template(spec: JobSpec, tokenizer: PreTrainedTokenizerBase) -> None:
    if not (tokenizer.chat_template and spec.dataset.use_chat_template):
        raise SpecError(
            "spec.environment",
            f"episodes are chats, but no chat template is applied for {spec.model.path}",
            "set spec.model.chatTemplate, and leave spec.dataset.useChatTemplate on",
        )


def _set_templates(spec: JobSpec, tokenizer: PreTrainedTokenizerBase, turn_format: TurnFormat) -> SpecError | None:
    """Give the tokenizer its two templates. Returns why the model cannot call tools, if it cannot."""
    tokenizer.response_template = turn_format.response_template
    if not trl_templates.supports_tool_calling(tokenizer):
        return SpecError(
            "spec.model.chatTemplate",
            f"the chat template of {spec.model.path} leaves out calls of tools or their results",
            "use a model that was trained with tools, or set a template that has them",
        )
    if not trl_templates.is_chat_template_prefix_preserving(tokenizer):
        with suppress(ValueError):  # TRL has no variant of it, so every turn begins a new sequence
            tokenizer.chat_template = trl_templates.get_training_chat_template(tokenizer) or tokenizer.chat_template
    if not turn_format.reads_calls:
        return SpecError(
            "spec.model.responseTemplate",
            f"is missing, and it is not known how {spec.model.path} writes calls of tools",
            "describe that with a `response_template` of transformers",
        )
    return None


def _without_calls(template: dict[str, Any] | None) -> dict[str, Any] | None:
    if template is None:
        return None
    return template | {"fields": {name: field for name, field in template["fields"].items() if name != "tool_calls"}}


def _compile_response_template(template: dict[str, Any] | None) -> Any:
    """A response template, ready for parsing. Raises ValueError if it is invalid."""
    try:
        return template and load_response_template(template)
    except (ValueError, TypeError, AttributeError) as error:
        raise SpecError("spec.model.responseTemplate", f"transformers cannot use it ({error})", "correct it") from error


def _validate_turn(parsed: Any, ending: str) -> Message:
    """A parsed turn in the shape that the rest relies on. Raises an error if it is not JSON or a call has no name."""
    message = {"role": "assistant", **parsed, "content": str(parsed.get("content") or "")}
    message |= {key: text.removesuffix(ending) for key, text in message.items() if isinstance(text, str)}
    functions = [call["function"] for call in message.pop("tool_calls", None) or ()]
    if not all(isinstance(function["name"], str) for function in functions):
        raise TypeError("a tool's name is text")
    if functions:
        message["tool_calls"] = [
            {"type": "function", "function": {"name": function["name"], "arguments": function.get("arguments") or {}}}
            for function in functions
        ]
    from_json(json.dumps(message), allow_inf_nan=False)  # also refuses half a character, and very deep nesting
    return message


def _starts_of(tokens: Iterable[str]) -> re.Pattern[str]:
    """Matches the first character of each of the tokens."""
    return re.compile(f"(?=(?:{'|'.join(re.escape(token) for token in tokens if token) or '(?!)'})).", re.DOTALL)


def _escape_texts(value: Any, pattern: re.Pattern[str]) -> Any:
    """JSON data with a token boundary after each match of the pattern in its texts."""
    if isinstance(value, str):
        return pattern.sub(rf"\g<0>{_TOKEN_BOUNDARY}", value) if pattern.search(value) else value
    if isinstance(value, dict):
        return {_escape_texts(key, pattern): _escape_texts(element, pattern) for key, element in value.items()}
    return [_escape_texts(element, pattern) for element in value] if isinstance(value, list) else value
