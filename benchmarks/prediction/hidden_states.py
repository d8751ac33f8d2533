"""The features that a learner gets when it lets the model read the record's prompts."""

from collections.abc import Sequence
from pathlib import Path

import numpy as np
import torch
from benchmarks.prediction.record import MODEL, SampledProblem
from transformers import AutoModel

from gvm_tasks.datatypes.samples import TokenSequence
from gvm_trainer.engine.model.prompt_features import pool_hidden_states, projection
from gvm_trainer.losses.batching import collate_sequences


def hidden_states(record: Sequence[SampledProblem], cache: Path) -> np.ndarray:
    """See `Engine.prompt_features`; shape (problems, D). Those that `cache` lacks are computed and added to it."""
    pooled = dict(np.load(cache)) if cache.exists() else {}
    missing = [sampled for sampled in record if sampled.problem.id not in pooled]
    if missing:
        model = AutoModel.from_pretrained(MODEL, dtype=torch.float32)
        for length in {len(sampled.prompt_token_ids) for sampled in missing}:
            batch = {row.problem.id: row.prompt_token_ids for row in missing if len(row.prompt_token_ids) == length}
            pooled |= zip(batch, _pooled(model, list(batch.values())), strict=True)
        np.savez(cache, allow_pickle=False, **pooled)
    features = np.stack([pooled[sampled.problem.id] for sampled in record])
    matrix = projection(features.shape[1], torch.device("cpu"))
    return features if matrix is None else features @ matrix.numpy()


@torch.inference_mode()
def _pooled(model: torch.nn.Module, prompts: Sequence[Sequence[int]]) -> np.ndarray:
    """The prompts have one length, so they need no padding."""
    no_response = np.empty(0, np.int32)
    sequences = [TokenSequence(prompt_token_ids=tuple(prompt), response_token_ids=no_response) for prompt in prompts]
    hidden = model(torch.tensor(prompts), use_cache=False).last_hidden_state
    return pool_hidden_states(hidden.flatten(0, 1), collate_sequences(sequences)).numpy()
