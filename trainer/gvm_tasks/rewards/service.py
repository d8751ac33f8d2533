"""The `http` reward: a service judges each response."""

import asyncio
import json
import os
from string import Template
from typing import Any

import httpx

from gvm_api.errors import SpecError
from gvm_api.outages import Transient, of_response
from gvm_api.spec.reward import RewardPart
from gvm_tasks.rewards import thinking
from gvm_tasks.rewards.context import Context
from gvm_tasks.workers.credentials import redacted
from gvm_tasks.workers.text import CallError, took_longer

_LONGEST_REPLY = 2**20
_SHORTEST_KEY = 6  # characters; a shorter value, such as a version, is no key and may occur in a score


class HttpReward:
    """Posts {"prompt", "response", "label", "row"}, and returns the JSON of the reply.

    Raises:
        ValueError: a header needs a variable that is not set.
    """

    def __init__(self, part: RewardPart, field: str) -> None:
        self._part = part
        self._keys = {name: os.environ.get(name, "").strip() for name in part.header_variables}
        for name, key in self._keys.items():
            if not (key and key.isascii() and key.isprintable()):
                problem = "is not one line of ASCII text" if key else "is not set"
                raise SpecError(
                    f"{field}.headers", f"the variable {name} {problem}", "set it in learner.env, from a Secret"
                )
        headers = {name: Template(value).safe_substitute(self._keys) for name, value in part.headers.items()}
        # Not compressed, so that the limit on a reply's size holds before it is unpacked.
        self._headers = {"Content-Type": "application/json", "Accept-Encoding": "identity"} | headers
        self._tls = httpx.create_ssl_context()
        self._idle: list[httpx.AsyncClient] = []
        """Idle clients with one connection each, because httpx's overhead is quadratic in the size of a pool."""

    async def __call__(self, completion: str, answer: Any, context: Context) -> Any:
        """Score one completion. Raises CallError if the request fails."""
        text = (
            completion if thinking.is_included(self._part) else thinking.reply(context.frame.opened + completion) or ""
        )
        fields = {"prompt": context.question, "response": text, "label": answer, "row": context.row}
        episode = {"messages": context.ending.messages} if context.ending else {}
        body = json.dumps(fields | episode | self._part.arguments, default=str).encode()
        client = self._idle.pop() if self._idle else httpx.AsyncClient(verify=self._tls, timeout=None)
        try:
            async with asyncio.timeout(self._part.seconds):
                return await self._post(client, body)
        except TimeoutError:
            await client.aclose()  # a cancelled call can leave its connection in use for ever
            raise CallError(took_longer(self._part.seconds), is_timeout=True, transient=Transient()) from None
        except httpx.HTTPError as error:
            message = self._redact(f"gave no reply ({type(error).__name__}: {error})")
            raise CallError(message, transient=Transient()) from None
        finally:
            if not client.is_closed:
                self._idle.append(client)

    async def _post(self, client: httpx.AsyncClient, body: bytes) -> Any:
        async with client.stream("POST", str(self._part.url), content=body, headers=self._headers) as response:
            reply = bytearray()
            async for chunk in response.aiter_raw():
                reply += chunk
                if len(reply) > _LONGEST_REPLY:
                    raise CallError("replied with more than 1 MiB; reply with a number")
        reply_text, status = self._redact(reply.decode("utf-8-sig", errors="replace")), response.status_code
        if not response.is_success:
            raise CallError(
                f"replied with status {status}: {reply_text}", transient=of_response(status, response.headers)
            )
        try:
            return json.loads(reply_text)
        except ValueError, RecursionError:
            raise CallError(
                f'replied {reply_text!r}, which is not JSON; reply with a number, or {{"score": 1}}'
            ) from None

    def _redact(self, text: str) -> str:
        """The text with API keys redacted, because a service may quote the key that it refuses."""
        return redacted(text, [key for key in self._keys.values() if len(key) >= _SHORTEST_KEY])
