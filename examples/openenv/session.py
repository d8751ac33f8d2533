"""Connects `environment.class` to an OpenEnv server. Subclass it, with one public method for each tool."""

import json
import os
import random
from contextlib import ExitStack, suppress
from typing import Any

from websockets.exceptions import ConnectionClosed, WebSocketException
from websockets.sync.client import connect

REPLY_SECONDS = 20


class OpenEnvSession:
    """Each episode has a session of its own at OPENENV_URL, and its reward is the sum over its steps."""

    def __init__(self) -> None:
        self._url = os.environ.get("OPENENV_URL", "http://127.0.0.1:8001").rstrip("/").replace("http", "ws", 1)
        self._session = ExitStack()
        self.reward, self.done = 0.0, False

    def __is_done__(self) -> bool:
        """The episode ends as soon as the server says so."""
        return self.done

    def get_reward(self) -> float:
        """End the episode, and free its session on the server."""
        self._session.close()
        return self.reward

    def _reset(self, **options: Any) -> dict[str, Any]:
        """Begin an episode, and return its first observation. The seed is the same if the episode is played again."""
        self._session.close()
        self.reward, self.done, seed = 0.0, False, random.getrandbits(31)
        try:
            self._socket = self._session.enter_context(connect(f"{self._url}/ws"))
        except (OSError, WebSocketException) as error:
            raise ConnectionError(
                f"no OpenEnv server at {self._url} ({error}); start it, or set OPENENV_URL"
            ) from error
        return self._request("reset", {"seed": seed} | options)["observation"]

    def _step(self, **action: Any) -> dict[str, Any]:
        """Take an action, and return the observation."""
        result = self._request("step", action)
        self.reward += result.get("reward") or 0.0
        self.done = result["done"]
        return result["observation"]

    def _request(self, kind: str, data: dict[str, Any]) -> dict[str, Any]:
        """The learner takes a ConnectionError for an outage, waits, and plays the episode again."""
        try:
            with suppress(ConnectionClosed):  # a full server has sent its reason before closing
                self._socket.send(json.dumps({"type": kind, "data": data}))
            reply = json.loads(self._socket.recv(REPLY_SECONDS))
        except (ConnectionClosed, TimeoutError) as error:
            self._session.close()  # a late reply must not answer the next request
            raise ConnectionError(f"the OpenEnv server at {self._url} gave no reply ({error})") from error
        if reply["type"] == "error":
            is_full = reply["data"]["code"] == "CAPACITY_REACHED"
            raise (ConnectionError if is_full else ValueError)(reply["data"]["message"])
        return reply["data"]
