"""How an iteration ends whose reward has failed: before anything is trained, with its samples to look at; and one of
which a half fails while the other is at work.
"""

import asyncio
import shutil
from collections.abc import Callable, Coroutine, Sequence
from contextlib import nullcontext
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import AsyncMock, MagicMock

import pytest
from drawn_samples import rollout_of

from gvm_api.errors import InvalidInputError, SpecProblem
from gvm_api.iteration import EvaluationScore, Synced
from gvm_api.spec import JobSpec, ModelSpec
from gvm_host.model_fingerprint import describe_model
from gvm_tasks.datatypes.samples import Group, PlanFigures, Prompt, Rollout, SampledBatch, SamplingPlan, Variances
from gvm_tasks.prompts.order import PromptOrder
from gvm_tasks.prompts.prompt_set import PromptSet
from gvm_tasks.prompts.upcoming import UpcomingPrompts
from gvm_tasks.rewards.watch import RewardWatch
from gvm_trainer.loop import TrainingLoop
from gvm_trainer.records.stopwatch import Stopwatch
from gvm_trainer.rollouts.servers import RolloutError
from gvm_trainer.run_state import RunState
from gvm_trainer.steps.checkpointing import Checkpointer
from gvm_trainer.weight_sync.probes import probe_contexts

PROMPT = Prompt(id="a", text="12+9=", token_ids=(1, 5), answer="21")
PLAN = PlanFigures(policy="uniform", predicted_variance=Variances(plan=1.0, uniform=1.0))


def failed(index: int) -> Rollout:
    return rollout_of("error", "a", index, text="twenty-one", message="f:g raised ValueError: no digits")


def sampled(prompts: Sequence[Prompt], iteration: int) -> SampledBatch:
    groups = [Group(prompt=prompt, rollouts=tuple(map(failed, range(4)))) for prompt in prompts]
    return SampledBatch(
        iteration=iteration, policy_version=iteration - 1, groups=groups, plan=PLAN, sampling_seconds=1.0
    )


async def at_once() -> None: ...


class ScheduleWithoutVerdicts:
    """Samples for as long as `sampling` does."""

    def __init__(self, sampling: Callable[[], Coroutine[Any, Any, object]] = at_once) -> None:
        self._sampling = sampling

    client = SimpleNamespace(waiting=None)

    async def plan(self, prompts: Sequence[Prompt], *, iteration: int, **_: Any) -> SamplingPlan:
        groups = [Group(prompt=prompt) for prompt in prompts]
        return SamplingPlan(iteration=iteration, policy_version=2, groups=groups, sizes=[4], figures=PLAN)

    async def sample(self, plan: SamplingPlan) -> SampledBatch:
        await self._sampling()
        return sampled([group.prompt for group in plan.groups], plan.iteration)

    async def finish(self, batch: SampledBatch) -> SampledBatch:
        return batch


class UpdaterThat:
    def __init__(self, training: Callable[[], Coroutine[Any, Any, object]]) -> None:
        self._training = training

    async def run(self, *_: Any, **__: Any) -> None:
        await self._training()


class Recorder:
    """Stands for the reporter."""

    timed, stopwatch = nullcontext, Stopwatch()

    def __init__(self) -> None:
        self.written: list[tuple[int, int]] = []

    def restart_stopwatch(self) -> None: ...

    async def record_samples(self, batch: SampledBatch) -> None:
        self.written.append((batch.iteration, len(batch.rollouts)))


def spec_of(*, max_prompt_tokens: int = 1024, max_response_tokens: int = 3072, max_staleness: int = 0) -> JobSpec:
    return JobSpec.model_validate(
        {
            "model": {"path": "m"},
            "dataset": {"path": "d", "maxPromptTokens": max_prompt_tokens},
            "rollout": {"maxResponseTokens": max_response_tokens},
            "algorithm": {"promptsPerIteration": 1, "updatesPerIteration": 1, "maxStaleness": max_staleness},
            "reward": {"type": "python", "function": "f:g"},
        }
    )


