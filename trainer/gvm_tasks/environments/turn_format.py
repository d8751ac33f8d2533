"""Recognises how a model writes its reasoning and its calls of tools, and which of vLLM's parsers read them.

TRL knows a chat template only by its exact text. Any other template is asked to render a made-up turn with a call, and
has the format whose response template reads that call back. So an edited template keeps its family, and so does a model
that borrows a family's calls, as Granite 4 does Qwen's.
"""

import copy
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

from transformers import PreTrainedTokenizerBase
from transformers.utils.chat_parsing import parse_response
from transformers.utils.chat_parsing.response_templates import load_response_template
from trl import chat_template_utils as trl_templates

from gvm_api.spec import ModelSpec
from gvm_tasks.environments.tool_calls import Family, family_of
from gvm_tasks.rewards import thinking

ResponseTemplate = dict[str, Any]
"""A `response_template` of transformers."""

REASONING_KEYS = ("reasoning_content", "thinking", "reasoning")
"""Where chat templates look for a message's reasoning."""
_TEMPLATE_PARSER = "hf"
"""vLLM's parser that follows the tokenizer's response template. It refuses strict tools and a forced `tool_choice`."""

_VLLM_PARSERS = {
    "qwen3_template": ("hermes", "qwen3"),
    "qwen3_5_template": ("qwen3_coder", "qwen3"),
    "nemotron_3_template": ("qwen3_coder", "nemotron_v3"),
    "glm4moe_template": ("glm45", "glm45"),
    "laguna_template": ("poolside_v1", "poolside_v1"),
    "llama3_template": ("llama3_json", None),
    "gptoss_template": ("openai", "openai_gptoss"),
    "gemma4_template": ("gemma4", "gemma4"),
    "lfm2_2_5_template": ("lfm2", "qwen3"),
    "lfm2_2_5_v3_template": ("lfm2", "qwen3"),
    "olmo3_template": ("olmo3", None),
    "minicpm5_template": ("minicpm5", "qwen3"),
    "deepseekv3_template": ("deepseek_v3", "deepseek_r1"),
    "deepseekv3_v5_template": ("deepseek_v31", "deepseek_v3"),
}
"""The names of TRL's response templates, each with its `--tool-call-parser` and `--reasoning-parser`."""
_SWITCHES: list[dict[str, bool]] = [{name: on} for name in ("enable_thinking", "thinking") for on in (True, False)]
"""The variables with which chat templates turn reasoning on and off."""

_QUESTION: dict[str, Any] = {"role": "user", "content": "question_text"}
_REPLY = {"role": "assistant", "content": "reply_text"}
_THOUGHT = "reasoning_text"
_FUNCTION = {"name": "look_up", "arguments": {"word": "seventeen"}}
_CALL: dict[str, Any] = {
    "role": "assistant",
    "content": "",
    "tool_calls": [{"id": "call00001", "type": "function", "function": _FUNCTION}],
}
_RESULT: dict[str, Any] = {"role": "tool", "name": "look_up", "tool_call_id": "call00001", "content": "result_text"}
_PARAMETERS = {"type": "object", "properties": {"word": {"type": "string", "description": "A word."}}}
_TOOLS = [{"type": "function", "function": {"name": "look_up", "description": "Look up.", "parameters": _PARAMETERS}}]


class TurnFormat(NamedTuple):
    """How a model writes a turn."""

    response_template: ResponseTemplate | None
    """Has `tool_calls` if their format is known, and one of `REASONING_KEYS` if the model reasons. None for neither."""
    family: Family | None
    """If there is one, it reads the calls in the template's place."""
    tool_call_parser: str | None
    """vLLM's `--tool-call-parser`. None if it has none for these calls."""
    reasoning_parser: str | None
    """vLLM's `--reasoning-parser`. None if the model need not reason, or vLLM has none for it."""
    is_reasoning_off: bool
    """Whether the generation prompt has already closed the reasoning, unless a request says otherwise."""

    @property
    def reads_calls(self) -> bool:
        """Whether the format of calls is known."""
        return "tool_calls" in _fields(self.response_template)

    @property
    def uses_template_parser(self) -> bool:
        """Whether vLLM has no parser of its own for these calls, and has to follow the response template."""
        return self.tool_call_parser == _TEMPLATE_PARSER

    @property
    def reasoning_key(self) -> str | None:
        """The key under which a parsed message has its reasoning. None if reasoning is not separated."""
        return next((key for key in REASONING_KEYS if key in _fields(self.response_template)), None)


