"""Replays a record from benchmarks.prediction.sample, and prints what each kind of feature finds."""

import argparse
import re
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from statistics import fmean

import numpy as np
from benchmarks.prediction.hidden_states import hidden_states
from benchmarks.prediction.record import GROUP_SIZE, RECORD, SampledProblem, read_record
from benchmarks.prediction.replay import Problems
from benchmarks.prediction.table import feature_table

from gvm_tasks.datatypes.prompt import Prompt
from gvm_trainer.allocation.saved_arrays import FloatArray

_MONEY = re.compile(r"\$|\b(dollars?|cents?|costs?|pays?|buys?|bought|money)\b")


def _prompts(record: Sequence[SampledProblem], *, modulo: int | None = None) -> list[Prompt]:
    """With their token IDs modulo 1, prompts only differ in length."""
    prompts = []
    for row in record:
        token_ids = tuple(token % modulo if modulo else token for token in row.prompt_token_ids)
        prompts.append(Prompt(id=row.problem.id, text="", token_ids=token_ids, answer=None))
    return prompts


def _designs(record: Sequence[SampledProblem], num_correct: FloatArray, hidden: np.ndarray) -> dict[str, Problems]:
    return {
        "length": Problems(prompts=_prompts(record, modulo=1), num_correct=num_correct),
        "length, 61 buckets of tokens": Problems(prompts=_prompts(record, modulo=61), num_correct=num_correct),
        "length, selected tokens": Problems(prompts=_prompts(record), num_correct=num_correct),
        "the same, hidden states": Problems(prompts=_prompts(record), num_correct=num_correct, hidden_states=hidden),
    }


def main() -> None:
    """The command."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--record", type=Path, default=RECORD)
    parser.add_argument("--shuffles", type=int, default=4, help="random divisions of the problems into batches")
    options = parser.parse_args()
    record = read_record(options.record)
    if not record:
        parser.error(f"{options.record} has no problems; run python -m benchmarks.prediction.sample first")

    samples = [sample for row in record for sample in row.samples]
    print(f"problems: {dict(Counter(row.problem.source for row in record))}")
    print(f"tokens per response: {fmean(sample.num_tokens for sample in samples):.0f}")
    print(f"responses that were cut off: {fmean(sample.is_truncated for sample in samples):.1%}")

    hidden = hidden_states(record, options.record.with_suffix(".npz"))
    recorded = np.array([sum(sample.is_correct(row.problem) for sample in row.samples) for row in record])
    is_about_money = np.array([_MONEY.search(row.problem.prompt) is not None for row in record])
    cases = {"as recorded": recorded, "if only problems about money could be solved": recorded * is_about_money}
    for name, num_correct in cases.items():
        print(f"\n{name}: {np.bincount(num_correct).tolist()} problems have 0 to {GROUP_SIZE} correct responses\n")
        print(feature_table(_designs(record, num_correct.astype(float), hidden), num_shuffles=options.shuffles))


if __name__ == "__main__":
    main()
