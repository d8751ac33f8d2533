"""What an episode gets for the way in which its agent ends: with scores, by the policy's mistake, or by its own bug."""

import pytest
from played_episodes import game
from scripted_episodes import call

from gvm_api.outages import policy
from gvm_tasks.rewards.penalties import is_spoiled
from gvm_tasks.rewards.watch import penalty_figures
from gvm_tasks.workers.services import Services

CLERK = {"agent": "users_clerk:clerk", "maxTurns": 2}
SPOILING = [[call("ledger")], ["well " * 500], ["I do not know."]]


@pytest.fixture(scope="module")
def clerk(tmp_path_factory):
    services = Services(tmp_path_factory.mktemp("run"), deadline_seconds=120, troubles={})
    with game(CLERK, services=services) as opened:
        yield opened


@pytest.mark.parametrize(("right", "wrong", "spoiled"), [(1, -1, -1), (-2, -5, -5), (10, 5, 0)])
def test_spoiling_an_episode_never_pays_more_than_a_wrong_answer(clerk, right, wrong, spoiled):
    rollouts = clerk.group(["7"], ["8"], *SPOILING, code=f"{right} if int(reply) == 7 else {wrong}")
    assert [rollout.reward for rollout in rollouts] == [right, wrong, spoiled, spoiled, spoiled]
    assert [is_spoiled(rollout) for rollout in rollouts] == [False, False, True, True, True]
    assert "ValueError" in rollouts[-1].episode.error
    assert penalty_figures(rollouts) == {}


def test_an_agent_that_returns_nothing_at_a_limit_is_spoiled(clerk):
    rollouts = clerk.group(["8"], [call("ledger")], code="-1 if reply else None")
    assert [(rollout.reward, is_spoiled(rollout)) for rollout in rollouts] == [(-1, False), (-1, True)]


def test_a_bug_is_not_blamed_on_the_policy_and_has_one_traceback(clerk, tmp_path, caplog):
    starts = tmp_path / "starts"
    rollouts = clerk.group(["8"], *[["7"]] * 11, code="1 + parity_points(reply)", starts=str(starts))
    assert [rollout.outcome for rollout in rollouts] == ["accepted", *["error"] * 11]
    assert all('users_clerk.py", line 15, in parity_points' in rollout.episode.error for rollout in rollouts[1:])
    assert caplog.text.count("in parity_points") == 1
    assert len(starts.read_text()) <= 12 + 6  # the probes that rule out an outage


@pytest.mark.parametrize(
    "code",
    [
        "float(re.search(r'\\d', reply)[0] == '7')",
        "1.0 if reply == '7' else chat.create(model='policy', messages=[])",
    ],
)
def test_an_exception_that_may_follow_from_a_reply_counts_as_wrong_beside_a_better_episode(clerk, code):
    rollouts = clerk.group(["7"], ["Seven."], code=code)
    assert [(each.reward, each.has_failed_episode) for each in rollouts] == [(1, False), (0, False)]
    assert [each.is_judged for each in clerk.group(["Six."], ["Seven."], code=code)] == [False, False]


def test_an_exception_that_only_spares_wrong_answers_is_not_blamed_on_the_policy(clerk):
    rollouts = clerk.group(["7"], ["8"], code="[0.0][reply == '7']")
    assert [rollout.reward for rollout in rollouts] == [None, 0]


@pytest.mark.slow
def test_an_outage_that_looks_like_a_bug_is_waited_for(tmp_path, monkeypatch):
    answer = tmp_path / "answer"
    code = f"json.loads(open({str(answer)!r}).read())"
    answer.write_text("1")

    def recover(*_):
        answer.write_text("1")
        return 0.0

    with game(CLERK, services=Services(tmp_path, deadline_seconds=120, troubles={})) as fresh:
        assert fresh.play("7", code=code).reward == 1
        monkeypatch.setattr(policy.Outage, "failed", recover)
        answer.write_text("<html>Bad gateway</html>")
        assert [rollout.reward for rollout in fresh.group(["7"], ["7"], ["7"], code=code)] == [1, 1, 1]


def test_named_scores_are_summed_and_reported(clerk):
    rollout = clerk.play("7", code="{'correct': True, 'marked': 0.25, 'turns': 0}")
    assert (rollout.reward, rollout.reward_parts) == (1.25, {"correct": 1, "marked": 0.25, "turns": 0})


@pytest.mark.slow
def test_the_failure_reward_is_the_whole_reward_of_a_spoiled_episode_and_scores_follow_their_part():
    parts = [{"name": "own", "type": "environment", "weight": 2}, {"name": "form", "type": "regex", "pattern": "."}]
    with game(CLERK, reward={"parts": parts, "acceptBy": "own", "failureReward": -2}) as clerk:
        right, *others = clerk.group(["7"], *SPOILING, ["6"], code="{'correct': [1][7 - int(reply)]}")
    assert (right.reward, right.reward_parts) == (3, {"own": 1, "form": 1, "own/correct": 1})
    assert [rollout.reward for rollout in others] == [-2] * 4


@pytest.mark.slow
def test_without_a_reward_from_the_agent_the_last_turn_of_a_spoiled_episode_is_judged():
    with game(CLERK, reward={"type": "math"}) as clerk:
        assert [clerk.play(turn, code="json.loads(reply)").reward for turn in (r"\boxed{7}", r"\boxed{8}")] == [1, 0]
