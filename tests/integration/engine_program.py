"""Run by torchrun from test_engine: takes one gang through every case and saves what came of each.

Usage: torchrun … engine_program.py train|resume OUT. `train` reads the policy OUT/policy and writes OUT/results.pt and
the states and models of the cases. `resume` goes on from the states that another number of ranks left there, on another
ZeRO stage each, and writes OUT/resumed.pt.
"""

import gc
import math
import random
import sys
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any
from unittest import mock

import numpy as np
import torch
import torch.distributed as dist

from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.samples import TokenSequence, TrainingSample
from gvm_trainer.engine.engine import Engine
from gvm_trainer.engine.gang import Gang
from gvm_trainer.engine.model.policy_model import TokenLogprobs
from gvm_trainer.engine.update_stats import UpdateGate
from gvm_trainer.factory.engine import build_engine
from gvm_trainer.process.stopping import StoppedError

MINI_BATCHES = [slice(0, 7), slice(7, 14), slice(14, 21), slice(0, 1)]
"""The second's gradient is far above the bound of its norm; of the last, a second rank has no sample."""


LORA = {"rank": 4, "alpha": 12}

ZERO_3 = {"stage3_param_persistence_threshold": 100, "stage3_max_reuse_distance": 0, "stage3_prefetch_bucket_size": 300}
"""Limits with which so small a model is fetched and released like a large one. By default it would stay whole."""

STAGES = {"zero0-64": 3, "zero2-64": 0, "zero3-64": 2, "lora2": 3}
"""The states that other ranks go on from, and on which stage."""


def main(step: str, out: Path) -> None:
    gc.freeze()  # DeepSpeed and the cases collect garbage some fifty times, and would look at all modules each time
    gang = Gang(collective_timeout_seconds=120.0)
    {"train": run_cases, "typical": typical_cases, "resume": resume_cases}[step](out, gang)
    gang.close()


def resume_cases(out: Path, gang: Gang) -> None:
    resumed = {
        name: resumed_case(spec(out / "policy", stage, 64, lora=LORA if "lora" in name else None), gang, out / name)
        for name, stage in STAGES.items()
    }
    if gang.is_leader:
        torch.save(resumed, out / "resumed.pt")


def typical_cases(out: Path, gang: Gang) -> None:
    policy = out / "policy"
    cases = {
        "zero3-64": whole_case(spec(policy, 3, 64), gang, out / "zero3-64"),
        "checkpointing2": case(build_engine(spec(policy, 2, 64, gradientCheckpointing=True), gang)),
        "lora0": case(build_engine(spec(policy, 0, 64, lora=LORA), gang)),
        "bfloat16-lora": case(build_engine(spec(policy, 3, 64, "bfloat16", lora=LORA), gang)),
        "shared-lora2": shared_case(spec(policy, 2, 64, lora=LORA, gradientCheckpointing=True), gang),
        "accumulation-2": accumulation_case(policy, 2, gang),
        "pieces": pieces_case(spec(policy, 2, 40), gang),
        "no-pieces": pieces_case(spec(policy, 2, 100_000), gang),
    }
    if gang.is_leader:
        torch.save({"cases": cases, "samples": samples(), "coefficients": coefficients()}, out / "results.pt")


