"""Which responses are blamed when a reward fails for their group."""

import asyncio

from hypothesis import assume, given
from hypothesis import strategies as st

from gvm_tasks.rewards.culprits import culprits
from gvm_tasks.workers.text import CallError


def blamed(size, fails):
    async def attempt(places):
        return CallError("raised") if fails(places) else None

    return set(asyncio.run(culprits(size, attempt)))


@given(st.lists(st.booleans(), min_size=2, max_size=8))
def test_exactly_the_responses_that_break_the_reward_are_found(breaks):
    expected = set() if all(breaks) else {at for at, each in enumerate(breaks) if each}
    assert blamed(len(breaks), lambda places: any(breaks[at] for at in places)) == expected


@given(st.integers(4, 64), st.integers(1, 3), st.data())
def test_one_culprit_is_found_in_a_large_group_and_if_the_reward_needs_several_responses(size, fewest, data):
    assume(size <= 8 or fewest <= 2)
    culprit = data.draw(st.integers(0, size - 1))
    assert blamed(size, lambda places: culprit in places or len(places) < fewest) == {culprit}


@given(st.lists(st.integers(0, 2), min_size=2, max_size=16), st.integers(1, 16))
def test_nobody_is_blamed_for_the_size_of_a_group_or_for_how_its_responses_compare(values, limit):
    for fails in (
        lambda places: len(places) >= limit,
        lambda places: len(places) == limit,
        lambda places: len({values[at] for at in places}) == 1,
        lambda places: len({values[at] for at in places}) > 1,
        lambda places: len({values[at] for at in places}) < len(places),
    ):
        if fails(range(len(values))):
            assert blamed(len(values), fails) == set()
