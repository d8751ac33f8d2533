"""The same episodes as with tools.py, run by an agent that only knows the OpenAI API. Needs the package openai."""

import json
from typing import Any

from examples.calculator.tools import Calculator
from openai import OpenAI

PARAMETERS = {"type": "object", "properties": {"a": {"type": "integer"}, "b": {"type": "integer"}}}
TOOLS: Any = [{"type": "function", "function": {"name": n, "parameters": PARAMETERS}} for n in ("add", "multiply")]


class Agent:
    """Lets the model call the calculator until it answers."""

    def __init__(self) -> None:
        self.client = OpenAI(base_url="http://127.0.0.1", api_key="unset")  # made once, because that takes time

    def run(self, data: dict[str, Any], *, base_url: str, api_key: str) -> None:
        """Play one episode. The job's reward judges the last turn, so nothing is returned."""
        chat, messages = self.client.with_options(base_url=base_url, api_key=api_key).chat, data["messages"]
        while True:
            message = chat.completions.create(model="policy", messages=messages, tools=TOOLS).choices[0].message
            if not message.tool_calls:
                return
            messages.append(message)
            for call in message.tool_calls:
                messages.append({"role": "tool", "tool_call_id": call.id, "content": result(call)})


def result(call: Any) -> str:
    """What the calculator says to a call."""
    try:
        return str(getattr(Calculator(), call.function.name)(**json.loads(call.function.arguments)))
    except TypeError as error:  # the model left out a number
        return str({"error": str(error)})