def run_cases(out: Path, gang: Gang) -> None:
    policy = out / "policy"
    shape = {"samples": samples(), "coefficients": coefficients()}
    cases = {
        f"zero{stage}-{tokens}": whole_case(spec(policy, stage, tokens), gang, out / f"zero{stage}-{tokens}")
        for stage in (0, 2, 3)
        for tokens in (64, 100_000)
    }
    cases |= {
        f"lora{n}": whole_case(spec(policy, n, 64, lora=LORA, gradientCheckpointing=n > 0), gang, out / f"lora{n}")
        for n in (0, 2, 3)
    }
    cases |= {
        f"checkpointing{stage}": case(build_engine(spec(policy, stage, 64, gradientCheckpointing=True), gang))
        for stage in (2, 3)
    }
    cases |= {
        f"bfloat16-{stage}": bfloat16_case(spec(policy, stage, 64, "bfloat16"), gang, out / f"bfloat16-{stage}")
        for stage in (0, 2, 3)
    }
    once = spec(policy, 2, 64, "bfloat16", reduceOncePerUpdate=True, processesPerNode=2)
    cases["bfloat16-once"] = bfloat16_case(once, gang, out / "bfloat16-once")
    cases["offload"] = case(build_engine(spec(policy, 2, 64, "bfloat16", offload="optimizer"), gang))
    cases["offload-all"] = case(build_engine(spec(policy, 3, 64, "bfloat16", offload="all"), gang))
    cases["bfloat16-lora"] = case(build_engine(spec(policy, 3, 64, "bfloat16", lora=LORA), gang))
    cases |= {f"prefetching{stage}": prefetching_case(policy, stage, gang) for stage in (2, 3)}
    cases |= {f"weighted{stage}": baseline_case(policy, stage, gang) for stage in (2, 3)}
    cases |= {
        "shared2": shared_case(spec(policy, 2, 64), gang),
        "shared3": shared_case(spec(policy, 3, 64, gradientCheckpointing=True), gang),
        "shared-lora2": shared_case(spec(policy, 2, 64, lora=LORA, gradientCheckpointing=True), gang),
        "shared-lora3": shared_case(spec(policy, 3, 64, lora=LORA), gang),
    }
    cases |= {f"accumulation-{stage}": accumulation_case(policy, stage, gang) for stage in (0, 2, 3)}
    cases["accumulation-once"] = accumulation_case(policy, 2, gang, reduceOncePerUpdate=True, processesPerNode=2)
    if gang.is_leader:
        torch.save({"cases": cases, **shape}, out / "results.pt")


def spec(
    policy: Path, stage: int, tokens: int, dtype: str = "float32", *, lora: dict[str, Any] | None = None, **learner: Any
) -> JobSpec:
    return JobSpec.model_validate(
        {
            "model": {"path": str(policy), "dtype": dtype, "lora": lora},
            "dataset": {"path": "unused", "maxPromptTokens": 8},
            "algorithm": {
                "name": "grpo",
                "baseline": "weighted",
                "promptsPerIteration": 8,
                "updatesPerIteration": 4,
                "klCoefficient": 20.0,
            },
            "allocation": {
                "policy": "gvm_auto",
                "gradNorm": {"parameters": "adapter" if lora and stage else "embeddings"},
            },
            "rollout": {"maxResponseTokens": 32},
            "learner": {
                "zeroStage": stage,
                "microBatchTokens": tokens,
                "learningRate": 2e-4,
                "warmupSteps": 2,
                "weightDecay": 0.1,
                "maxGradNorm": 0.5,
                "deepspeed": {"zero_optimization": ZERO_3},
                **learner,
            },
        }
    )


def samples() -> list[TrainingSample]:
    generator = random.Random(0)
    return [sample(number, generator) for number in range(21)]


def sample(number: int, generator: random.Random) -> TrainingSample:
    length, servers = generator.randrange(3, 30), random.Random(number)
    return TrainingSample(
        key=(str(number), "main", 0),
        prompt_token_ids=tuple(generator.randrange(3, 15) for _ in range(5)),
        response_token_ids=np.array([generator.randrange(3, 15) for _ in range(length)], np.int32),
        old_logprobs=np.array([-2.0 - generator.random() for _ in range(length)], np.float32),
        rollout_logprobs=np.array([-2.5 + servers.gauss(0.0, 0.4) for _ in range(length)], np.float32),
        loss_mask=np.arange(length) % 4 != 1 if number % 3 == 2 else None,
        advantages=np.full(length, generator.choice([-1.0, 1.0])),
        weight=0.001 * (20.0 if 7 <= number < 14 else 1.0) * generator.random(),
    )


def poisoned(value: float) -> list[TrainingSample]:
    """A mini-batch in which one sample has a weight that is not a finite number."""
    good = samples()[MINI_BATCHES[0]]
    return [*good[:3], replace(good[3], weight=value), *good[4:]]


def sequences() -> list[TokenSequence]:
    return list(samples())


def coefficients() -> np.ndarray:
    return np.random.default_rng(0).normal(size=(21, 2))


