"""Stores accepted responses of earlier iterations to train on them again, so that solved prompts are not forgotten.

A stored response keeps the log-probabilities with which it was sampled, so the loss can apply importance weights.
"""

import json
import logging
from collections.abc import Callable, Collection, Iterable
from dataclasses import replace
from pathlib import Path

import numpy as np
from safetensors import SafetensorError, safe_open
from safetensors.numpy import save_file

from gvm_tasks.datatypes.constraint import AllowedTokens, join_allowed, shared
from gvm_tasks.datatypes.samples import Group, Prompt, Rollout
from gvm_trainer.method.estimator.weighting import StoredResponse
from gvm_trainer.method.migrations import upgraded_replay

logger = logging.getLogger(__name__)

KEPT_PER_PROMPT = 4
"""Number of responses kept for each prompt. New ones replace the oldest."""

_FILE = "replay.safetensors"


class ReplayBuffer:
    """The stored responses of a run.

    Args:
        max_age: number of iterations after which a response is discarded.
        masks_truncated: do not store responses that were cut off, even if they were accepted.
    """

    def __init__(self, *, max_age: int, masks_truncated: bool = False) -> None:
        self._masks_truncated = masks_truncated
        self.max_age = max_age
        self.is_on = True
        self._stored: dict[str, list[StoredResponse]] = {}

    def __len__(self) -> int:
        return sum(map(len, self._stored.values()))

    @property
    def num_prompts(self) -> int:
        """Number of prompts with at least one stored response."""
        return len(self._stored)

    @property
    def newest(self) -> list[StoredResponse]:
        """The newest response to each prompt."""
        return [responses[-1] for responses in self._stored.values()]

    def add(self, iteration: int, groups: Iterable[Group]) -> None:
        """Store the accepted responses of an iteration, and discard those that are too old."""
        if not self.is_on:
            return
        for group in groups:
            # Only what training needs is kept, as in a checkpoint.
            prompt = group.prompt.for_training()
            responses = self._stored.pop(prompt.id, [])
            responses += [
                StoredResponse(
                    prompt=prompt, rollout=replace(rollout, text="", score=None, episode=None), iteration=iteration
                )
                for rollout in group.rollouts
                if rollout.is_accepted
                and rollout.num_trained
                and not (self._masks_truncated and rollout.finish_reason == "length")
            ]
            if responses:
                self._stored[prompt.id] = responses[-KEPT_PER_PROMPT:]
        self._keep(lambda response: iteration - response.iteration < self.max_age)

    def draw(self, count: int, *, without: Collection[str], generator: np.random.Generator) -> list[StoredResponse]:
        """Up to `count` randomly chosen stored responses, one per prompt, without the prompts in `without`."""
        candidates = sorted(self._stored.keys() - set(without))
        if not candidates or count < 1:
            return []
        chosen = generator.choice(len(candidates), size=min(count, len(candidates)), replace=False)
        stored = [self._stored[candidates[i]] for i in chosen]
        return [responses[generator.integers(len(responses))] for responses in stored]

    def save(self, directory: Path, *, reward: str = "") -> None:
        """Write all responses into `directory`, with the checksum of the reward function that accepted them."""
        if not self.is_on:
            return
        stored = [r for responses in self._stored.values() for r in responses]
        rollouts = [r.rollout for r in stored]
        prompts = list({r.prompt.id: r.prompt for r in stored}.values())
        prompt_index = {p.id: i for i, p in enumerate(prompts)}
        arrays = {
            "prompt_lengths": np.array([len(p.token_ids) for p in prompts], dtype=np.int64),
            "prompt_tokens": np.array([t for p in prompts for t in p.token_ids], dtype=np.int64),
            "owners": np.array([prompt_index[r.prompt.id] for r in stored], dtype=np.int64),
            "iterations": np.array([r.iteration for r in stored], dtype=np.int64),
            "indices": np.array([r.index for r in rollouts], dtype=np.int64),
            "lengths": np.array([len(r.token_ids) for r in rollouts], dtype=np.int64),
            "tokens": np.concatenate([np.empty(0, np.int32), *(r.token_ids for r in rollouts)]),
            "logprobs": np.concatenate([np.empty(0, np.float32), *(r.logprobs for r in rollouts)]),
            "loss_mask": np.concatenate([np.empty(0, np.bool_), *(r.loss_mask for r in rollouts)]),
        }
        if any(r.starts for r in rollouts):
            arrays["num_starts"] = np.array([len(r.starts) for r in rollouts], dtype=np.int64)
            arrays["starts"] = np.array([start for r in rollouts for start in r.starts], dtype=np.int64)
        if allowed := join_allowed((len(r.token_ids), r.allowed) for r in rollouts):
            arrays["allowed_indices"] = allowed.indices
            arrays["allowed_sizes"] = np.array([len(each) for each in allowed.sets], dtype=np.int64)
            arrays["allowed_sets"] = np.frombuffer(b"".join(allowed.sets), np.uint8)
        # Not in the metadata, which is limited to 100 MB.
        arrays["prompts"] = np.frombuffer(json.dumps([[p.id, p.text, p.answer] for p in prompts]).encode(), np.uint8)
        save_file(arrays, directory / _FILE, metadata={"reward": reward})

    def load(self, directory: Path, *, reward: str = "", may_begin: bool = True) -> None:
        """Restore what `save` wrote. Without a file, or if the reward function was edited since, the buffer is empty.

        A run without a file has not replayed so far. Replay then stays off unless `may_begin`, because a run keeps the
        default with which it started.

        Raises:
            ValueError: the file is damaged.
        """
        self._stored = {}
        file = directory / _FILE
        if not file.exists():
            self.is_on = may_begin
            return
        try:
            with safe_open(file, framework="numpy") as content:
                metadata = content.metadata()
                if metadata.get("reward", reward) != reward:  # the file may lack it
                    logger.warning("the reward function was edited, so responses that it accepted before are discarded")
                    return
                arrays = {name: content.get_tensor(name) for name in content.offset_keys()}
                self._fill(upgraded_replay(arrays, metadata))
        except (OSError, KeyError, ValueError, IndexError, SafetensorError) as error:
            raise ValueError(f"{file} is damaged: {error}") from error

    def discard_longer(self, limit: int) -> None:
        """Forget the responses that the policy could not finish within a lowered limit of tokens."""
        self._keep(lambda response: response.rollout.num_generated <= limit)

    def _keep(self, is_kept: Callable[[StoredResponse], bool]) -> None:
        kept = {prompt_id: list(filter(is_kept, responses)) for prompt_id, responses in self._stored.items()}
        self._stored = {prompt_id: responses for prompt_id, responses in kept.items() if responses}

    def change_prompts(self, change: Callable[[Prompt], Prompt]) -> None:
        """Replace each prompt, e.g. by one with its images, which `save` does not write."""
        for responses in self._stored.values():
            prompt = change(responses[0].prompt)
            responses[:] = [replace(response, prompt=prompt) for response in responses]

    def _fill(self, content: dict[str, np.ndarray]) -> None:
        texts = content["prompts"].tobytes().decode()
        prompt_tokens = _split(content["prompt_tokens"], content["prompt_lengths"])
        prompts = [
            Prompt(id=prompt_id, text=text, token_ids=tuple(tokens.tolist()), answer=answer)
            for (prompt_id, text, answer), tokens in zip(json.loads(texts), prompt_tokens, strict=True)
        ]
        num_starts = content.get("num_starts", np.zeros_like(content["lengths"]))
        rows = zip(
            *(content[name].tolist() for name in ("owners", "iterations", "indices")),
            *(_split(content[name], content["lengths"]) for name in ("tokens", "logprobs", "loss_mask")),
            _split(content.get("starts", np.empty(0, np.int64)), num_starts),
            _allowed_in(content),
            strict=True,
        )
        for owner, iteration, index, token_ids, logprobs, loss_mask, starts, allowed in rows:
            prompt = prompts[owner]
            rollout = Rollout(
                prompt_id=prompt.id,
                index=index,
                token_ids=token_ids,
                logprobs=logprobs,
                loss_mask=loss_mask,
                starts=tuple(starts.tolist()),
                allowed=allowed,
                text="",
                finish_reason="stop",
                policy_version=iteration - 1,
            )
            stored = StoredResponse(prompt=prompt, rollout=rollout, iteration=iteration)
            self._stored.setdefault(prompt.id, []).append(stored)


def _allowed_in(content: dict[str, np.ndarray]) -> list[AllowedTokens | None]:
    """What constraints allowed in each response. They are saved as one, so that each set is written once."""
    lengths = content["lengths"].tolist()
    if "allowed_indices" not in content:
        return [None] * len(lengths)
    sets = tuple(shared(each.tobytes()) for each in _split(content["allowed_sets"], content["allowed_sizes"]))
    return AllowedTokens(sets, content["allowed_indices"]).split(lengths)


def _split(flat: np.ndarray, lengths: np.ndarray) -> list[np.ndarray]:
    """Split into copies, so that one remaining response does not keep the whole file in memory."""
    return [part.copy() for part in np.split(flat, np.cumsum(lengths)[:-1])] if len(lengths) else []
