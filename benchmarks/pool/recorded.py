"""A pool's files: for each part of its prompts NN.jsonl with the responses, and NN.npz with what was measured."""

import json
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np

BIN_WIDTH, NUM_BINS = 0.25, 37
"""The vocabulary is divided by −log π. The last bin has all tokens from 9 nats on."""


class Projected(NamedTuple):
    """A response of T tokens along K directions."""

    logprobs: np.ndarray
    """[T]"""
    entropies: np.ndarray
    """[T]"""
    logit_norms: np.ndarray
    """[T]: squared norm of the gradient of a token's log-probability with respect to the logits."""
    head_norm: np.ndarray
    """[]: squared norm of the response's gradient with respect to the output head."""
    scores: np.ndarray
    """[T, K]: derivative of the log-probability of the sampled token."""
    by_bin: np.ndarray
    """[T, K, NUM_BINS]: derivative of the probability of all tokens in a bin."""


@dataclass(frozen=True, kw_only=True, slots=True)
class PooledPrompt:
    """A prompt with n responses."""

    num_tokens: int
    features: np.ndarray
    lengths: np.ndarray
    """[n]"""
    accepted: np.ndarray
    """[n]"""
    projected: Sequence[Projected]
    """Of all responses, or only of the first if none was accepted. It then stands for all of them."""


def read_responses(file: Path) -> list[dict[str, Any]]:
    """One part: for each prompt `id`, `answer`, the tokens of `prompt`, and `responses`."""
    return [json.loads(line) for line in file.read_text().splitlines()]


def write_part(file: Path, prompts: Sequence[PooledPrompt]) -> None:
    """Write one part's measurements. The file appears only when it is complete."""
    arrays: dict[str, Any] = {}
    for at, prompt in enumerate(prompts):
        arrays |= {f"{at}/{name}": getattr(prompt, name) for name in ("num_tokens", "features", "lengths", "accepted")}
        for number, each in enumerate(prompt.projected):
            arrays |= {f"{at}/{number}/{name}": values for name, values in each._asdict().items()}
    with file.with_suffix(".tmp").open("wb") as partial:
        np.savez(partial, **arrays)
    file.with_suffix(".tmp").replace(file)


def read_pool(folder: Path) -> list[PooledPrompt]:
    """All prompts that have been measured so far."""
    pool = []
    for file in sorted(folder.glob("*.npz")):
        with np.load(file) as arrays:
            for at in range(sum(name.endswith("/features") for name in arrays)):
                accepted = arrays[f"{at}/accepted"]
                numbers = range(len(accepted) if accepted.any() else 1)
                prompt = PooledPrompt(
                    num_tokens=int(arrays[f"{at}/num_tokens"]),
                    features=arrays[f"{at}/features"],
                    lengths=arrays[f"{at}/lengths"],
                    accepted=accepted,
                    projected=[Projected(*(arrays[f"{at}/{n}/{name}"] for name in Projected._fields)) for n in numbers],
                )
                pool.append(prompt)
    return pool