def case(engine: Engine) -> dict[str, Any]:
    """Scores, updates and resulting weights."""
    result: dict[str, Any] = {"trained": weights_of(engine, trained_only=True)}
    result["buffers"] = {name: buffer.clone() for name, buffer in engine.policy.model.named_buffers()}
    result["scores"], result["sums"] = engine.score(sequences(), coefficients(), True)
    result["logprobs"] = [score.logprobs.tolist() for score in engine.score(sequences(), None, False)[0]]
    result["updates"] = [asdict(engine.update(samples()[part])) for part in MINI_BATCHES[:2]]
    result["poisoned"] = [engine.update(poisoned(value)) for value in (math.nan, math.inf)]
    result["before_refusal"] = [s.logprobs for s in engine.score(samples()[MINI_BATCHES[0]], None, False)[0]]
    refusing = UpdateGate(allows_step=lambda logprobs: result.update(at_gate=logprobs) or False)
    # No gradient flows through the loss of clipped tokens, and so no NaN either.
    clipped = [replace(s, old_logprobs=s.old_logprobs - 15, advantages=abs(s.advantages)) for s in samples()]
    result["refused"] = engine.update(clipped[MINI_BATCHES[0]], 0, refusing)
    result["updates"] += [asdict(engine.update(samples()[part])) for part in MINI_BATCHES[2:]]
    result["logprobs_after"] = [score.logprobs.tolist() for score in engine.score(sequences(), None, False)[0]]
    result["one"] = engine.score(sequences()[:1], coefficients()[:1], True)
    result["none"] = engine.score([], None, True)
    result["features"] = engine.prompt_features([s.prompt_token_ids[: 1 + i % 5] for i, s in enumerate(samples())])
    result["features_of_one"] = engine.prompt_features([samples()[0].prompt_token_ids])
    result["weights"] = weights_of(engine)
    result["num_ranks"] = engine.gang.size
    return result


def shared_case(job: JobSpec, gang: Gang) -> dict[str, Any]:
    """Updates on groups whose prompts begin alike, and the tokens that the leader's decoders read for the first."""
    prompts = [(*range(3, 15), *range(14, 2, -1), number) for number in (3, 4, 5)]
    grouped = [replace(sample, prompt_token_ids=prompts[at % 3]) for at, sample in enumerate(samples())]
    engine, num_read = build_engine(job, gang), []
    result = {"samples": grouped, "trained": weights_of(engine, trained_only=True), "num_ranks": gang.size}
    hook = engine.policy.embedding.register_forward_hook(lambda _, inputs, __: num_read.append(inputs[0].numel()))
    result["updates"] = [asdict(engine.update(grouped[MINI_BATCHES[0]]))]
    hook.remove()
    result["updates"] += [asdict(engine.update(grouped[part])) for part in MINI_BATCHES[1:]]
    return result | {
        "weights": weights_of(engine),
        "num_read": sum(num_read),
        "warnings": list(map(str, engine.warnings)),
    }


def pieces_case(job: JobSpec, gang: Gang) -> dict[str, Any]:
    """An update on episodes with a part for every six tokens, and the most tokens that the leader read at once."""
    episodes = []
    for number, each in enumerate(samples()[:5]):
        names = ("response_token_ids", "old_logprobs", "rollout_logprobs", "advantages")
        longer = {name: np.tile(getattr(each, name), 5) for name in names}
        positions = np.arange(len(longer["advantages"]))
        starts = tuple(positions[::6].tolist()[number % 2 :])
        episodes.append(replace(each, **longer, starts=starts, loss_mask=positions % 6 > 0))
    engine, num_read, result = build_engine(job, gang), [], {}
    engine.policy.embedding.register_forward_hook(lambda _, inputs, __: num_read.append(inputs[0].numel()))
    result["scores"] = [score.logprobs for score in engine.score(episodes, None, False)[0]]
    result["sketches"] = engine.sketch(episodes)
    gate = UpdateGate(allows_step=lambda logprobs: result.update(at_gate=logprobs) or True)
    result["update"] = engine.update(episodes, 0, gate)
    return result | {"most_read": max(num_read)}


def baseline_case(policy: Path, stage: int, gang: Gang) -> dict[str, Any]:
    """Two updates with a fitted baseline, a mask, a temperature and a large ε. In the second, a rank has no sample."""
    plain = spec(policy, stage, 64, adamEpsilon=1e-3).model_dump(exclude_unset=True, by_alias=True)
    plain["algorithm"] = {"name": "grpo", "baseline": "weighted", "maskMismatchAbove": 3.2}
    plain["allocation"] = {"policy": "gvm_auto"}
    plain["rollout"]["temperature"] = 0.7
    given = samples()[:7]
    engine = build_engine(JobSpec.model_validate(plain), gang)
    result = {"spec": engine.spec, "samples": given}
    result["updates"] = [engine.update(given)]
    result["weights"] = weights_of(engine)
    result["updates"].append(engine.update(given[:1]))
    return result


