"""Separates the reply of a reasoning model from its reasoning and its tool calls."""

import re
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from gvm_api.spec.reward import Judge

TAGS = {
    "<think>": "</think>",
    "<thinking>": "</thinking>",
    "<seed:think>": "</seed:think>",
    "[THINK]": "[/THINK]",
    "◁think▷": "◁/think▷",
    "<|begin_of_thought|>": "<|end_of_thought|>",
    "<|START_THINKING|>": "<|END_THINKING|>",
    "<|channel>": "<channel|>",
}
"""The tags that open reasoning, and those that close it."""

ALL_TAGS = (*TAGS, *TAGS.values())

CHANNEL_MARKS = ("<|channel|>", "<|message|>", "<|end|>", "<|start|>")
"""The channel tokens of gpt-oss, which writes reasoning and tool calls in channels separate from its reply."""

# Tool calls as each model family writes them, up to their closing tag or the end of the reply.
_TOOL_CALL = re.compile(
    r"<(tool_call|tool_response|function)\b.*?(?:</\1>|\Z)|```(?:python|py|tool_code)\b.*?(?:```|\Z)"
    r'|(?:<\|python_tag\|>|<\|tool_call|\[TOOL_CALLS\]|<｜tool▁call|\{\s*"(?:name|type|code|arguments)"\s*:).*',
    re.DOTALL,
)
_FINAL_CHANNEL = re.compile(r"final\b.{0,40}?<\|message\|>(.*?)(?:<\|(?:end|return)\|>|\Z)", re.DOTALL)
_OPENING = re.compile("|".join(map(re.escape, TAGS)))
_CLOSING = re.compile("|".join(map(re.escape, TAGS.values())))
_AT_THE_END = re.compile(rf"(?:{_OPENING.pattern})(?:\s*|\w*\n[^\n<\[◁]*\s*)\Z")
"""After its tag, a template may name a channel, and write the first words of the reasoning on a new line."""
_LONGEST_OPENING = 300


class Opening(NamedTuple):
    """The beginning of reasoning that a response goes on with. At most one of the two is not empty."""

    by_template: str = ""
    """What the chat template has written of them, from the tag on."""
    by_row: str = ""
    """Their tag, if it is in a prefill or ends a prompt of plain text."""

    @property
    def tag(self) -> str:
        """The tag that has opened them. Empty if none are open."""
        return _open_tag(self.by_template + self.by_row)


def reply(completion: str) -> str | None:
    """What follows the last reasoning, or the whole response if it has none. None if it ends inside its reasoning."""
    if CHANNEL_MARKS[0] in completion:
        final = _FINAL_CHANNEL.match(completion.rpartition(CHANNEL_MARKS[0])[2])
        return final[1] if final else None
    *reasoning, text = _CLOSING.split(completion)
    if _OPENING.search(text):
        return None
    return text.lstrip() if reasoning else text


def without_tool_calls(text: str) -> str:
    """A reply without its tool calls, their results, and blocks of Python."""
    return _TOOL_CALL.sub("\n", text)


def opened_by(prompt: str) -> str:
    """The opening tag with which a prompt ends, apart from white space. "" if there is none."""
    text = prompt.rstrip()
    return next((tag for tag in TAGS if text.endswith(tag)), "")


def closed_by(prompt: str) -> str:
    """The opening tag whose closing tag ends a prompt, apart from white space. "" if there is none."""
    text = prompt.rstrip()
    return next((tag for tag, closing in TAGS.items() if text.endswith(closing)), "")


def is_open(text: str) -> bool:
    """Whether a text ends inside reasoning that it has opened."""
    return bool(_open_tag(text))


def without_tags(text: str) -> str:
    """The text without the tags that open and close reasoning."""
    return _CLOSING.sub("", _OPENING.sub("", text))


def opening(prompt: str, messages: Sequence[Mapping[str, Any]]) -> Opening:
    """The reasoning that is open after a prompt. `messages` are those that the chat template has rendered, if any."""
    if not messages:
        return Opening(by_row=opened_by(prompt))
    content = messages[-1]["content"].strip()
    if messages[-1]["role"] == "assistant" and prompt.rstrip().endswith(content):
        return Opening(by_row=_open_tag(opened_by(prompt.rstrip().removesuffix(content)) + content))
    if (found := _AT_THE_END.search(prompt, max(0, len(prompt) - _LONGEST_OPENING))) is None:
        return Opening()
    before, tag, after = content.rpartition(_open_tag(found[0]))
    is_in_message = tag and prompt.endswith(before, 0, found.start()) and found[0].startswith(tag + after)
    return Opening(by_row=opened_by(prompt)) if is_in_message else Opening(by_template=found[0])


def _open_tag(text: str) -> str:
    return found[0] if (found := _OPENING.search(_CLOSING.split(text)[-1])) else ""


def is_included(reward: Judge) -> bool:
    """Whether a reward sees the reasoning. Users' functions and patterns with a tag do, to check the format."""
    if reward.include_thinking is not None:
        return reward.include_thinking
    plain = (reward.pattern or "").replace("\\", "").replace("/?", "/")
    return not reward.is_built_in or bool(_OPENING.search(plain) or _CLOSING.search(plain))
