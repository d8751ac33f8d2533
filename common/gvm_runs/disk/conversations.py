"""An episode's conversations in a sample file, without repeating what the file has already. Pure.

Each message and each list of tools is a JSON text of its own, so that Parquet's dictionary stores it once, however many
conversations and samples have it. A message that is in the sample's column `messages` is only its position there.

Example: with two messages in that column, and a helper that was asked in between,
    [{"tools": "[]", "is_trained": True, "messages": ['{"role": "user", "content": "Go."}', "0"]},
     {"tools": "[]", "is_trained": True, "messages": ['{"role": "user", "content": "2+3="}', "1"]}]
"""

import json
from collections.abc import Mapping, Sequence
from typing import Any

type _Objects = Sequence[Mapping[str, Any]]


def packed(conversations: _Objects, messages: _Objects) -> list[dict[str, Any]]:
    """The value of the column `conversations`, for a sample with these `messages`."""
    positions = {as_json(message): str(position) for position, message in enumerate(messages)}
    return [
        {
            "tools": as_json(conversation["tools"]),
            "is_trained": conversation["is_trained"],
            "messages": [positions.get(text, text) for text in map(as_json, conversation["messages"])],
        }
        for conversation in conversations
    ]


def unpacked(stored: _Objects, messages: _Objects) -> list[dict[str, Any]]:
    """The conversations that `packed` was given."""
    conversations = []
    for conversation in stored:
        entries = map(json.loads, conversation["messages"])
        whole = [messages[entry] if isinstance(entry, int) else entry for entry in entries]
        conversations.append({**conversation, "tools": json.loads(conversation["tools"]), "messages": whole})
    return conversations


def as_json(value: Any) -> str:
    """JSON that UTF-8 can represent."""
    return encodable(json.dumps(value, ensure_ascii=False, default=str))


def encodable(text: str) -> str:
    """A tool may return half of a surrogate pair, which UTF-8 can only represent as an escape."""
    return text.encode(errors="backslashreplace").decode()
