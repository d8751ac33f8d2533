"""An assistant message at the end of a prompt, which the model continues."""

import re
from typing import Any

from gvm_tasks.prompts.cells import Message

_CLOSING = re.compile(r"</\w+>")


def without_prefill(messages: list[Message]) -> tuple[list[Message], list[Message]]:
    """The messages up to the question, and the prefill after it if there is one."""
    return (messages[:-1], messages[-1:]) if messages[-1]["role"] == "assistant" else (messages, [])


def is_solution(text: str, answer: Any) -> bool:
    """Whether an assistant message ends with the answer, as those in data for supervised fine-tuning do."""
    if not isinstance(answer, str):
        return False
    end = _CLOSING.sub("", text).rstrip(" \t\r\n.$}*`")
    wanted = _CLOSING.sub("", answer).strip().rstrip(" .$}*`")
    before = end.removesuffix(wanted)
    return bool(wanted) and before != end and not before[-1:].isalnum() and not before.lower().endswith("step ")
