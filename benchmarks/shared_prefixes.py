"""Time and memory of an update with shared prefixes, beside the same update without them. Run it on idle cores.

    python -m benchmarks.shared_prefixes [--prompt 1000] [--response 100] [--groups 2] [--group-size 4] [--repeats 3]

All weights of the model are trained, on random tokens. Each measurement is the first update of a new process, and its
memory is the peak of that process. A micro-batch holds one group without sharing.
"""

import argparse
import multiprocessing
import resource
import time
from concurrent.futures import ProcessPoolExecutor
from statistics import median

import numpy as np
from tests.support.lab.run import one_rank
from transformers import AutoConfig

from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.samples import TrainingSample
from gvm_trainer.factory.engine import build_engine


def measure(options: argparse.Namespace, *, shares: bool) -> tuple[float, float, float]:
    """Seconds, GiB and the norm of the gradient."""
    spec = JobSpec.model_validate(
        {
            "model": {"path": options.model},
            "dataset": {"path": "unused", "maxPromptTokens": options.prompt},
            "algorithm": {"name": "grpo", "promptsPerIteration": 1024},
            "allocation": {"policy": "gvm_auto"},
            "rollout": {"maxResponseTokens": options.response},
            "learner": {"microBatchTokens": options.group_size * (options.prompt + options.response)},
        }
    )
    gang, generator = one_rank(spec), np.random.default_rng(0)
    engine = build_engine(spec, gang)
    engine.shares_prefixes &= shares
    num_tokens = min(1000, AutoConfig.from_pretrained(options.model).vocab_size)
    prompts = generator.integers(num_tokens, size=(options.groups, options.prompt)).tolist()
    logprobs = np.full(options.response, -8.0, np.float32)
    samples = [
        TrainingSample(
            key=(str(number), "main", index),
            prompt_token_ids=tuple(prompt),
            response_token_ids=generator.integers(num_tokens, size=options.response, dtype=np.int32),
            old_logprobs=logprobs,
            rollout_logprobs=logprobs,
            advantages=np.full(options.response, (-1.0) ** index),
            weight=1e-3,
        )
        for number, prompt in enumerate(prompts)
        for index in range(options.group_size)
    ]
    began = time.perf_counter()
    grad_norm = engine.update(samples).grad_norm
    seconds = time.perf_counter() - began
    gang.close()
    return seconds, resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 2**20, grad_norm


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--model", default="HuggingFaceTB/SmolLM2-135M-Instruct")
    for name, default in {"prompt": 1000, "response": 100, "groups": 2, "group-size": 4, "repeats": 3}.items():
        parser.add_argument(f"--{name}", type=int, default=default)
    options = parser.parse_args()
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn"), max_tasks_per_child=1) as pool:
        pairs = [
            [pool.submit(measure, options, shares=shares).result(timeout=3600) for shares in (False, True)]
            for _ in range(options.repeats)
        ]
    print("| | separate | shared | ratio |\n|---|---|---|---|")
    for name, values in zip(("seconds", "GiB", "gradient norm"), np.transpose(pairs), strict=True):
        columns = (*values, values[0] / values[1])
        print(f"| {name} | " + " | ".join(f"{median(c):.4g} ({min(c):.4g} to {max(c):.4g})" for c in columns) + " |")


if __name__ == "__main__":
    main()
