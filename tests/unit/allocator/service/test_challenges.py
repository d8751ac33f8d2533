"""How long the live page's proof of its token is accepted, and where."""

import hmac

import pytest

from gvm_allocator.service.challenges import Challenges


def proof(challenges: Challenges, token: str) -> str:
    return hmac.digest(token.encode(), f"page {challenges.current()}".encode(), "sha256").hex()


@pytest.mark.parametrize("start", [0.0, 12.3, 29.9])
def test_a_proof_holds_for_half_a_minute_and_never_for_a_whole_one(start: float) -> None:
    now = start
    challenges = Challenges(clock=lambda: now)
    sent = proof(challenges, "token")
    now = start + 30
    assert sent in challenges.proofs("token")
    now = start + 60
    assert sent not in challenges.proofs("token")


def test_a_proof_holds_neither_for_another_token_nor_after_a_restart() -> None:
    before, after = Challenges(clock=lambda: 0.0), Challenges(clock=lambda: 0.0)
    sent = proof(before, "token")
    assert sent not in [*before.proofs("other"), *after.proofs("token")]
