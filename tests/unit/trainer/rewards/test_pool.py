"""What a reward is shown of a rollout."""

import asyncio

import pytest
from tests.support.drawn_samples import named, rollout_of

from gvm_api.spec import RewardSpec
from gvm_trainer.rewards import Verdict, Verifier
from gvm_trainer.rewards.pool import PoolReward


@pytest.mark.parametrize(("required", "cut_off"), [(False, (1.0, "accepted")), (True, (0.0, "rejected"))])
def test_a_right_answer_that_was_cut_off_counts_unless_responses_must_be_finished(required, cut_off):
    with Verifier(RewardSpec(type="exact", require_finished=required, workers=1)) as verifier:
        verdicts = [
            asyncio.run(
                PoolReward(verifier).score(named("a", answer="4"), rollout_of("error", text="4", finish_reason=r))
            )
            for r in ("stop", "length")
        ]
    assert verdicts == [Verdict(reward=1.0, outcome="accepted"), Verdict(reward=cut_off[0], outcome=cut_off[1])]
