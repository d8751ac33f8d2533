"""The method's arrays in the checkpoints of earlier releases, as they are written today."""

from collections.abc import Callable
from pathlib import Path

import numpy as np

from gvm_trainer.allocation.saved_arrays import load_arrays

Arrays = dict[str, np.ndarray]


def upgraded_baseline(saved: Arrays, on_common_scale: Callable[[np.ndarray, np.ndarray], np.ndarray]) -> Arrays:
    """Formats up to 10 have the rewards on their own scale, and no thinning."""
    if "rewards" not in saved or "rejected_share" in saved:
        return saved
    return saved | {"rewards": on_common_scale(saved["rewards"], saved["is_accepted"]), "rejected_share": np.ones(1)}


def upgraded_rewards(saved: Arrays, checkpoint: Path) -> Arrays:
    """Format 10 has no penalties and no sources, and format 9 has only the range, in a file of its own."""
    if ends := load_arrays(checkpoint / "reward-range.safetensors", "range"):
        saved = {"rewards": ends["range"], "is_accepted": np.array([False, True])}
    if "rewards" not in saved:
        return saved
    none = np.zeros(len(saved["rewards"]))  # 0 is also the number of the source without a name
    return {"samples": np.column_stack([saved["rewards"], saved["is_accepted"], none, none])}


def upgraded_sampled(sampled: np.ndarray) -> np.ndarray:
    """The tuner's sampled prompts may lack their third row, the lengths of shared prefixes."""
    return np.pad(sampled, ((0, 3 - len(sampled)), (0, 0)))


def upgraded_replay(saved: Arrays, metadata: dict[str, str]) -> Arrays:
    """Stored responses may have their prompts in the metadata, wider numbers with the same values, and no mask."""
    prompts = saved["prompts"] if "prompts" in saved else np.frombuffer(metadata["prompts"].encode(), np.uint8)
    tokens, logprobs = saved["tokens"].astype(np.int32), saved["logprobs"].astype(np.float32)
    loss_mask = saved.get("loss_mask", np.ones(len(tokens), np.bool_))
    return saved | {"prompts": prompts, "tokens": tokens, "logprobs": logprobs, "loss_mask": loss_mask}