def third_iteration(
    recorder: Recorder,
    *,
    max_staleness: int = 0,
    schedule: ScheduleWithoutVerdicts | None = None,
    updater: UpdaterThat | None = None,
) -> None:
    nobody = cast(Any, None)  # nobody else is to be asked for anything
    spec = spec_of(max_staleness=max_staleness)
    loop = TrainingLoop(
        spec=spec,
        training=PromptSet(prompts=(PROMPT,), num_dropped=0),
        upcoming=UpcomingPrompts((PROMPT,), 1, list, beside_training=False),
        schedule=cast(Any, schedule or ScheduleWithoutVerdicts()),
        reward_watch=RewardWatch(spec, nobody, needs_positive_rewards=False),
        updater=cast(Any, updater),
        policy_sync=cast(Any, SimpleNamespace(send_ahead=lambda **_: at_once())),
        evaluator=nobody,
        checkpointer=nobody,
        guard=nobody,
        reporter=cast(Any, recorder),
    )
    state = RunState(order=PromptOrder(num_prompts=1, seed=0), iteration=2)
    state.open.sampled.extend([sampled([PROMPT], iteration=3)] * max_staleness)
    asyncio.run(loop._iterate(state))


def test_an_iteration_without_a_verdict_ends_the_run_as_bad_input_and_keeps_its_samples() -> None:
    recorder = Recorder()
    with pytest.raises(InvalidInputError, match=r"f:g raised ValueError: no digits; 4 of 4 samples of iteration 3"):
        third_iteration(recorder)
    assert recorder.written == [(3, 4)]


def test_samples_without_a_verdict_that_were_drawn_ahead_end_the_run_before_a_checkpoint_holds_them() -> None:
    recorder = Recorder()
    with pytest.raises(InvalidInputError, match="4 of 4 samples of iteration 4"):
        third_iteration(recorder, max_staleness=1, updater=UpdaterThat(at_once))
    assert recorder.written == [(3, 4), (4, 4)]


def test_a_new_run_is_not_started_with_a_proved_fault_of_its_data() -> None:
    loop = MagicMock(sft=None, evaluator=MagicMock(held_out={}, **{"is_overdue.return_value": False}))
    fault = SpecProblem("spec.evaluation.datasets[0]", "has placeholders", "remove it", is_proved=True)
    loop.training = PromptSet(prompts=(PROMPT,), num_dropped=0, warnings=(fault,))
    with pytest.raises(InvalidInputError, match="has placeholders"):
        asyncio.run(TrainingLoop._start(loop, RunState(order=PromptOrder(num_prompts=1, seed=0))))
    loop.sync, loop.guard.wants_evaluation.return_value = AsyncMock(), False
    asyncio.run(TrainingLoop._start(loop, RunState(order=PromptOrder(num_prompts=1, seed=0), iteration=2)))
    assert fault in loop.reporter.running.call_args.args[0]


def test_a_run_is_running_during_its_first_evaluation() -> None:
    """Otherwise a long first evaluation would count towards startupDeadlineSeconds."""
    events: list[object] = []
    score = EvaluationScore(accuracy=0.25)

    def noting(event: str, result: object = None) -> Callable[..., Coroutine[Any, Any, Any]]:
        return lambda *_, **__: events.append(event) or asyncio.sleep(0, result)

    async def sample(*_: Any, **__: Any) -> None:
        events.append("sampling")
        await lose_the_servers()

    parts: dict[str, Any] = {
        "schedule": SimpleNamespace(plan=sample),
        "reward_watch": RewardWatch(spec_of(), cast(Any, None), needs_positive_rewards=False),
        "updater": None,
        "guard": SimpleNamespace(verdict=lambda _: SimpleNamespace(ends_run=False)),
        "policy_sync": SimpleNamespace(push=noting("sync", Synced()), warnings=[]),
        "evaluator": SimpleNamespace(
            spec=spec_of(), held_out={}, early_stop_message=lambda _: "", run=noting("evaluation", {"test": score})
        ),
        "checkpointer": MagicMock(restore=noting("restore", RunState(order=PromptOrder(num_prompts=1, seed=0)))),
        "reporter": MagicMock(running=lambda _: events.append("Running"), timed=lambda *_, **__: nullcontext()),
    }
    loop = TrainingLoop(
        spec=spec_of(),
        training=PromptSet(prompts=(PROMPT,), num_dropped=0),
        upcoming=UpcomingPrompts((PROMPT,), 1, list, beside_training=False),
        **parts,
    )
    with pytest.raises(RolloutError):
        asyncio.run(loop.run())
    assert events == ["restore", "sync", "Running", "evaluation", "sampling"]


