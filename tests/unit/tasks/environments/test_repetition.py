"""The order in which episodes get their places."""

import asyncio
from functools import partial
from types import SimpleNamespace

from hypothesis import given
from hypothesis import strategies as st

from gvm_tasks.environments.repetition import Repeater


@given(st.integers(1, 8), st.integers(1, 40), st.integers(1, 12))
def test_an_evaluation_passes_the_waiting_episodes_which_keep_their_order(concurrency, num_trained, num_evaluated):
    begun, running = [], set()

    async def episode(name, seed, _):
        begun.append((name, seed))
        running.add((name, seed))
        assert len(running) <= concurrency
        await asyncio.sleep(0)
        running.remove((name, seed))
        return SimpleNamespace(calls={}, result=None)

    async def play_all():
        repeater, policy = Repeater(None, concurrency=concurrency), SimpleNamespace(max_tokens=1)
        await asyncio.gather(
            *(repeater.play(partial(episode, "train"), at, policy) for at in range(num_trained)),
            *(repeater.play(partial(episode, "eval"), at, policy, is_urgent=True) for at in range(num_evaluated)),
        )

    asyncio.run(play_all())
    assert begun.index(("eval", num_evaluated - 1)) <= concurrency + num_evaluated
    assert [seed for name, seed in begun if name == "train"] == list(range(num_trained))
