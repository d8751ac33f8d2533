"""The recommended job against groups on real models' acceptance rates. It measures gradient signal, and does not train.

    python -m benchmarks.real_rates RATES.csv COLUMN:PROMPTS ...

The file has a row for each problem, and each column counts a model's correct responses out of 50. Allocator, baseline,
thinning and advantages are the product's, at a sixteenth of the prompts and samples that `gvm init` writes for GPUs.
Rates stay fixed, and nothing is predicted from a prompt's text. A response's gradient is its prompt's mean plus noise
that grows with its length. Rejected responses are twice as long as accepted ones, and all responses differ.
"""

import argparse
from collections import defaultdict
from pathlib import Path
from statistics import fmean

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from tests.support.in_memory_allocator import InMemoryAllocator

from gvm_api import wire
from gvm_api.cost import GPU_LIKE
from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.samples import Group, Prompt, Rollout
from gvm_tasks.prompts.order import PromptOrder
from gvm_trainer.factory.training import build_estimator
from gvm_trainer.method.estimator.scale import trl_scale
from gvm_trainer.method.estimator.weighting import training_samples
from gvm_trainer.method.schedules.requests import Requests
from gvm_trainer.method.tuning.tuner import Tuner

_PART, _SAMPLES, _NUM_RESPONSES = 16, 256, 50
_PROMPT, _ACCEPTED_TOKENS = (1,) * 10, 80
"""Only the ratio of the lengths counts."""
_JOBS = {
    "plain": ("group", "uniform", 8),
    "groups": ("group", "gvm_auto", 0.5),
    "ours": ("weighted", "gvm_auto", 0.125),
}


def _rollout(prompt: int, index: int, is_accepted: bool, iteration: int) -> Rollout:
    length = _ACCEPTED_TOKENS * (1 if is_accepted else 2)
    return Rollout(
        prompt_id=str(prompt),
        index=index,
        token_ids=np.zeros(length, np.int32),
        logprobs=np.full(length, -0.5, np.float32),
        loss_mask=np.ones(length, np.bool_),
        text="",
        finish_reason="stop",
        policy_version=iteration,
        reward=float(is_accepted),
        outcome="accepted" if is_accepted else "rejected",
    )


def _spec(job: str, num_prompts: int) -> JobSpec:
    baseline, policy, per_prompt = _JOBS[job]
    considered = min(int(_SAMPLES / per_prompt), num_prompts - num_prompts // 10)
    algorithm = {"name": "grpo", "baseline": baseline, "promptsPerIteration": considered, "updatesPerIteration": 1}
    allocation = {"policy": policy, "samplesPerPrompt": round(_SAMPLES / considered, 3)}
    paths = {"model": {"path": "model"}, "dataset": {"path": "data"}}
    return JobSpec.model_validate(paths | {"algorithm": algorithm, "allocation": allocation})


def signal_per_cost(
    job: str, rates: NDArray[np.float64], *, noise: float, iterations: int, seed: int
) -> tuple[float, float]:
    """The squared signal of a run's gradients per variance and cost, and the share of its tokens that it trains on."""
    spec, random = _spec(job, rates.size), np.random.default_rng(seed)
    estimator, allocator = build_estimator(spec, GPU_LIKE), InMemoryAllocator(spec.allocation)
    baseline = estimator.baseline
    tuner, order = Tuner(spec, GPU_LIKE, baseline, is_broad=True), PromptOrder(num_prompts=rates.size, seed=seed)
    totals = dict.fromkeys(("signal", "variance", "cost", "generated", "trained"), 0.0)
    for iteration in range(1, iterations + 1):
        drawn, requests = (
            list(order.draw(spec.algorithm.prompts_per_iteration)),
            Requests(spec, iteration, iteration - 1),
        )
        prompts = [Prompt(id=str(at), text="", answer="", token_ids=_PROMPT) for at in drawn]
        costs = tuner.costs(tuner.for_sampling(len(prompts)).group_size) if baseline else None
        ids = [prompt.id for prompt in prompts]
        rules = allocator.rules(requests.rules(ids, seed=seed, costs=costs))
        groups = []
        for place in np.flatnonzero(rules.first_rounds).tolist():
            verdicts = (random.random(rules.first_rounds[place]) < rates[drawn[place]]).tolist()
            rollouts = tuple(_rollout(drawn[place], *each, iteration) for each in enumerate(verdicts))
            groups.append(Group(prompt=prompts[place], rollouts=rollouts, accept_rate=rules.accept_rates[place]))
        allocator.observe(requests.observe("main", tuple(map(_outcome, groups))))
        tuner.observe_samples(groups)
        if baseline:
            baseline.prepare(groups)
        trained = training_samples(groups, estimator)
        generated = sum(rollout.num_generated for group in groups for rollout in group.rollouts)
        scale, signals = trl_scale(groups, (), estimator) * generated, defaultdict[str, float](float)
        lengths = np.array([len(sample.response_token_ids) for sample in trained])
        for sample, length in zip(trained, lengths.tolist(), strict=True):
            weight = sample.weight * scale * sample.advantages[0]
            signals[sample.key[0]] += weight * ((length == _ACCEPTED_TOKENS) - rates[int(sample.key[0])])
            totals["variance"] += noise * weight**2 * length / _ACCEPTED_TOKENS
        totals["signal"] += sum(signals.values())
        totals["variance"] += sum(signal**2 for signal in signals.values())
        read = {"prefilled": len(_PROMPT) * len(groups), "trained": lengths.sum() + len(_PROMPT) * len(signals)}
        totals["cost"] += GPU_LIKE.of(generated=generated, **read)
        totals["generated"] += generated
        totals["trained"] += lengths.sum()
        if baseline:
            baseline.learn(groups, [(trained, lengths.astype(float))])
    return totals["signal"] ** 2 / totals["variance"] / totals["cost"], totals["trained"] / totals["generated"]


def _outcome(group: Group) -> wire.PromptOutcome:
    tokens = sum(rollout.num_generated for rollout in group.rollouts)
    return wire.PromptOutcome(
        id=group.prompt.id, num_samples=len(group.rollouts), num_accepted=group.num_accepted, num_tokens=tokens
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("file", type=Path)
    parser.add_argument("cases", nargs="+", metavar="COLUMN:PROMPTS")
    parser.add_argument("--noise", type=float, default=200.0, help="r of docs/algorithm.md")
    parser.add_argument("--iterations", type=int, default=90)
    parser.add_argument("--seeds", type=int, default=3)
    options = parser.parse_args()
    table = pd.read_csv(options.file)
    print("| rates | prompts | chosen groups | ours | ours over chosen groups | tokens that we train on |")
    print("|---" * 6 + "|")
    for column, num_prompts in (case.split(":") for case in options.cases):
        gains, shares = [], []
        for seed in range(options.seeds):
            shuffled = np.random.default_rng((seed, 1)).permutation(table[column].to_numpy()) / _NUM_RESPONSES
            rates = np.resize(shuffled, int(num_prompts) // _PART)
            (plain, _), (groups, _), (ours, share) = (
                signal_per_cost(job, rates, noise=options.noise, iterations=options.iterations, seed=seed)
                for job in _JOBS
            )
            gains.append([groups / plain, ours / plain])
            shares.append(share)
        (groups, ours), ratios = np.mean(gains, axis=0), [ours / groups for groups, ours in gains]
        ratio = f"{fmean(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"
        print(
            f"| {column} | {int(num_prompts):,} | {groups:.2f} | {ours:.2f} | {ratio} | {fmean(shares):.0%} |",
            flush=True,
        )


if __name__ == "__main__":
    main()
