"""Agents on the real openai client, with their faults. The row's column `does` chooses one."""

import asyncio
import json
import os
import time
from typing import Any

import openai


class Agent:
    def __init__(self) -> None:
        self.client = openai.AsyncOpenAI(base_url="http://127.0.0.1", api_key="unset", max_retries=0)

    async def run(self, data: dict[str, Any], **kwargs: Any) -> Any:
        self.api = self.client.with_options(base_url=kwargs["base_url"], api_key=kwargs["api_key"])
        self.data = data
        return await getattr(self, data["does"])(data["messages"])

    async def ask(self, messages: list[Any], **options: Any) -> Any:
        if not self.data.get("streams"):
            return (await self.api.chat.completions.create(model="x", messages=messages, **options)).choices[0]
        async with self.api.chat.completions.stream(model="x", messages=messages, **options) as stream:
            return (await stream.get_final_completion()).choices[0]

    async def count(self, messages: list[Any]) -> float:
        count = 0
        while (
            choice := await self.ask(messages, tools=self.data["tools"], temperature=0.0)
        ).finish_reason == "tool_calls":
            messages.append(choice.message)
            for call in choice.message.tool_calls:
                count += json.loads(call.function.arguments)["step"]
                parts = [{"type": "text", "text": str(count)}]
                messages.append({"role": "tool", "tool_call_id": call.id, "content": parts})
        return count

    async def summarise(self, messages: list[Any]) -> float:
        first = await self.ask(messages)
        await self.ask([{"role": "user", "content": f"So far: {first.message.content}"}])
        return 1.0

    async def together(self, messages: list[Any]) -> float:
        return len(await asyncio.gather(*(self.ask(messages) for _ in range(3))))

    async def lose_patience(self, messages: list[Any]) -> float:
        """Sends what the client sends when it repeats a request that took too long."""
        first, again = [await self.ask(messages, extra_headers={"x-stainless-retry-count": count}) for count in "01"]
        return float(first == again)

    async def insist(self, messages: list[Any]) -> None:
        while True:
            messages += [(await self.ask(messages)).message, {"role": "user", "content": "Again."}]

    async def play_a_game(self, messages: list[Any]) -> float:
        """Ends after five invalid moves, with a point for each valid one."""
        moves: list[str] = []
        while moves.count("") < 5:
            moves.append((await self.ask(messages)).message.content)
            messages += [{"role": "assistant", "content": moves[-1]}, {"role": "user", "content": "Your move."}]
        return len(moves) - moves.count("")

    async def retry_forever(self, messages: list[Any]) -> None:
        while True:
            await asyncio.gather(self.ask(messages, n=0), return_exceptions=True)

    async def request(self, messages: list[Any]) -> None:
        await self.ask(**{"messages": messages} | self.data["options"])

    async def inspect(self, messages: list[Any]) -> Any:
        reply = await self.api.chat.completions.create(
            model="policy", messages=messages, **self.data.get("options", {})
        )
        return eval(self.data["code"], {"reply": reply, "said": reply.choices[0].message, "json": json, "os": os})

    async def use_an_old_url(self, messages: list[Any]) -> None:
        self.api = self.api.with_options(base_url=self.data["url"])
        await self.ask(messages)

    async def use_variables(self, messages: list[Any]) -> float:
        self.api = openai.AsyncOpenAI(base_url=os.environ["OPENAI_BASE_URL"])
        await self.ask(messages)
        return len((await self.api.models.list()).data)

    async def use_completions(self, _: list[Any]) -> None:
        await self.api.completions.create(model="x", prompt="Go.")

    async def evaluate(self, messages: list[Any]) -> Any:
        await self.ask(messages)
        return eval(self.data["code"], {"os": os, "time": time, "api": self.api})

    async def consult(self, messages: list[Any]) -> float:
        """Asks a service of its own between two turns, with the same client library."""
        first = await self.ask(messages)
        (model,) = (await self.client.with_options(base_url=self.data["service"]).models.list()).data
        await self.ask([*messages, first.message, {"role": "user", "content": model.id}])
        return 1.0

    async def nothing(self, _: list[Any]) -> float:
        return 1.0
