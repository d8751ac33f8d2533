"""Challenges, with which the live page proves that it has a token without sending it.

A page stays open while its run is stopped, and keeps asking at a port that any user of the machine may then take. What
it sends there must be worthless, so it sends a proof for a challenge that nobody can foresee and that soon expires.
"""

import hmac
import secrets
import time
from collections.abc import Callable

CHALLENGE_HEADER = "Gvm-Challenge"
"""In the answer of /healthz; as in client.js."""
_SECONDS = 30


class Challenges:
    """Gives a new challenge every 30 seconds, and accepts proofs for the last two."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._key, self._clock = secrets.token_hex(), clock

    def current(self) -> str:
        """The challenge to answer now."""
        return self._challenge(age=0)

    def proofs(self, token: str) -> list[str]:
        """What a page with this token may send now."""
        # Without the prefix, the challenge "read" would make a page with the job's token send the read token.
        return [_signed(token, f"page {self._challenge(age)}") for age in (0, 1)]

    def _challenge(self, age: int) -> str:
        return _signed(self._key, str(int(self._clock() // _SECONDS) - age))


def _signed(key: str, text: str) -> str:
    return hmac.digest(key.encode(), text.encode(), "sha256").hex()
