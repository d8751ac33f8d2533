"""Tools and classes as users write them, with their faults."""

import asyncio
import os
import random
import signal
import subprocess
import sys
import time
from typing import Any


async def shout(text: str) -> str:
    """Repeat a text loudly.

    Args:
        text: The text.
    """
    await asyncio.sleep(0)
    return text.upper()


def undescribed(text):  # type: ignore[no-untyped-def]
    return text


class Counter:
    def __init__(self) -> None:
        self.num_resets = 0

    def reset(self, start: int = 0, on_reset: str = "None", on_reward: str = "self.count", **_: Any) -> Any:
        self.count, self.on_reward, self.process = start, on_reward, os.getpid()
        self.num_resets += 1
        return eval(on_reset)

    def add(self, step: int) -> int:
        """Add to the counter.

        Args:
            step: How much.
        """
        self.count += step
        return self.count

    def python(self, code: str) -> Any:
        """Evaluate an expression.

        Args:
            code: The expression.
        """
        return eval(code, {each.__name__: each for each in (os, random, signal, subprocess, sys, time)})

    async def get_reward(self) -> Any:
        return eval(self.on_reward)

    @property
    def doubled(self) -> int:
        return 2 * self.count


class Riddle:
    def reset(self) -> str:
        return " What has keys?"


class WithoutReset:
    pass


class Broken:
    def __init__(self) -> None:
        raise ConnectionError("the database is down")


BOTH = {"counter": Counter, "riddle": Riddle}
