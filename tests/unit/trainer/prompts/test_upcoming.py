"""Preparing prompts ahead changes neither which ones are drawn nor when an error shows."""

import asyncio
from fractions import Fraction

import pytest
from drawn_samples import named

from gvm_trainer.prompts.lazy_prompts import JoinedPrompts
from gvm_trainer.prompts.mixture import MixtureOrder
from gvm_trainer.prompts.order import PromptOrder
from gvm_trainer.prompts.upcoming import UpcomingPrompts

PROMPTS = JoinedPrompts([[named(str(at)) for at in part] for part in (range(300), range(300, 700))])


def new_order(seed=0):
    return PromptOrder(num_prompts=len(PROMPTS), seed=seed)


def new_mixture():
    orders = [PromptOrder(num_prompts=size, seed=0) for size in (300, 400)]
    return MixtureOrder(orders, [Fraction(1, 2)] * 2, [0, 0])


@pytest.mark.parametrize("new_order", [new_order, new_mixture])
def test_prepared_prompts_are_those_of_the_order_which_stays_as_it_is(new_order):
    anticipated = []

    async def iterate():
        upcoming, order, undisturbed = UpcomingPrompts(PROMPTS, 400, anticipated.append), new_order(), new_order()
        for _ in range(4):
            prompts = await upcoming.draw(order)
            upcoming.begin(order)
            assert [int(prompt.id) for prompt in prompts] == undisturbed.draw(400)
            assert order.state() == undisturbed.state()
            assert prompts is anticipated[-1]
        upcoming.close()

    asyncio.run(iterate())
    assert len(anticipated) == 4, "nothing is prepared twice"


def test_prompts_of_another_order_are_not_taken_for_the_prepared_ones():
    async def draw():
        upcoming = UpcomingPrompts(PROMPTS, 5, lambda _: None)
        upcoming.begin(new_order(seed=1))
        return await upcoming.draw(new_order())

    assert [int(prompt.id) for prompt in asyncio.run(draw())] == new_order().draw(5)


def test_an_error_only_counts_once_its_prompts_are_drawn():
    def refuse(_):
        raise ValueError("a bad row")

    async def prepare(*, draws):
        upcoming, order = UpcomingPrompts(PROMPTS, 5, refuse), new_order()
        upcoming.begin(order)
        await asyncio.wait(asyncio.all_tasks() - {asyncio.current_task()})
        return await upcoming.draw(order) if draws else upcoming.close()

    assert asyncio.run(prepare(draws=False)) is None
    with pytest.raises(ValueError, match="a bad row"):
        asyncio.run(prepare(draws=True))
