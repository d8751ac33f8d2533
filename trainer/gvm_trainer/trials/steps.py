"""The steps that the trials share: starting the run, sampling evenly, and reporting findings."""

import shlex
from typing import NamedTuple

from gvm_api.base import Contract
from gvm_api.iteration import IterationRecord
from gvm_api.trial import as_line
from gvm_runs.verdicts.judgement import findings
from gvm_runs.verdicts.rejections import leading_cause
from gvm_tasks.datatypes.samples import Group, PlanFigures, SampledBatch, SamplingPlan
from gvm_tasks.prompts.mixture import largest_draw
from gvm_trainer.loop import TrainingLoop
from gvm_trainer.records.iteration_metrics import sample_metrics
from gvm_trainer.run_state import RunState


async def begin(loop: TrainingLoop) -> RunState:
    """The state of a new run. From now on the job counts as started."""
    state = await loop.checkpointer.restore(reevaluated={})
    loop.reporter.running()
    return state


async def sample_evenly(loop: TrainingLoop, state: RunState, *, num_prompts: int, num_samples: int) -> SampledBatch:
    """Draw and judge `num_samples` responses to each of the run's first prompts, and record them."""
    prompts, most = loop.training.prompts, largest_draw(loop.spec, loop.training.sizes)
    groups = [Group(prompt=prompts[i]) for i in state.order.draw(min(num_prompts, most))]
    plan = SamplingPlan(
        iteration=1,
        policy_version=0,
        groups=groups,
        sizes=[num_samples] * len(groups),
        figures=PlanFigures(policy="uniform"),
    )
    with loop.reporter.timed("main"):
        batch = await loop.schedule.sample(plan)
    loop.reward_watch.correctness.observe(batch.groups)
    await loop.reporter.record_samples(loop.reward_watch.reported(batch))
    return batch


class RewardRemarks(NamedTuple):
    """What a trial says about the reward, and whether that asks the user to read the responses."""

    texts: list[str]
    refer_to_samples: bool


def batch_record(batch: SampledBatch) -> IterationRecord:
    """What a first iteration would record about these samples."""
    sampled = sample_metrics(batch.groups, batch.sampling_seconds)
    return IterationRecord.of(sampled, iteration=1, num_samples_main=len(batch.rollouts))


def reward_remarks(loop: TrainingLoop, batch: SampledBatch) -> RewardRemarks:
    """The findings that a run would have after this batch. Without any, a guess at why nothing was accepted."""
    spec, remarks = loop.spec, loop.reward_watch.remarks(batch)
    batch = loop.reward_watch.reported(batch)
    line = batch_record(batch).model_copy(update={"rejections": loop.reward_watch.rejections(batch)})
    texts = [finding.text.removesuffix(".") for finding in findings(spec, [line])]
    if not texts and line.accept_rate == 0 and spec.algorithm.trains_on_reward:
        texts = ["; ".join(filter(None, [f"all {line.num_judged} responses were rejected", leading_cause(line)]))]
    if texts:
        texts[-1] += f". `gvm samples {shlex.quote(str(loop.checkpointer.run_dir))}` shows the responses"
    return RewardRemarks([*remarks, *texts], refer_to_samples=bool(texts))


def say(finding: Contract) -> None:
    """Write a finding into the log."""
    print(f"{as_line(finding)}\n", end="", flush=True)  # in one piece, because all ranks share the log
