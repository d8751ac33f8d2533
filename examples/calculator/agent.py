"""The same episodes as with tools.py, run by an agent that only knows the OpenAI API. Needs `pip install openai`."""

import json
import operator
from typing import Any

from openai import OpenAI

FUNCTIONS = {"add": operator.add, "multiply": operator.mul}
PARAMETERS = {"type": "object", "properties": {"a": {"type": "integer"}, "b": {"type": "integer"}}}
TOOLS: Any = [{"type": "function", "function": {"name": name, "parameters": PARAMETERS}} for name in FUNCTIONS]


class Agent:
    """Lets the model call the calculator until it answers."""

    def __init__(self) -> None:
        self.client = OpenAI(base_url="http://127.0.0.1", api_key="unset")  # made once, because that takes time

    def run(self, data: dict[str, Any], *, base_url: str, api_key: str) -> None:
        """Play one episode. The job's reward judges the last turn, so nothing is returned."""
        client = self.client.with_options(base_url=base_url, api_key=api_key)
        messages = data["messages"]
        while True:
            message = client.chat.completions.create(model="policy", messages=messages, tools=TOOLS).choices[0].message
            if not message.tool_calls:
                return
            messages.append(message)
            messages += [
                {"role": "tool", "tool_call_id": call.id, "content": result(call)} for call in message.tool_calls
            ]


def result(call: Any) -> str:
    """What the calculator says to a call."""
    arguments = json.loads(call.function.arguments)
    if arguments.keys() != {"a", "b"}:
        return "Give a and b."
    return str(FUNCTIONS[call.function.name](arguments["a"], arguments["b"]))
