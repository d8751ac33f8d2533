"""Separates the reply of a reasoning model from its thoughts and its tool calls."""

import re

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
"""The tags that open thoughts, and those that close them."""

CHANNEL_MARKS = ("<|channel|>", "<|message|>", "<|end|>", "<|start|>")
"""The channel tokens of gpt-oss, which writes thoughts and tool calls in channels separate from its reply."""

# Tool calls as each model family writes them, up to their closing tag or the end of the reply.
_TOOL_CALL = re.compile(
    r"<(tool_call|tool_response|function)\b.*?(?:</\1>|\Z)|```(?:python|py|tool_code)\b.*?(?:```|\Z)"
    r'|(?:<\|python_tag\|>|<\|tool_call|\[TOOL_CALLS\]|<｜tool▁call|\{\s*"(?:name|type|code|arguments)"\s*:).*',
    re.DOTALL,
)
_FINAL_CHANNEL = re.compile(r"final\b.{0,40}?<\|message\|>(.*?)(?:<\|(?:end|return)\|>|\Z)", re.DOTALL)
_OPENING = re.compile("|".join(map(re.escape, TAGS)))
_CLOSING = re.compile("|".join(map(re.escape, TAGS.values())))


def reply(completion: str) -> str | None:
    """What follows the last thoughts, or the whole response if it has none. None if it ends inside its thoughts."""
    if CHANNEL_MARKS[0] in completion:
        final = _FINAL_CHANNEL.match(completion.rpartition(CHANNEL_MARKS[0])[2])
        return final[1] if final else None
    *thoughts, text = _CLOSING.split(completion)
    if _OPENING.search(text):
        return None
    return text.lstrip() if thoughts else text


def without_tool_calls(text: str) -> str:
    """A reply without its tool calls, their results, and blocks of Python."""
    return _TOOL_CALL.sub("\n", text)


def opened_by(prompt: str) -> str:
    """The tag with which a chat template opens the thoughts that the response goes on with. "" if there is none."""
    text = prompt.rstrip()
    return next((tag for tag in TAGS if text.endswith(tag)), "")


def is_included(reward: Judge) -> bool:
    """Whether a reward sees the thoughts. Users' functions and patterns with a tag do, as they may check the format."""
    if reward.include_thinking is not None:
        return reward.include_thinking
    plain = (reward.pattern or "").replace("\\", "").replace("/?", "/")
    return not reward.is_built_in or bool(_OPENING.search(plain) or _CLOSING.search(plain))
