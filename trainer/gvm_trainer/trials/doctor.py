"""The learner's side of `gvm doctor`: takes each step of a run once, and writes a `Check` for it into the log."""

import asyncio
import math
import os
import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import httpx2
import numpy as np

from gvm_api.errors import joined
from gvm_api.load import one_line
from gvm_api.spec import JobSpec
from gvm_api.trial import Check
from gvm_api.wording import counted
from gvm_runs.directory import replace_file
from gvm_runs.disk.storage import FEWER_CHECKPOINTS, writing
from gvm_runs.verdicts.rejections import cut_off_advice
from gvm_tasks.datatypes.samples import SampledBatch, TrainingSample
from gvm_tasks.images.placement import TokensWithImages, placed_in
from gvm_tasks.prompts.prompt_set import remarks
from gvm_trainer.checkpoints.room import Sizes
from gvm_trainer.engine.engine import Engine
from gvm_trainer.loop import TrainingLoop
from gvm_trainer.run_state import RunState
from gvm_trainer.sft.phase import SftPhase
from gvm_trainer.trials import machines
from gvm_trainer.trials.steps import batch_record, begin, reward_remarks, sample_evenly, say
from gvm_trainer.weight_sync.control import open_http

_NUM_PROMPTS, _NUM_SAMPLES = 8, 2
_WRITTEN_BYTES = 2**26
_MOST_MEMORY = 0.95
_SMALLER = (
    "lower learner.microBatchTokens, or set learner.gradientCheckpointing: true and then offloadActivations: true; "
    "gvm plan says what fits"
)
_SYNC = "servers and learner need the same model and dtype, and a route between them; see docs/troubleshooting.md"


async def doctor(loop: TrainingLoop) -> None:
    """Check everything. An error ends the learner, after the check that it belongs to has been written."""
    spec, collective, state = loop.spec, loop.schedule.collective, await begin(loop)
    say(_check_model(collective.engine))
    say(_check_data(loop))
    with _fail_check_on_error("all-reduce", "set NCCL_DEBUG=INFO in learner.env, and read the learner's log"):
        ranks = await collective.call(collective.engine.survey)
    say(machines.learner_gpus(spec, ranks))
    say(machines.all_reduce(ranks))
    with _fail_check_on_error("servers' GPUs", "read the server's log"):
        servers = await asyncio.gather(*map(_server_facts, await loop.schedule.client.dispatcher.find_servers()))
    say(machines.server_gpus(spec, servers))
    say(machines.versions(spec, ranks, servers))
    with _fail_check_on_error("volume", "check the volume and its permissions"):
        say(await asyncio.to_thread(volume, loop.checkpointer.run_dir, needed_bytes(spec, collective.engine)))
    if loop.sft is not None:
        with _fail_check_on_error("sft", f"if memory ran out, {_SMALLER}"):
            say(await _check_sft(loop.sft))
    with _fail_check_on_error("weight sync", _SYNC), loop.reporter.timed("sync", shown_as="first sync"):
        await loop.sync(state)
    with _fail_check_on_error("sample", "read the servers' logs"):
        batch = await sample_evenly(loop, state, num_prompts=_NUM_PROMPTS, num_samples=_NUM_SAMPLES)
    say(_check_samples(batch))
    say(_check_reward(loop, batch))
    with _fail_check_on_error("update", f"if memory ran out, {_SMALLER}"), loop.reporter.timed("train"):
        say(await _check_update(loop, batch))
    with _fail_check_on_error("weight sync", _SYNC), loop.reporter.timed("sync"):
        say(await _check_sync(loop, replace(state, iteration=1), batch))


@contextmanager
def _fail_check_on_error(name: str, remedy: str) -> Iterator[None]:
    try:
        yield
    except Exception as error:
        say(Check(name=name, found=one_line(f"{type(error).__name__}: {error}", 500)).failed(remedy))
        raise


def _check_model(engine: Engine) -> Check:
    total, trained = engine.num_parameters
    dtype = "bfloat16" if engine.is_bfloat16 else "float32"
    finding = f"{type(engine.policy.model).__name__} in {dtype}, {trained:,} of {total:,} parameters are trained"
    check = Check(name="model", found=finding)
    return check.warned(joined(engine.warnings)) if engine.warnings else check


