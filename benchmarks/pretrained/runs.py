"""One run of the study: the product's loop in the lab, on prompts that are seen once."""

import importlib
import json
import multiprocessing
import random
import tempfile
import time
from collections.abc import Iterable, Sequence
from itertools import accumulate
from pathlib import Path
from statistics import fmean
from typing import Any, NamedTuple

import numpy as np
import torch
from benchmarks.lab.run import one_rank, run_around
from benchmarks.pretrained.designs import settings_of, use_length_priors
from benchmarks.pretrained.sampler import Prefix, TreeSampler
from benchmarks.pretrained.task import NUM_SAMPLES, end_tokens, write_job
from transformers import AutoTokenizer

from gvm_api.cost import GPU_LIKE
from gvm_api.iteration import Synced
from gvm_api.load import load_job
from gvm_api.spec import JobSpec
from gvm_trainer.factory.engine import build_engine
from gvm_trainer.weight_sync.policy_sync import PolicySync

NUM_ITERATIONS, EVALUATED_EVERY = 32, 8
_NUM_HELD_OUT = 100
_NUM_KNOWN = 8
"""Results per prompt behind a known rate."""
_generator: Any = importlib.import_module("examples.reverse.generate")


class Trial(NamedTuple):
    """What identifies a run."""

    algorithm: str
    design: str
    learning_rate: float
    split: str
    """The held-out prompts: tune or eval."""
    seed: int


def held_out(split: str) -> list[str]:
    """Lists of words, equally many of each length. The two splits have none in common."""
    rows = _generator.draw_splits(0, num_eval=2 * _NUM_HELD_OUT, num_train=5)["eval"]
    prompts = sorted((row["prompt"] for row in rows), key=lambda prompt: len(prompt.split()))
    return prompts[split == "eval" :: 2]


def write_pool(folder: Path, *, with_rates: bool) -> Path:
    """Enough prompts that no design considers one twice. They are drawn independently, so a short list can recur.

    The known rates are drawn from the initial model's exact probabilities, which takes ten minutes of one core.
    """
    file = folder / ("pool-with-rates.jsonl" if with_rates else "pool.jsonl")
    if file.exists():
        return file
    generator, taken, prompts = random.Random(0), {*held_out("tune"), *held_out("eval")}, list[str]()
    while len(prompts) < 8 * NUM_SAMPLES * NUM_ITERATIONS:
        prompt = " ".join(generator.sample(_generator.WORDS, generator.choice(_generator.LENGTHS)))
        prompts += [prompt] * (prompt not in taken)
    rows = [{"id": str(n), "prompt": prompt, "answer": _generator.reverse(prompt)} for n, prompt in enumerate(prompts)]
    if with_rates:
        sampler, distinct = _Evaluating(load_job(write_job(folder / "job.yaml", {})).spec), sorted(set(prompts))
        rates, draw = dict(zip(distinct, sampler.rates(distinct), strict=True)), np.random.default_rng(0).binomial
        rows = [row | {"pass_rate": f"{draw(_NUM_KNOWN, rates[row['prompt']])}/{_NUM_KNOWN}"} for row in rows]
    folder.mkdir(parents=True, exist_ok=True)
    with tempfile.NamedTemporaryFile("w", dir=folder, delete=False) as partial:
        partial.writelines(json.dumps(row) + "\n" for row in rows)
    return Path(partial.name).replace(file)


class _Evaluating(TreeSampler):
    """Evaluates some versions of the weights when it receives them. The run itself evaluates nothing."""

    def __init__(self, spec: JobSpec, prompts: Sequence[str] = (), versions: Sequence[int] = ()) -> None:
        self._tokenizer = AutoTokenizer.from_pretrained(spec.model.path)
        super().__init__(spec.model.path, end_tokens(self._tokenizer, spec.rollout.stop))
        self._template, self._prompts, self._versions = spec.dataset.prompt_template, prompts, versions
        self.scores: dict[int, list[float]] = {}

    def load(self, weights: Iterable[Any], version: int) -> int:
        num_bytes = super().load(weights, version)
        if version in self._versions:
            self.scores[version] = self.rates(self._prompts)
        return num_bytes

    def rates(self, prompts: Sequence[str]) -> list[float]:
        """The probability of the right response to each list of words.

        The reward accepts every end token after it, because they are all blank, and RAFT++ can drift to any of them.
        """

        def tokens(text: str) -> Prefix:
            return tuple(self._tokenizer.encode(text))

        pairs = [(tokens(self._template.format(prompt=p)), tokens(f" {_generator.reverse(p)}")) for p in prompts]
        return self.probabilities(pairs)


async def _push_unchecked(self: PolicySync, _probes: Any, *, version: int, **_: Any) -> Synced:
    """A sync without the parity check, which does not affect training and would take a fifth of the time."""
    await self.sync.push(self._weights(), version=version)
    self.client.expected_version = version
    return Synced()


def run(trial: Trial, folder: Path) -> dict[str, Any]:
    """The trial's record. This changes the process, so each trial needs a new one."""
    multiprocessing.current_process().daemon = False  # the run starts a worker for its reward
    torch.set_num_threads(1)
    PolicySync.push = _push_unchecked  # type: ignore[method-assign,assignment]
    if trial.design.endswith("+length"):
        use_length_priors()
    settings = settings_of(trial.design, trial.algorithm) | {
        "dataset.path": str(write_pool(folder, with_rates=trial.design.endswith("+known"))),
        "dataset.idField": "id",
        "reward.workers": 1,
        "algorithm.maxIterations": NUM_ITERATIONS,
        "algorithm.seed": trial.seed,
        "allocation.prices": {"prefilled": GPU_LIKE.prefilled, "trained": GPU_LIKE.trained},
        "learner.learningRate": trial.learning_rate,
        "learner.maxGradNorm": 1e6,  # the scale of the gradient depends on the design, and only Adam ignores it
        "learner.zeroStage": 0,
        "storage.saveSamples": False,
    }
    prompts = held_out(trial.split)
    with tempfile.TemporaryDirectory(prefix="pretrained-") as name:
        job = write_job(Path(name, "lab.yaml"), settings)
        spec = load_job(job).spec
        gang = one_rank(spec)
        curve = range(0, NUM_ITERATIONS + 1, EVALUATED_EVERY)
        sampler = _Evaluating(spec, prompts, curve if trial.split == "eval" else [NUM_ITERATIONS])
        run_around(gang, build_engine(spec, gang), sampler, job, Path(name))
        gang.close()
        _, *lines = map(json.loads, Path(name, "metrics.jsonl").read_text().splitlines())
    costs = [0, *accumulate(sum(line["cost"].values()) for line in lines)]
    final = list(zip(prompts, sampler.scores[NUM_ITERATIONS], strict=True))
    return trial._asdict() | {
        "accuracy": round(fmean(rate for _, rate in final), 4),
        "by_length": [round(fmean(r for p, r in final if len(p.split()) == n), 2) for n in _generator.LENGTHS],
        "samples": sum(line["num_samples_main"] for line in lines),
        "last_accept_rate": round(fmean(line["accept_rate"] for line in lines[-2:]), 2),  # a check on the accuracy
        "updates": lines[-1]["step"],
        "seconds": round(time.process_time()),
        "curve": [[version, round(costs[version]), round(fmean(r), 4)] for version, r in sampler.scores.items()],
    }
