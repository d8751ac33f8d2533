"""The servers' unused time, for steps that take 10 ms and 1 ms more for every 1,000 tokens in the cache."""

import pytest

from gvm_trainer.rollouts.usage import Usage


def decode(usage: Usage, lengths: list[int], *, cache_tokens: int, concurrency: int) -> tuple[float, float]:
    """Draws the samples together. Returns the seconds, and those that a full server would need."""
    usage.cache_tokens, now, needed = cache_tokens, 0.0, 0.0
    sent = usage.record_call("a", [0] * len(lengths), now=now)
    for step in range(1, max(lengths) + 1):
        num_running = sum(length >= step for length in lengths)
        held = num_running * (step - 0.5)
        now += 0.01 + held * 1e-6
        needed += 0.01 * max(held / cache_tokens, num_running / concurrency) + held * 1e-6
        for _ in range(lengths.count(step)):
            usage.record_sample(sent, num_prompt=0, num_response=step, now=now)
    return now, needed


@pytest.mark.parametrize("cache_tokens", [40_000, 10**9])
@pytest.mark.parametrize("lengths", [[500] * 64, [500] * 63 + [4000], list(range(20, 1300, 20)), [700]])
def test_unused_time_is_what_full_servers_would_save(lengths: list[int], cache_tokens: int) -> None:
    usage = Usage(concurrency=64)
    seconds, needed = decode(usage, lengths, cache_tokens=cache_tokens, concurrency=64)
    assert usage.unused_share(seconds=seconds, num_servers=1) == pytest.approx(1 - needed / seconds, abs=0.04)
    assert usage.unused_share(seconds=seconds, num_servers=2) == pytest.approx(1 - needed / seconds / 2, abs=0.02)
    usage.restart(now=seconds)
    assert usage.unused_share(seconds=seconds, num_servers=1) == 1


def test_time_spent_on_a_lost_sample_is_unused() -> None:
    usage = Usage(concurrency=1)
    usage.record_loss(usage.record_call("a", [5], now=0), num_prompt=5, now=60)
    usage.record_sample(usage.record_call("a", [5], now=80), num_prompt=5, num_response=100, now=100)
    assert usage.unused_share(seconds=100, num_servers=1) == pytest.approx(0.8)


def test_a_sample_that_spans_two_iterations_counts_in_each_for_its_time_there() -> None:
    usage = Usage(concurrency=1)
    sent = usage.record_call("a", [5], now=40)
    assert usage.unused_share(seconds=100, num_servers=1) == pytest.approx(0.4)
    usage.restart(now=100)
    usage.record_sample(sent, num_prompt=5, num_response=100, now=110)
    assert usage.unused_share(seconds=50, num_servers=1) == pytest.approx(0.8), "the server was idle for 40 s"