async def lose_the_servers() -> None:
    raise RolloutError("no server")


async def lose_the_device() -> None:
    await asyncio.sleep(0)
    raise RuntimeError("no device")


def test_sampling_that_fails_while_the_learner_trains_ends_the_run_with_its_own_error() -> None:
    schedule, updater = ScheduleWithoutVerdicts(lose_the_servers), UpdaterThat(partial(asyncio.sleep, 0.01))
    with pytest.raises(RolloutError, match="no server"):
        third_iteration(Recorder(), max_staleness=1, schedule=schedule, updater=updater)


def test_a_learner_that_fails_does_not_wait_for_samples() -> None:
    given_up = []

    async def sampling() -> None:
        try:
            await asyncio.Event().wait()
        finally:
            given_up.append(True)

    schedule, updater = ScheduleWithoutVerdicts(sampling), UpdaterThat(lose_the_device)
    with pytest.raises(RuntimeError, match="no device"):
        third_iteration(Recorder(), max_staleness=1, schedule=schedule, updater=updater)
    assert given_up


def test_probes_continue_responses_with_room_to_spare_and_fall_back_on_the_training_set():
    training = PromptSet(prompts=(PROMPT,), num_dropped=0)
    short = Prompt(id="b", text="?", token_ids=(4,), answer="")
    drawn = Group(prompt=short, rollouts=(rollout_of("rejected", "b", token_ids=(7,) * 10),))
    assert probe_contexts([Group(prompt=short), drawn, drawn], training, 4) == [(4, 7, 7), (4,), (1, 5)]
    assert probe_contexts([drawn, drawn], training, 1) == [(4, 7, 7)]


@pytest.mark.parametrize(
    ("checksum", "num_prompts"), [(PromptSet(prompts=(PROMPT,), num_dropped=0).checksum, 1), ("", 2)]
)
def test_a_run_whose_data_changed_is_not_resumed(checksum: str, num_prompts: int) -> None:
    """Its order of prompts and the allocator's estimates would belong to others."""
    other = Prompt(id=PROMPT.id, text=PROMPT.text, token_ids=PROMPT.token_ids, answer="another")
    saved = SimpleNamespace(format=2, data_checksum=checksum, prompt_order={"num_prompts": num_prompts})
    parts = dict.fromkeys(Checkpointer.__dataclass_fields__) | {  # nobody else is to be asked, and nothing written
        "spec": spec_of(),
        "training": PromptSet(prompts=(other,), num_dropped=0),
        "checkpoints": SimpleNamespace(latest=Path, load=lambda _: saved),
    }
    with pytest.raises(InvalidInputError, match=r"^spec\.dataset\.path: the prompts of 'd' are not those with which"):
        asyncio.run(Checkpointer(**parts).restore({}))


@pytest.mark.parametrize(("final", "is_unchanged"), [("arithmetic", True), ("sorting", False)])
def test_a_run_that_ends_with_its_initial_weights_says_so(tmp_path: Path, final: str, is_unchanged: bool) -> None:
    examples, warnings = Path(__file__).parents[3] / "examples", []
    shutil.copytree(examples / final / "policy", tmp_path / "checkpoints/final")
    parts = dict.fromkeys(Checkpointer.__dataclass_fields__) | {
        "run_dir": tmp_path,
        "inputs": SimpleNamespace(model=describe_model(ModelSpec(path=str(examples / "arithmetic/policy")))),
        "saving": AsyncMock(),
        "collective": AsyncMock(engine=SimpleNamespace(num_updates=2)),
        "reporter": SimpleNamespace(unchanged=warnings.append),
    }
    asyncio.run(Checkpointer(**parts).save_final(1))
    assert [warning.partition(":")[0] for warning in warnings] == ["the model is unchanged"] * is_unchanged