def _check_data(loop: TrainingLoop) -> Check:
    sets = {"training": loop.training, **loop.evaluator.held_out}
    check = Check(name="data", found=", ".join(f"{name}: {len(data.prompts):,} prompts" for name, data in sets.items()))
    notes = remarks(loop.training, loop.evaluator.held_out)
    return check.warned(joined(notes)) if notes else check


async def _check_sft(sft: SftPhase) -> Check:
    record = await anext(sft.steps(sft.new_record()))
    await sft.collective.call(sft.collective.engine.finish_sft)
    finding = (
        f"{counted(record.num_examples, 'example')}; step 1 of {record.max_steps:,} in {record.seconds:.1f} s, loss "
        f"{record.losses[0]:.3f}; the checks below sample without further steps"
    )
    check = Check(name="sft", found=finding)
    return check.warned(joined(sft.examples.warnings)) if sft.examples.warnings else check


async def _server_facts(url: str) -> machines.ServerFacts:
    async with open_http(timeout_seconds=120) as http:  # vLLM asks pip and nvidia-smi
        answers: list[httpx2.Response] = [await http.get(f"{url}/{route}") for route in ("server_info", "version")]
    info, version = (answer.raise_for_status().json() for answer in answers)
    return machines.ServerFacts.of(info["system_env"], vllm_version=version["version"])


def needed_bytes(spec: JobSpec, engine: Engine) -> int:
    """Bytes of the checkpoints that can exist at once, each with a model and the optimiser, and of the final model."""
    sizes = Sizes.of(spec, *engine.num_parameters, is_bfloat16=engine.is_bfloat16)
    return spec.max_checkpoints * sizes.checkpoint_bytes + sizes.model_bytes


