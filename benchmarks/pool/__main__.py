"""What each way of saving can gain on a recorded pool: python -m benchmarks.pool FOLDER [--publish]

`python -m benchmarks.pool.record` records one. A gain is how many times less the same error of the gradient costs than
with RAFT and one response to every prompt. Brackets are 90 % bootstrap intervals over prompts.
"""

import argparse
import json
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import numpy as np
from benchmarks.pool.designs import Designs
from benchmarks.pool.levers import Levers
from benchmarks.pool.recorded import PooledPrompt, read_pool
from benchmarks.pool.tables import PRICES, RECORD, levers_table

from gvm_api.cost import GPU_LIKE
from gvm_trainer.trials.forecast import forecast
from gvm_trainer.trials.pool import Pool


def analysed(pool: Sequence[PooledPrompt]) -> dict[str, Any]:
    """The pool's own figures, and the gains at each set of prices."""
    designs, levers = Designs.of(pool, GPU_LIKE), Levers(pool)
    accepted, squares = designs.accepted > 0, (designs.scores**2).mean(axis=2)
    errors = [((designs.accepted - each) ** 2).mean() for each in (levers.rates[:, None], accepted.mean())]
    return {
        "prompts_by_number_accepted": np.bincount(accepted.sum(axis=1)).tolist(),
        "accept_rate": accepted.mean(),
        "prompt_tokens": designs.prompt_tokens.mean(),
        "accepted_tokens": designs.lengths[accepted].mean(),
        "rejected_tokens": designs.lengths[~accepted].mean(),
        "norm_ratio": squares[~accepted].mean() / squares[accepted].mean(),
        "alike": designs.alike,
        "explained_by_predictor": 1 - errors[0] / errors[1],
        "forecast": _forecast(pool, designs),
        "gains": {name: levers.gains(prices) for name, prices in PRICES.items()},
    }


def _forecast(pool: Sequence[PooledPrompt], designs: Designs) -> dict[str, Any] | None:
    """What `gvm probe` makes of the same samples."""
    probed = Pool(
        accepted=designs.accepted > 0,
        response_tokens=designs.lengths,
        prompt_tokens=designs.prompt_tokens[:, 0],
        sketches=designs.scores,
        features=np.stack([prompt.features for prompt in pool]),
    )
    found = forecast(probed, GPU_LIKE, family="raft")
    return None if found is None else found.model_dump()


def main() -> None:
    """Run the command."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path)
    parser.add_argument(
        "--publish", action="store_true", help=f"write the figures to {RECORD.name}, by the folder's name"
    )
    options = parser.parse_args()
    if not (pool := read_pool(options.folder)):
        parser.error(f"{options.folder} has no pool; record one with python -m benchmarks.pool.record")
    figures = json.loads(json.dumps(analysed(pool), default=float), parse_float=lambda text: round(float(text), 3))
    print(*(f"{name}: {value}" for name, value in figures.items() if name != "gains"), sep="\n")
    for name in PRICES:
        print(f"\n{levers_table(figures, [name])}")
    if options.publish:
        earlier = json.loads(RECORD.read_text()) if RECORD.exists() else {}
        RECORD.write_text(json.dumps(earlier | {options.folder.name: figures}, ensure_ascii=False) + "\n")


if __name__ == "__main__":
    main()
