"""The parts of a rollout that a reward receives."""

import asyncio

import pytest
from tests.support.drawn_samples import named, rollout_of

from gvm_api.spec import RewardSpec
from gvm_tasks.rewards import Verdict, Verifier


@pytest.mark.parametrize(("required", "cut_off"), [(False, (1.0, "accepted")), (True, (0.0, "rejected"))])
def test_a_right_answer_that_was_cut_off_counts_unless_responses_must_be_finished(required, cut_off):
    with Verifier(RewardSpec(type="exact", require_finished=required, workers=1)) as verifier:
        verdicts = [
            asyncio.run(verifier.score(named("a", answer="4"), rollout_of("error", text="4", finish_reason=r)))
            for r in ("stop", "length")
        ]
    assert verdicts == [Verdict(reward=1.0, outcome="accepted"), Verdict(reward=cut_off[0], outcome=cut_off[1])]


def test_a_cut_off_response_keeps_its_penalty_and_an_episodes_opening_is_not_counted(tmp_path, monkeypatch):
    (tmp_path / "by_length.py").write_text("def f(completion_ids, **kwargs):\n    return [-len(completion_ids[0])]\n")
    monkeypatch.syspath_prepend(tmp_path)
    spec = RewardSpec(type="python", function="by_length:f", require_finished=True, accept_threshold=-9, workers=1)
    rollout = rollout_of("error", token_ids=[1, 2, 3, 4, 5], loss_mask=[0, 0, 1, 0, 1], finish_reason="length")
    with Verifier(spec) as verifier:
        assert asyncio.run(verifier.score(named("a"), rollout)) == Verdict(reward=-3.0, outcome="rejected")
