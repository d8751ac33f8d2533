import json
from collections import Counter

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from gvm_tasks.prompts.order import PromptOrder


def test_without_shuffle_prompts_come_in_their_order_and_start_over() -> None:
    order = PromptOrder(num_prompts=5, seed=0, shuffle=False)
    assert [order.draw(3) for _ in range(4)] == [[0, 1, 2], [3, 4, 0], [1, 2, 3], [4, 0, 1]]


def test_epochs_are_different_permutations_and_the_seed_decides_them() -> None:
    first = PromptOrder(num_prompts=50, seed=7)
    epochs = [first.draw(50) for _ in range(3)]
    assert all(sorted(epoch) == list(range(50)) for epoch in epochs)
    assert epochs[0] != epochs[1] != epochs[2] != list(range(50))
    again, other = PromptOrder(num_prompts=50, seed=7), PromptOrder(num_prompts=50, seed=-8)
    assert again.draw(50) == epochs[0]
    assert other.draw(50) != epochs[0]


@settings(max_examples=200, deadline=None)
@given(
    num_prompts=st.integers(1, 30),
    seed=st.integers(-(2**31), 2**31),
    shuffle=st.booleans(),
    draws=st.lists(st.integers(1, 30), max_size=20),
)
def test_no_draw_repeats_a_prompt_and_every_epoch_holds_each_once(
    num_prompts: int, seed: int, shuffle: bool, draws: list[int]
) -> None:
    order = PromptOrder(num_prompts=num_prompts, seed=seed, shuffle=shuffle)
    drawn: list[int] = []
    for num in draws:
        block = order.draw(min(num, num_prompts))
        assert len(set(block)) == len(block) == min(num, num_prompts)
        drawn += block
        assert order.state()["epoch"] * num_prompts + order.state()["position"] == len(drawn)
    for start in range(0, len(drawn), num_prompts):
        assert max(Counter(drawn[start : start + num_prompts]).values()) == 1


@settings(max_examples=100, deadline=None)
@given(before=st.lists(st.integers(1, 9), max_size=8), after=st.lists(st.integers(1, 9), min_size=1, max_size=8))
def test_an_order_restored_through_json_goes_on_with_the_very_next_prompt(before: list[int], after: list[int]) -> None:
    order = PromptOrder(num_prompts=9, seed=3)
    for num in before:
        order.draw(num)
    restored = PromptOrder.from_state(json.loads(json.dumps(order.state())))
    assert restored.state() == order.state()
    assert [restored.draw(num) for num in after] == [order.draw(num) for num in after]


def test_a_shuffled_first_draw_holds_each_prompt_equally_often() -> None:
    # 4000 seeds, 3 of 6 prompts each: 2000 ± 32 expected a prompt; 5 sigma = 160.
    counts = Counter(i for seed in range(4000) for i in PromptOrder(num_prompts=6, seed=seed).draw(3))
    assert all(abs(counts[i] - 2000) < 160 for i in range(6))


def test_more_prompts_than_there_are_cannot_be_drawn() -> None:
    order = PromptOrder(num_prompts=5, seed=0)
    with pytest.raises(ValueError, match=r"promptsPerIteration: cannot draw 6 .* with 5; set it to 5 or less"):
        order.draw(6)
    with pytest.raises(ValueError, match="at least one prompt"):
        PromptOrder(num_prompts=0, seed=0)
