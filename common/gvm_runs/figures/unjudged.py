"""What follows if responses make the reward fail, and what to do about it."""

from collections.abc import Sequence

from gvm_api.iteration import IterationRecord
from gvm_api.wording import NOTABLE, percent
from gvm_runs.migrations import episode_events


def unjudged_share(lines: Sequence[IterationRecord]) -> float:
    """Share of the samples of these iterations that could not be judged."""
    num_samples = sum(line.num_samples for line in lines)
    return sum(map(_num_unjudged, lines)) / num_samples if num_samples else 0.0


def reward_caveat(lines: Sequence[IterationRecord]) -> str:
    """What the mean rewards of these iterations leave out, if that is notable in any. Otherwise empty."""
    shares = [unjudged_share([line]) for line in lines]
    if max(shares, default=0.0) < NOTABLE:
        return ""
    return f"leaves out {'up to ' if len(set(shares)) > 1 else ''}{percent(max(shares))} that were not judged"


def failure_advice(*, is_timeout: bool, is_episode: bool = False) -> str:
    """The consequence and the remedy, to follow a message about responses that were not judged."""
    fix = "catch the error"
    if is_timeout:
        field = "environment.stepTimeoutSeconds" if is_episode else "reward.timeoutSeconds"
        fix = f"give your code a time limit of its own and raise {field} above it"
    return (
        "such responses only count as wrong if others to their prompt can be judged, and are otherwise not trained "
        f"on; if they are at fault, {fix}; {failure_value(None)}"
    )


def failure_value(wrong: float | None) -> str:
    """What failing responses should get, given the reward of a wrong answer if that is known."""
    return "give them no more than a wrong answer gets" + ("" if wrong is None else f", which is {wrong:g}")


def unjudged_advice(lines: Sequence[IterationRecord]) -> str:
    """`failure_advice` for the more frequent cause in these iterations."""
    return failure_advice(
        is_timeout=sum(line.num_timeouts or 0 for line in lines) > sum(line.num_errors or 0 for line in lines),
        is_episode=any(2 * episode_events(line)["episode_failed"] > _num_unjudged(line) for line in lines),
    )


def _num_unjudged(line: IterationRecord) -> int:
    return line.num_samples - line.num_judged
