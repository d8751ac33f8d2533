"""Tools and classes as users write them, with their faults."""

import asyncio
import os
import random
import signal
import subprocess
import sys
import time
from typing import Any


async def shout(text: str):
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

    def add(self, step: int):
        """Add to the counter.

        Args:
            step: How much.
        """
        self.count += step
        return self.count

    def python(self, code: str):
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


NOTES: list[int] = []


class Safe:
    """Is won by an action. It also keeps each try in its module, in itself and in the environment's variables."""

    def __init__(self) -> None:
        self.tries: list[int] = []

    def reset(self, secret: int, ends: bool = False, **_: Any) -> None:
        self.secret, self.ends, self.done = secret, ends, False

    def try_code(self, code: int) -> str:
        """Try a code.

        Args:
            code: The code.
        """
        self.done |= code == self.secret
        NOTES.append(code)
        self.tries.append(code)
        os.environ["TRIES"] = os.environ.get("TRIES", "") + "+"
        return f"{len(NOTES)} {len(self.tries)} {len(os.environ['TRIES'])}"

    def __is_done__(self) -> bool:
        return self.ends and self.done

    def get_reward(self) -> float:
        return float(self.done)