def recognise(tokenizer: PreTrainedTokenizerBase, model: ModelSpec) -> TurnFormat:
    """The format of a tokenizer that has a chat template. `model.response_template` must be valid, and is kept."""
    chat = _ChatTemplate(tokenizer, model.chat_template_kwargs)
    from_trl = _trl_response_template(tokenizer)
    name, usual = _usual_format(chat, from_trl)
    is_known_family = from_trl is not None and family_of(from_trl) is not None
    own = model.response_template or (None if is_known_family else tokenizer.response_template)
    template = own or usual
    family = family_of(template) if template and not model.response_template else None
    tool_call_parser, reasoning_parser = _vllm_parsers(name, template, chat)
    is_reasoning_off = bool(thinking.closed_by(chat.prompt()))
    return TurnFormat(template, family, tool_call_parser, reasoning_parser, is_reasoning_off)


class _ChatTemplate:
    """What a chat template renders for made-up conversations."""

    def __init__(self, tokenizer: PreTrainedTokenizerBase, variables: Mapping[str, Any]) -> None:
        self._tokenizer, self._variables = tokenizer, variables

    def render(self, messages: Sequence[Mapping[str, Any]], **variables: Any) -> str:
        """The conversation's text, which is empty if the template rejects it."""
        arguments: Any = {**self._variables, **variables, "tokenize": False}
        conversation: Any = copy.deepcopy(list(messages))
        try:
            return str(self._tokenizer.apply_chat_template(conversation, **arguments))
        except Exception:  # noqa: BLE001 - a template is a program, and may raise anything
            return ""

    def prompt(self, **variables: Any) -> str:
        """What stands between a question and the model's first token."""
        text = self.render([_QUESTION], add_generation_prompt=True, **variables)
        return text.rpartition(_QUESTION["content"])[2]

    def start_of_turn(self) -> str:
        """What opens a turn of the model, without the tags of reasoning."""
        end_of_question = self.render([_QUESTION]).rpartition(_QUESTION["content"])[2]
        start = self.prompt().removeprefix(end_of_question) or end_of_question
        return re.split("|".join(map(re.escape, thinking.ALL_TAGS)), start)[0]

    def end_of_turn(self) -> str:
        """What follows the last word of the model's reply."""
        return self.render([_QUESTION, _REPLY]).rpartition(_REPLY["content"])[2].strip()

    def reasoning_key(self) -> str | None:
        """The key of a message whose text the template renders as reasoning, if there is one."""
        turns = {key: self.render([_QUESTION, _REPLY | {key: _THOUGHT}]) for key in REASONING_KEYS}
        return next((key for key, text in turns.items() if _THOUGHT in text), None)

    def knows_reasoning(self) -> bool:
        """Whether the template renders reasoning, or looks for it in a reply."""
        source = str(self._tokenizer.chat_template)
        return any(tag in source for tag in thinking.ALL_TAGS) or self.reasoning_key() is not None

    def has_token(self, text: str) -> bool:
        """Whether the text is a token of its own."""
        return text in self._tokenizer.get_added_vocab()

    def reasoning_tag(self) -> str | None:
        """The tag of the reasoning that the generation prompt opens, or closes when reasoning is turned off."""
        prompts = [self.prompt(**switch) for switch in ({}, *_SWITCHES)]
        tags = (tag for tag, closing in thinking.TAGS.items() if any(tag in p or closing in p for p in prompts))
        return next(tags, None)


def _trl_response_template(tokenizer: PreTrainedTokenizerBase) -> ResponseTemplate | None:
    """TRL's response template for the chat template, also if the tokenizer has one of its own."""
    with suppress(ValueError):  # TRL does not know the chat template
        trl_templates.add_response_schema(tokenizer_copy := copy.copy(tokenizer))
        template: ResponseTemplate = tokenizer_copy.response_template
        return template
    return None


def _usual_format(chat: _ChatTemplate, from_trl: ResponseTemplate | None) -> tuple[str | None, ResponseTemplate | None]:
    """The key in `_VLLM_PARSERS` of the format that the chat template renders, and a response template for it."""
    known = {name: getattr(trl_templates, name) for name in _VLLM_PARSERS if hasattr(trl_templates, name)}
    if from_trl is not None:
        name = next((name for name, template in known.items() if template == from_trl), None)
        return name, _without_unused_reasoning(from_trl, chat)
    for name, template in _candidates(chat, known):
        if _reads_reply(template, chat) and _reads_call(template, chat):
            return name, _without_unused_reasoning(template, chat)
    only_reasoning = _rendered_template(chat, {})
    return None, only_reasoning if chat.reasoning_tag() and _reads_reply(only_reasoning, chat) else None


