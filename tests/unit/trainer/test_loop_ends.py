"""How an iteration ends whose reward has failed: before anything is trained, with its samples to look at; and one of
which a half fails while the other is at work.
"""

import asyncio
from collections.abc import Callable, Coroutine, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest
from drawn_samples import completion_of

from gvm_api.spec import JobSpec
from gvm_trainer.estimator.variance import Variances
from gvm_trainer.gathered import Gathered, PlanFigures
from gvm_trainer.loop import TrainingLoop
from gvm_trainer.prompts.prompt_set import PromptSet
from gvm_trainer.rollouts.client import RolloutError
from gvm_trainer.samples import Group, Prompt, Sample
from gvm_trainer.termination import InvalidInputError

PROMPT = Prompt(id="a", text="12+9=", token_ids=(1, 5), answer="21")
PLAN = PlanFigures(policy="uniform", predicted_variance=Variances(plan=1.0, uniform=1.0))


def failed(index: int) -> Sample:
    completion = completion_of("a", index, text="twenty-one")
    return Sample(completion=completion, reward=None, outcome="error", message="f:g raised ValueError: no digits")


def gathered(block: Sequence[Prompt], iteration: int) -> Gathered:
    groups = [Group(prompt=prompt, samples=tuple(map(failed, range(4)))) for prompt in block]
    return Gathered(iteration=iteration, policy_version=iteration - 1, groups=groups, plan=PLAN, sampling_seconds=1.0)


async def at_once() -> None: ...


class EStepWithoutVerdicts:
    """Samples for as long as `sampling` does."""

    def __init__(self, sampling: Callable[[], Coroutine[Any, Any, object]] = at_once) -> None:
        self._sampling = sampling

    async def run(self, block: Sequence[Prompt], *, iteration: int, **_: Any) -> Gathered:
        return gathered(block, iteration)

    prepare = run

    async def sample(self, ruled: Gathered) -> Gathered:
        await self._sampling()
        return ruled

    async def observe(self, *_: Any, **__: Any) -> None: ...


class MStepThat:
    def __init__(self, training: Callable[[], Coroutine[Any, Any, object]]) -> None:
        self._training = training

    async def run(self, *_: Any, **__: Any) -> None:
        await self._training()


class Recorder:
    def __init__(self) -> None:
        self.written: list[tuple[int, int]] = []

    def write_samples(self, iteration: int, groups: Sequence[Group]) -> None:
        self.written.append((iteration, sum(len(group.samples) for group in groups)))


def loop_of(
    run_dir: Path,
    recorder: "Recorder",
    prompts: tuple[Prompt, ...] = (PROMPT,),
    *,
    max_prompt_tokens: int = 1024,
    max_response_tokens: int = 3072,
    max_staleness: int = 0,
    e_step: EStepWithoutVerdicts | None = None,
    m_step: MStepThat | None = None,
) -> TrainingLoop:
    nobody = cast(Any, None)  # nobody else is to be asked for anything
    spec = JobSpec.model_validate(
        {
            "model": {"path": "m"},
            "dataset": {"path": "d", "maxPromptTokens": max_prompt_tokens},
            "rollout": {"maxResponseTokens": max_response_tokens},
            "algorithm": {"promptsPerIteration": 1, "updatesPerIteration": 1, "maxStaleness": max_staleness},
            "reward": {"type": "python", "function": "f:g"},
        }
    )
    return TrainingLoop(
        spec=spec,
        run_dir=run_dir,
        collective=nobody,
        client=nobody,
        allocator=nobody,
        verifier=nobody,
        policy_sync=cast(Any, SimpleNamespace(send_ahead=lambda **_: at_once())),
        e_step=cast(Any, e_step or EStepWithoutVerdicts()),
        m_step=cast(Any, m_step),
        records=cast(Any, recorder),
        checkpoints=nobody,
        reporter=cast(Any, SimpleNamespace(stage=lambda _: None)),
        tokenizer=nobody,
        training=PromptSet(prompts=prompts, num_dropped=0),
        held_out={},
        iteration=2,
    )


def test_an_iteration_without_a_verdict_ends_the_run_as_bad_input_and_keeps_its_samples(tmp_path: Path) -> None:
    recorder = Recorder()
    with pytest.raises(InvalidInputError, match=r"f:g raised ValueError: no digits; 4 of 4 samples of iteration 3"):
        asyncio.run(loop_of(tmp_path, recorder)._iterate())
    assert recorder.written == [(3, 4)]


