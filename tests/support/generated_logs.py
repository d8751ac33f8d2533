"""Logs of a run whose true acceptance rates are known, in the formats of verl, TRL and gvm, and as a table."""

import json
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq

GROUP = 8


def question(prompt: int) -> str:
    return f"What is {prompt} + 1?"


def drawn(rates: np.ndarray, num_visits: int, seed: int = 0) -> np.ndarray:
    """Accepted samples of GROUP, shape (prompts, visits)."""
    return np.random.default_rng(seed).binomial(GROUP, rates[:, None], (rates.size, num_visits))


def _verdicts(accepted: np.ndarray, visit: int) -> Iterator[tuple[int, bool]]:
    return ((prompt, bool(index < k)) for prompt, k in enumerate(accepted[:, visit]) for index in range(GROUP))


def write_table(path: Path, accepted: np.ndarray) -> Path:
    rows = [f"{prompt + 1},{visit},{GROUP},{k}" for (prompt, visit), k in np.ndenumerate(accepted)]
    path.write_text("\n".join(["prompt,visit,samples,accepted", *rows, ""]))
    return path


def write_verl(
    folder: Path, accepted: np.ndarray, rewards: Callable[[bool], Mapping[str, Any]] = lambda a: {"score": float(a)}
) -> Path:
    """As verl's `_dump_generations`: one file per step, with rows in the order that balanced the ranks' tokens."""
    folder.mkdir()
    for visit in range(accepted.shape[1]):
        rows = [
            {
                "input": f"system\nBe brief.\nuser\n{question(prompt)} Think step by step.\nassistant\n",
                "output": "so " * 70,
                "gts": str(prompt + 1),
                "step": visit + 1,
                **rewards(is_accepted),
            }
            for prompt, is_accepted in _verdicts(accepted, visit)
        ]
        order = np.random.default_rng(visit).permutation(len(rows))
        (folder / f"{visit + 1}.jsonl").write_text("".join(json.dumps(rows[at]) + "\n" for at in order))
    return folder


def write_trl(
    folder: Path,
    accepted: np.ndarray,
    rewards: Callable[[bool], Mapping[str, Any]] = lambda a: {"accuracy_reward": float(a)},
    prompt_of: Callable[[int], Any] = lambda prompt: [{"role": "user", "content": question(prompt)}],
) -> Path:
    """As `GRPOTrainer.log` of TRL 1.20, which stores conversations. Earlier releases store rendered text."""
    from datasets import Dataset

    (folder / "completions").mkdir(parents=True)
    for visit in range(accepted.shape[1]):
        prompts, verdicts = zip(*_verdicts(accepted, visit), strict=True)
        table = {
            "step": [visit + 1] * len(prompts),
            "prompt": list(map(prompt_of, prompts)),
            "completion": [[{"role": "assistant", "content": f"I tried in step {visit}."}]] * len(prompts),
            **{name: [rewards(each)[name] for each in verdicts] for name in rewards(True)},
            "advantage": [0.0] * len(prompts),
        }
        path = folder / "completions" / f"completions_{visit + 1:05d}.parquet"
        pq.write_table(Dataset.from_dict(table, on_mixed_types="use_json").data.table, path)
    return folder


def write_gvm(folder: Path, accepted: np.ndarray) -> Path:
    """The samples of a run, with the columns that every release has."""
    (folder / "samples").mkdir(parents=True)
    for visit in range(accepted.shape[1]):
        rows = [
            {
                "iteration": visit + 1,
                "prompt_id": str(prompt + 1),
                "prompt": f"<|im_start|>user\n{question(prompt)}<|im_end|>",
                "num_tokens": 60,
                "outcome": "accepted" if is_accepted else "rejected",
            }
            for prompt, is_accepted in _verdicts(accepted, visit)
        ]
        pq.write_table(pa.Table.from_pylist(rows), folder / "samples" / f"{visit + 1:06}.parquet")
    return folder


WRITERS: dict[str, Callable[[Path, np.ndarray], Path]] = {
    "table": write_table,
    "verl": write_verl,
    "TRL": write_trl,
    "gvm": write_gvm,
}