def _candidates(chat: _ChatTemplate, known: Mapping[str, ResponseTemplate]) -> Iterator[tuple[str, ResponseTemplate]]:
    """Each known format as it is, and then each format's calls in the turns of this chat template."""
    yield from known.items()
    for name, template in known.items():
        yield name, _rendered_template(chat, {"tool_calls": template["fields"]["tool_calls"]})


def _rendered_template(chat: _ChatTemplate, fields: Mapping[str, Any]) -> ResponseTemplate:
    """A response template with these fields, and with the turns and reasoning that the chat template renders."""
    start, reasoning = re.escape(chat.start_of_turn()), {}
    if tag := chat.reasoning_tag():
        closing = re.escape(thinking.TAGS[tag]) + r"\s*"
        start += f"(?:{closing})?"
        reasoning = {chat.reasoning_key() or REASONING_KEYS[0]: {"open": tag, "close_pattern": closing}}
    content: dict[str, Any] = {"content_args": {"strip": False}}
    if end := chat.end_of_turn():
        content["close_pattern"] = re.escape(end) + r"\s*"
    all_fields = {**reasoning, **fields, "content": content}
    return {"defaults": {"role": "assistant"}, "start_anchor_pattern": start, "fields": all_fields}


def _without_unused_reasoning(template: ResponseTemplate, chat: _ChatTemplate) -> ResponseTemplate:
    """TRL gives Qwen2.5 the template of Qwen3. But <think> is only text to such a model, and to vLLM serving it."""
    if chat.knows_reasoning():
        return template
    fields = {name: field for name, field in template["fields"].items() if name not in REASONING_KEYS}
    return template | {"fields": fields}


def _reads_reply(template: ResponseTemplate, chat: _ChatTemplate) -> bool:
    message = _last_turn(template, chat.render([_QUESTION, _REPLY]))
    return str(message.get("content")).strip() == _REPLY["content"]


def _reads_call(template: ResponseTemplate, chat: _ChatTemplate) -> bool:
    """Whether it reads a call in the first turn, and only that turn's call after a result."""
    for messages in ([_QUESTION, _CALL], [_QUESTION, _CALL, _RESULT, _CALL]):
        message = _last_turn(template, chat.render(messages, tools=_TOOLS))
        if [call.get("function") for call in message.get("tool_calls", ())] != [_FUNCTION]:
            return False
    return True


def _last_turn(template: ResponseTemplate, conversation: str) -> dict[str, Any]:
    """The last turn of the model, as the response template reads it. Empty if it cannot."""
    turn = load_response_template(template).truncate_past_last_anchor(conversation)
    if _QUESTION["content"] in turn:  # the turn's start was not found
        return {}
    try:
        return parse_response(turn, template, prefix="")
    except ValueError, TypeError, LookupError:
        return {}


def _vllm_parsers(
    name: str | None, template: ResponseTemplate | None, chat: _ChatTemplate
) -> tuple[str | None, str | None]:
    """The parsers of calls and of reasoning, for a response template and the known format that it belongs to."""
    fields = _fields(template)
    reasoning = next((fields[key] for key in REASONING_KEYS if key in fields), None)
    if name is None and fields.keys() <= {"thinking", "content", "tool_calls"}:  # that parser takes no others
        return _TEMPLATE_PARSER if "tool_calls" in fields else None, _TEMPLATE_PARSER if reasoning else None
    tool_call_parser, reasoning_parser = _VLLM_PARSERS[name] if name else (None, None)
    if "</think>" not in str(reasoning):
        return tool_call_parser, reasoning_parser if reasoning else None
    # The parsers for these tags take a whole reply without them for reasoning, so the model must be sure to reason.
    if chat.reasoning_tag() is None:
        return tool_call_parser, None
    return tool_call_parser, reasoning_parser or ("qwen3" if chat.has_token("</think>") else "olmo3")


def _fields(template: ResponseTemplate | None) -> dict[str, Any]:
    return dict(template["fields"]) if template else {}
