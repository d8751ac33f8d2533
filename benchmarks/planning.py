"""How long rank 0 and the allocator take to choose an iteration's prompts, with gvm_auto and with gvm_select.

    python -m benchmarks.planning [--prompts 4096] [--tokens 200] [--json]

The loop and the allocator are real, and learner and servers answer at once. The figure is the processor time of
`Schedule.plan` and `Schedule.finish` together: smallest, median and largest over the iterations that have predictions.
It leaves out tokenising, which every policy needs. Prefill is priced so high that no hidden states are computed.
"""

import argparse
import random
import tempfile
import time
from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path
from typing import Any
from unittest import mock

from benchmarks.figures import spread, tell
from benchmarks.studies.records import write_rows
from tests.support.job_files import read_job, set_fields
from tests.support.lab import stand_ins

from gvm_api import yaml_format
from gvm_trainer.prompt import Prompt
from gvm_trainer.samples import SampledBatch
from gvm_trainer.schedules.base import Schedule

_ITERATIONS = 6


def measure(policy: str, num_prompts: int, num_tokens: int) -> list[float]:
    """Seconds of each iteration after the second."""
    seconds: dict[int, float] = defaultdict(float)

    async def timed_run(schedule: Schedule, prompts: Sequence[Prompt], **options: Any) -> SampledBatch:
        began = time.process_time()
        plan = await schedule.plan(prompts, **options)
        seconds[plan.iteration] += time.process_time() - began
        batch = await schedule.sample(plan)
        began = time.process_time()
        batch = await schedule.finish(batch)
        seconds[plan.iteration] += time.process_time() - began
        return batch

    with tempfile.TemporaryDirectory() as name, mock.patch.object(Schedule, "run", timed_run):
        job = _write_job(Path(name), policy, num_prompts, num_tokens)
        stand_ins.run(job, Path(name, "run"), update=lambda: None, draw=lambda _: None)
    return list(seconds.values())[2:]


def _write_job(folder: Path, policy: str, num_prompts: int, num_tokens: int) -> Path:
    rng, file = random.Random(0), stand_ins.write_job(folder, checkpoint_every=_ITERATIONS)
    prompts = ("".join(rng.choices("0123456789+", k=rng.randint(1, 2 * num_tokens))) for _ in range(num_prompts))
    write_rows(folder / "rows.jsonl", ({"prompt": prompt, "answer": "7"} for prompt in prompts))
    changes = {
        "dataset": {"path": str(folder / "rows.jsonl"), "maxPromptTokens": 2 * num_tokens + 2},
        "algorithm": {"name": "grpo", "maxIterations": _ITERATIONS, "promptsPerIteration": num_prompts},
        "algorithm.updatesPerIteration": stand_ins.UPDATES,
        "algorithm.replay.responsesPerIteration": 0,
        "allocation": {"policy": policy, "samplesPerPrompt": 0.5, "measureVariance": False},
        "allocation.prices": {"prefilled": 1000, "trained": 3},
    }
    job = read_job(file)
    set_fields(job["spec"], changes)
    file.write_text(yaml_format.dump(job))
    return file


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--prompts", type=int, default=4096, help="considered per iteration")
    parser.add_argument("--tokens", type=int, default=200, help="of a prompt, on average")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    for policy in ("gvm_select", "gvm_auto"):
        figures = {"cpu_seconds": spread(measure(policy, options.prompts, options.tokens))}
        tell({"benchmark": "planning", "policy": policy, "prompts": options.prompts} | figures, as_json=options.json)


if __name__ == "__main__":
    main()
