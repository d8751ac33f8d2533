"""The job files for both sides, and the reward that judges both."""

import argparse
from collections.abc import Callable
from pathlib import Path
from typing import Any, cast

import yaml

from gvm_api.spec import RewardSpec
from gvm_tasks.rewards.worker import build_reward

WIDTH = 4
"""Number of samples per prompt if it is fixed."""


def dr_grpo(job: dict[str, Any], samples: int) -> dict[str, Any]:
    """The job file with TRL's settings: WIDTH samples for each prompt, `samples` in total, and no replay."""
    spec = job["spec"]
    algorithm = spec["algorithm"] | {
        "name": "dr_grpo",
        "baseline": "group",
        "promptsPerIteration": round(samples / WIDTH),
        "importanceCap": 0,
        "replay": {"responsesPerIteration": 0},
    }
    allocation = {"policy": "uniform", "samplesPerPrompt": WIDTH}
    return job | {"spec": spec | {"algorithm": algorithm, "allocation": allocation}}


def written(job: dict[str, Any], file: Path, seed: int, options: argparse.Namespace) -> Path:
    """The job file for one run."""
    spec = job["spec"]
    algorithm = spec["algorithm"] | {"seed": seed, "maxIterations": max(1, options.iterations)}
    evaluation = spec["evaluation"] | {"everyIterations": options.every}
    file.write_text(yaml.safe_dump(job | {"spec": spec | {"algorithm": algorithm, "evaluation": evaluation}}))
    return file


def reward_of(spec: RewardSpec) -> Callable[[str, str], float]:
    """The job's reward, in this process."""
    reward = build_reward(spec)
    return lambda completion, answer: float(cast(float, reward(completion, answer)))