def test_samples_without_a_verdict_that_were_drawn_ahead_end_the_run_before_a_checkpoint_holds_them(
    tmp_path: Path,
) -> None:
    recorder = Recorder()
    loop = loop_of(tmp_path, recorder, max_staleness=1, m_step=MStepThat(at_once))
    loop.ahead = gathered([PROMPT], iteration=3)
    with pytest.raises(InvalidInputError, match="4 of 4 samples of iteration 4"):
        asyncio.run(loop._iterate())
    assert recorder.written == [(3, 4), (4, 4)]


async def lose_the_servers() -> None:
    raise RolloutError("no server")


async def lose_the_device() -> None:
    await asyncio.sleep(0)
    raise RuntimeError("no device")


def test_sampling_that_fails_while_the_learner_trains_ends_the_run_with_its_own_error(tmp_path: Path) -> None:
    e_step, m_step = EStepWithoutVerdicts(lose_the_servers), MStepThat(partial(asyncio.sleep, 0.01))
    loop = loop_of(tmp_path, Recorder(), max_staleness=1, e_step=e_step, m_step=m_step)
    loop.ahead = gathered([PROMPT], iteration=3)
    with pytest.raises(RolloutError, match="no server"):
        asyncio.run(loop._iterate())


def test_a_learner_that_fails_does_not_wait_for_samples(tmp_path: Path) -> None:
    given_up = []

    async def sampling() -> None:
        try:
            await asyncio.Event().wait()
        finally:
            given_up.append(True)

    e_step, m_step = EStepWithoutVerdicts(sampling), MStepThat(lose_the_device)
    loop = loop_of(tmp_path, Recorder(), max_staleness=1, e_step=e_step, m_step=m_step)
    loop.ahead = gathered([PROMPT], iteration=3)
    with pytest.raises(RuntimeError, match="no device"):
        asyncio.run(loop._iterate())
    assert given_up


def test_parity_is_checked_where_no_sample_was_drawn_and_where_a_prompt_is_one_token(tmp_path: Path) -> None:
    short = Prompt(id="b", text="?", token_ids=(4,), answer="")
    loop = loop_of(tmp_path, Recorder(), prompts=(PROMPT, short))
    sampled = Group(prompt=short, samples=(failed(0),))
    assert loop._probes([Group(prompt=PROMPT), sampled]) == [(4, 7)]
    assert loop._probes([Group(prompt=PROMPT)]) == loop._probes() == [(1, 5), (4, 4)]


@pytest.mark.parametrize(("max_response_tokens", "probed"), [(500, 699), (3000, 1024)])
def test_a_probe_is_short_and_leaves_a_server_room_for_the_token_that_it_draws(
    tmp_path: Path, max_response_tokens: int, probed: int
) -> None:
    loop = loop_of(tmp_path, Recorder(), max_prompt_tokens=200, max_response_tokens=max_response_tokens)
    prompt = Prompt(id="b", text="?", token_ids=(4,) * 200, answer="")
    tokens, logprobs = (7,) * max_response_tokens, (-0.5,) * max_response_tokens
    sample = failed(0)
    full = replace(sample, completion=replace(sample.completion, prompt_id="b", token_ids=tokens, logprobs=logprobs))
    (probe,) = loop._probes([Group(prompt=prompt, samples=(full,))])
    assert len(probe) == probed


def test_a_long_prompt_is_probed_in_part(tmp_path: Path) -> None:
    prompt = Prompt(id="b", text="?", token_ids=(4,) * 3000, answer="")
    loop = loop_of(tmp_path, Recorder(), prompts=(prompt,), max_prompt_tokens=3000)
    assert [len(probe) for probe in loop._probes()] == [1024]


def test_a_run_whose_data_changed_is_not_resumed(tmp_path: Path) -> None:
    """Its order of prompts and the allocator's estimates would belong to others."""
    other = Prompt(id=PROMPT.id, text=PROMPT.text, token_ids=PROMPT.token_ids, answer="another")
    loop = loop_of(tmp_path, Recorder(), prompts=(other,))
    before = PromptSet(prompts=(PROMPT,), num_dropped=0).checksum
    loop.checkpoints = cast(Any, SimpleNamespace(load=lambda _: SimpleNamespace(data_checksum=before)))
    with pytest.raises(InvalidInputError, match=r"^spec\.dataset\.path: the prompts of 'd' are not those with which"):
        asyncio.run(loop._resume(tmp_path))
