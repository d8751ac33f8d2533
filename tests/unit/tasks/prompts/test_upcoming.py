"""Preparing prompts ahead changes neither which ones are drawn nor when an error shows."""

import asyncio
import json
from dataclasses import astuple
from fractions import Fraction

import psutil
import pytest
from drawn_samples import named
from tests.support.real_shapes import byte_tokenizer

from gvm_api.spec import JobSpec
from gvm_tasks.prompts.anticipation import Anticipated
from gvm_tasks.prompts.lazy_prompts import JoinedPrompts
from gvm_tasks.prompts.loading import load_prompts
from gvm_tasks.prompts.mixture import MixtureOrder
from gvm_tasks.prompts.order import PromptOrder
from gvm_tasks.prompts.upcoming import UpcomingPrompts

PROMPTS = JoinedPrompts([[named(str(at)) for at in part] for part in (range(300), range(300, 700))])


def new_order(seed=0):
    return PromptOrder(num_prompts=len(PROMPTS), seed=seed)


def in_threads(num, compute):
    return UpcomingPrompts(PROMPTS, num, lambda: [Anticipated(compute)], beside_training=False)


def new_mixture():
    orders = [PromptOrder(num_prompts=size, seed=0) for size in (300, 400)]
    return MixtureOrder(orders, [Fraction(1, 2)] * 2, [0, 0])


@pytest.mark.parametrize("new_order", [new_order, new_mixture])
def test_prepared_prompts_are_those_of_the_order_which_stays_as_it_is(new_order):
    anticipated = []

    async def iterate():
        upcoming, order, undisturbed = in_threads(400, anticipated.append), new_order(), new_order()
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
        upcoming = in_threads(5, len)
        upcoming.begin(new_order(seed=1))
        return await upcoming.draw(new_order())

    assert [int(prompt.id) for prompt in asyncio.run(draw())] == new_order().draw(5)


def test_an_error_only_counts_once_its_prompts_are_drawn():
    def refuse(_):
        raise ValueError("a bad row")

    async def prepare(*, draws):
        upcoming, order = in_threads(5, refuse), new_order()
        upcoming.begin(order)
        await asyncio.wait(asyncio.all_tasks() - {asyncio.current_task()})
        return await upcoming.draw(order) if draws else upcoming.close()

    assert asyncio.run(prepare(draws=False)) is None
    with pytest.raises(ValueError, match="a bad row"):
        asyncio.run(prepare(draws=True))


def test_beside_training_another_process_prepares_the_same_prompts_and_its_end_is_an_error(tmp_path):
    rows = [{"prompt": f"Is {n} <|im_end|> é?", "options": ["yes", "no"], "answer": "A"} for n in range(1500)]
    (file := tmp_path / "rows.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    dataset = {"path": str(file), "promptTemplate": "{prompt}\n{options:A}"}
    spec = JobSpec.model_validate({"model": {"path": "m"}, "dataset": dataset, "evaluation": {"datasets": []}})
    prompts, function = load_prompts(spec, byte_tokenizer(300))[0].prompts, Anticipated(len)

    async def iterate():
        upcoming = UpcomingPrompts(prompts, 1024, lambda: [function], beside_training=True)
        order, undisturbed = (PromptOrder(num_prompts=1500, seed=0) for _ in range(2))
        before = set(psutil.Process().children())
        for _ in range(2):
            upcoming.begin(order)
            drawn = await upcoming.draw(order)
            assert list(map(astuple, drawn)) == [astuple(prompts[at]) for at in undisturbed.draw(1024)]
        function.compute = id
        assert function(drawn) == 1024, "the other process has computed it"
        (process,) = set(psutil.Process().children()) - before
        process.kill()
        upcoming.begin(order)
        with pytest.raises(RuntimeError, match="the process that prepares prompts has failed"):
            await upcoming.draw(order)
        upcoming.close()
        assert not process.is_running()

    asyncio.run(iterate())