def whole_case(spec: JobSpec, gang: Gang, directory: Path) -> dict[str, Any]:
    """The same, and going on from a saved state in a new engine."""
    engine = build_engine(spec, gang)
    result = case(engine)
    engine.save_model(str(directory / "model"))
    if spec.model.lora:
        model = spec.model.model_copy(update={"lora": spec.model.lora.model_copy(update={"export": "adapter"})})
        engine.spec = spec.model_copy(update={"model": model})
        engine.save_model(str(directory / "adapter"))
    for seed in (random.seed, np.random.seed, torch.manual_seed):
        seed(100 + gang.rank)  # a state that no start of an engine gives
    engine.save_state(str(directory)).result()
    if spec.learner.zero_stage == 2:
        engine.leave_gpu()
        engine.take_gpu()
    result["uninterrupted"] = next_update(engine)
    engine.save_state(str(directory / "before-stop")).result()
    try:
        engine.update(samples() * 2, 0, UpdateGate(should_stop=lambda: gang.is_leader))
    except StoppedError:
        engine.save_state(str(directory / "after-stop")).result()
    del engine
    gc.collect()  # one engine at a time: sharded loading is a switch of the whole process
    result["resumed"] = resumed_case(spec, gang, directory)
    return result


def resumed_case(spec: JobSpec, gang: Gang, directory: Path) -> dict[str, Any]:
    """The update after a saved state, in a new engine."""
    engine = build_engine(spec, gang)
    engine.load_state(str(directory))
    result = next_update(engine)
    del engine
    gc.collect()
    return result


def next_update(engine: Engine) -> dict[str, Any]:
    draws: list[Any] = [None] * engine.gang.size
    rank_draws = (random.random(), float(np.random.random()), float(torch.rand(())))
    dist.all_gather_object(draws, rank_draws, group=engine.gang.control)
    return {
        "draws": draws,
        "update": asdict(engine.update(samples())),
        "num_updates": engine.num_updates,
        "weights": weights_of(engine),
    }


def weights_of(engine: Engine, *, trained_only: bool = False) -> dict[str, torch.Tensor]:
    return {name: tensor.clone() for name, tensor in engine.each_weight(trained_only)}


def bfloat16_case(job: JobSpec, gang: Gang, directory: Path) -> dict[str, Any]:
    """Every stage divides the head's tokens as ZeRO 3 must, so that its gradient is rounded in the same way."""
    with mock.patch.object(TokenLogprobs, "num_head_parts", lambda policy, _: policy.head_chunks):
        return whole_case(job, gang, directory)


def prefetching_case(policy: Path, stage: int, gang: Gang) -> list[torch.Tensor]:
    """Weights and gradient norms after forward passes that no backward pass follows, between runs of updates.

    After a few equal passes ZeRO 3 expects the next to be the same, and fetches its weights ahead.
    """
    engine = build_engine(spec(policy, stage, 100_000, gradientCheckpointing=True), gang)
    norms_and_weights = []
    for num_updates in (1, 2, 3):
        for with_norms in (False, True):
            for _ in range(num_updates):
                engine.update(samples()[:4])
            scores, _ = engine.score(sequences()[:2], None, with_norms)
            norms_and_weights.append(torch.tensor([score.grad_norm or 0.0 for score in scores]))
            norms_and_weights.append(torch.cat([weight.flatten() for weight in weights_of(engine).values()]))
    return norms_and_weights


def accumulation_case(policy: Path, stage: int, gang: Gang, **learner: Any) -> tuple[float, ...]:
    """Gradient norms of one micro-batch, and of 40 like it after and before one of 1,000 times the weight.

    No clipping, no rate, no update.
    """
    learner |= {"learningRate": 1e-12, "weightDecay": 0, "maxGradNorm": 1e9}
    engine = build_engine(spec(policy, stage, 40, "bfloat16", **learner), gang)
    one = [max(samples(), key=lambda sample: len(sample.response_token_ids))]  # no two fit in 40 tokens
    heavy = [replace(one[0], weight=1000 * one[0].weight)]
    return tuple(engine.update(batch).grad_norm for batch in (one, heavy + one * 40, one * 40 + heavy))


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]))