def volume(run_dir: Path, needed: int) -> Check:
    """Whether the run directory keeps what is written to it, and has room for `needed` bytes."""
    file, content, begun = run_dir / "written", os.urandom(_WRITTEN_BYTES // 64) * 64, time.perf_counter()
    with writing(file):
        replace_file(file, content)
        speed, is_kept = len(content) / (time.perf_counter() - begun), file.read_bytes() == content
        file.unlink()
    free = shutil.disk_usage(run_dir).free
    finding = (
        f"writes {speed / 1e6:,.0f} MB/s; {free / 1e9:,.1f} GB free, checkpoints take up to {needed / 1e9:,.1f} GB"
    )
    check = Check(name="volume", found=finding)
    if not is_kept:
        return check.failed("a file came back changed; use another volume")
    return check if free >= needed else check.failed(f"free some space, raise storage.size, or {FEWER_CHECKPOINTS}")


def _check_samples(batch: SampledBatch) -> Check:
    rollouts = batch.rollouts
    num_tokens, num_cut = sum(r.num_generated for r in rollouts), sum(r.finish_reason == "length" for r in rollouts)
    finding = f"{len(rollouts)} responses, {num_tokens:,} tokens in {batch.sampling_seconds:.1f} s, {num_cut} cut off"
    check = Check(name="sample", found=f"{finding}\n{rollouts[0].text[-80:]!r}")
    if 2 * num_cut > len(rollouts):
        advice = cut_off_advice([batch_record(batch)])
        return check.warned(f"{advice[0].lower()}{advice[1:]}; if the model never ends, check its chat template")
    return check


def _check_reward(loop: TrainingLoop, batch: SampledBatch) -> Check:
    if all(r.outcome is None for r in batch.rollouts):
        return Check(name="reward", found="not asked, because the rows have no answers and only the teacher counts")
    unjudged = [r for r in batch.rollouts if r.outcome in ("timeout", "error")]
    finding = f"{sum(r.is_accepted for r in batch.rollouts)} of {len(batch.rollouts)} accepted"
    if any(r.outcome == "scored" for r in loop.reward_watch.reported(batch).rollouts):
        rewards = [r.reward for r in batch.rollouts if r.reward is not None]
        finding = f"{len(rewards)} of {len(batch.rollouts)} scored, from {min(rewards):g} to {max(rewards):g}"
    check = Check(name="reward", found=f"{finding}, {len(unjudged)} not judged" if unjudged else finding)
    if fault := loop.reward_watch.fault(batch):
        return check.failed(fault)
    if unjudged:
        return check.warned(f"{unjudged[0].message}; correct the reward")
    notes, needs_samples = reward_remarks(loop, batch)
    return check.warned("; ".join(notes), needs_samples=needs_samples) if notes else check


async def _check_update(loop: TrainingLoop, batch: SampledBatch) -> Check:
    """Two steps on the responses, and on sequences of the greatest length, which on GPUs fill a micro-batch each.

    The first step creates Adam's moments, so only in the second do they have to fit next to the activations.
    """
    spec, collective = loop.spec, loop.schedule.collective
    weight = 1 / (len(batch.rollouts) * spec.rollout.max_response_tokens)
    samples = [TrainingSample.of(g.prompt, r, advantage=1.0, weight=weight) for g in batch.groups for r in g.rollouts]
    longest = _repeat_to_length(samples[0], spec.dataset.max_prompt_tokens, spec.rollout.max_response_tokens)
    length = spec.dataset.max_prompt_tokens + spec.rollout.max_response_tokens
    num_per_rank = spec.learner.micro_batch_tokens // length if collective.gang.device.type == "cuda" else 1
    samples += [longest] * num_per_rank * collective.gang.size
    stats = await loop.updater.update(samples, 0)
    begun = time.perf_counter()
    second = await loop.updater.update(samples, 1)  # clipping may zero its gradient
    finding = f"2 updates on {counted(len(samples), 'sequence')} of up to {length:,} tokens"
    finding += f", the second in {time.perf_counter() - begun:.1f} s"
    memory = max(rank.peak_memory_share for rank in await collective.call(collective.engine.survey))
    finding += f", gradient norm {stats.grad_norm:.2g}" + (
        f", {100 * memory:.0f} % of a GPU's memory" if memory else ""
    )
    if spec.algorithm.teacher is not None:
        finding += ", scored by the teacher"
    check = Check(name="update", found=finding)
    if stats.is_skipped or second.is_skipped or not stats.grad_norm:
        return check.failed("the gradient is 0 or not finite; check the model's weights, and try model.dtype: float32")
    return check.warned(f"little memory is left; {_SMALLER}") if memory > _MOST_MEMORY else check


def _repeat_to_length(sample: TrainingSample, prompt_tokens: int, response_tokens: int) -> TrainingSample:
    """The sample repeated to these lengths, with the weight 0: it takes memory, and does not change the step."""
    logprobs = np.zeros(response_tokens, np.float32)
    prompt = tuple(np.resize(tuple(sample.prompt_token_ids), prompt_tokens).tolist())
    placed = placed_in(sample.prompt_token_ids)
    return replace(
        sample,
        prompt_token_ids=TokensWithImages(prompt, placed) if placed else prompt,
        response_token_ids=np.resize(sample.response_token_ids, response_tokens),
        loss_mask=None,
        starts=(),
        allowed=None,
        old_logprobs=logprobs,
        rollout_logprobs=logprobs,
        advantages=np.ones(response_tokens),
        weight=0.0,
    )


async def _check_sync(loop: TrainingLoop, state: RunState, batch: SampledBatch) -> Check:
    synced = await loop.sync(state, batch.groups)
    megabytes, seconds = (synced.sync_bytes or 0) / 1e6, synced.sync_seconds or math.inf
    finding = (
        f"{megabytes:,.1f} MB in {seconds:.2f} s by {loop.spec.weight_sync.backend} ({megabytes / seconds:,.0f} MB/s); "
        f"servers and learner differ by {synced.parity_mean_abs:.1g} nats per token"
    )
    check = Check(name="weight sync", found=finding)
    is_slow = seconds > loop.spec.weight_sync.timeout_seconds / 2
    return check.warned("that is more than half of weightSync.timeoutSeconds; raise it") if is_slow else check
