"""Changes to the fields of a job file."""

import copy
from collections.abc import Sequence
from functools import lru_cache
from pathlib import Path
from typing import Any

from gvm_api import yaml_format

Settings = dict[str, Any]
"""Values by their path below the spec, as in {"allocation.maxSamples": 4}."""

RAFT_JOB = Path(__file__).with_name("raft_job.yaml")
"""The arithmetic task with RAFT++, replay and gvm_auto, from which many tests and benchmarks derive their jobs."""

_MEASURED_WITH: dict[str, dict[str, Any]] = {
    "algorithm": {
        "name": "raftpp",
        "baseline": "group",
        "promptsPerIteration": 1024,
        "updatesPerIteration": 4,
        "maxStaleness": 0,
    },
    "allocation": {"policy": "gvm_auto"},
    "learner": {
        "learningRate": 1e-6,
        "warmupSteps": 0,
        "adamEpsilon": 1e-8,
        "gradientCheckpointing": False,
        "microBatchTokens": 16384,
        "stopOnCollapse": False,
    },
    "reward": {"acceptThreshold": 1.0},
    "evaluation": {"datasets": [], "metric": "accuracy"},
}


def with_fixed_defaults(spec: dict[str, Any]) -> dict[str, Any]:
    """A spec that states the defaults of 0.12.0, with which hashes and published figures were measured."""
    fixed = copy.deepcopy(_MEASURED_WITH) | ({"sft": {"learningRate": 2e-5}} if spec.get("sft") else {})
    stated = spec | {name: fields | spec.get(name, {}) for name, fields in fixed.items()}
    algorithm = stated["algorithm"]
    is_per_prompt = "samplesPerPrompt" in stated["allocation"] and "samplesPerIteration" not in algorithm
    if is_per_prompt and algorithm["promptsPerIteration"] == 1024:  # still the default, which alone fits smaller data
        del algorithm["promptsPerIteration"]
    return stated


def read_job(file: Path) -> dict[str, Any]:
    """A job file as `gvm` reads it, but without validation or defaults."""
    return copy.deepcopy(_parse(file.read_text()))


@lru_cache  # a study reads its job for every trial
def _parse(text: str) -> dict[str, Any]:
    job: dict[str, Any] = yaml_format.load_all(text)[0]
    return job


def without_cluster_settings(spec: dict[str, Any]) -> dict[str, Any]:
    """An example's spec without storage and resources, which are no part of a study's design."""
    kept = {name: section for name, section in spec.items() if name not in ("storage", "allocator")}
    return {name: {key: value for key, value in part.items() if key != "resources"} for name, part in kept.items()}


def parse_settings(texts: Sequence[str]) -> Settings:
    """Read settings such as "allocation.maxSamples=4", whose values are YAML.

    Raises:
        ValueError: a setting has no value, or one that cannot be read.
    """
    settings = {}
    for text in texts:
        field, _, value = text.partition("=")
        if not value:
            raise ValueError(f"setting {text!r} has no value; give FIELD=VALUE, as in allocation.maxSamples=4")
        try:
            settings[field.strip()] = yaml_format.load_all(f"value: {value}")[0]["value"]
        except ValueError as error:
            raise ValueError(f"setting {text!r}: {error}") from error
    return settings


def set_fields(spec: dict[str, Any], settings: Settings) -> None:
    """Set fields of a job's spec in place, in the given order. Missing objects are created.

    Raises:
        ValueError: a setting names a field of something that has no fields.
    """
    for field, value in settings.items():
        *path, last = field.split(".")
        place = spec
        for part in path:
            place = place.setdefault(part, {})
            if not isinstance(place, dict):
                raise ValueError(
                    f"setting {field!r}: {part} is {place!r}, which has no field {last!r}; set {part} itself"
                )
        place[last] = copy.deepcopy(value)
