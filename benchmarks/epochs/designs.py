"""The designs that are compared. All draw the same number of samples, except `twice`."""

from collections.abc import Callable
from functools import partial

from benchmarks.job_files import Settings

from gvm_allocator.allocation.policies import Block, gvm_select
from gvm_api.iteration import Decision
from gvm_trainer.allocation.tuning import tuner

NUM_ITERATIONS, NUM_SAMPLES = 40, 64
RECOMMENDED = "gvm_select"
TRIED_RATES = (1.25e-4, 2.5e-4, 5e-4, 1e-3)

STUDY: tuple[tuple[str, str, str, float, int | None], ...] = (
    ("varied", "raftpp", RECOMMENDED, 5e-4, None),
    ("varied", "raftpp", "gvm", 5e-4, None),
    ("varied", "raftpp", "uniform-1", 5e-4, 0),
    ("varied", "raftpp", "uniform-2", 5e-4, 0),
    ("varied", "raftpp", "uniform-8", 2.5e-4, 0),
    ("varied", "raftpp", "twice", 5e-4, 0),
    ("varied", "raftpp", "full-focus", 5e-4, None),
    ("varied", "raftpp", "by-length", 5e-4, None),
    ("varied", "grpo", RECOMMENDED, 2.5e-4, None),
    ("varied", "grpo", "gvm", 2.5e-4, None),
    ("varied", "grpo", "uniform-2", 2.5e-4, 0),
    ("varied", "grpo", "uniform-8", 1.25e-4, 0),
    ("varied", "grpo", "twice", 2.5e-4, 0),
    ("alike", "raftpp", RECOMMENDED, 5e-4, None),
    ("alike", "raftpp", "gvm", 5e-4, None),
    ("alike", "raftpp", "uniform-1", 5e-4, 17),
    ("alike", "raftpp", "full-focus", 5e-4, None),
)
"""Variant, algorithm, design, learning rate and replay. Uniform sampling replays as much as gvm_select chose to on the
tuning set, and `twice` is uniform sampling at the smallest width."""


def design_of(name: str, algorithm: str) -> tuple[Settings, Callable[[], None]]:
    """The fields of the job, and what changes the code of this process for an ablation."""
    has_groups = algorithm == "grpo"
    if name.startswith("uniform-"):
        return _sampling("uniform", int(name.removeprefix("uniform-"))), _nothing
    if name == "twice":
        return _sampling("uniform", 2 if has_groups else 1, 2 * NUM_SAMPLES), _nothing
    if name == "gvm":  # as the GPU examples had it
        return _sampling("gvm", 4 if has_groups else 0.5) | {"allocation.maxSamples": 16}, _nothing
    return _sampling("gvm_select", 0.5 if has_groups else 0.125), ABLATIONS.get(name, _nothing)


def _sampling(policy: str, per_prompt: float, num_samples: int = NUM_SAMPLES) -> Settings:
    return {
        "allocation.policy": policy,
        "allocation.measureVariance": policy == "gvm",  # no other decides by it
        "allocation.samplesPerPrompt": per_prompt,
        "algorithm.promptsPerIteration": round(num_samples / per_prompt),
    }


def _nothing() -> None:
    pass


def _divide_by_length() -> None:
    priorities = gvm_select.priorities

    def divided(block: Block) -> object:
        assert block.lengths is not None
        return priorities(block) / block.lengths.expected(block.a, block.b)

    vars(gvm_select)["priorities"] = divided


ABLATIONS: dict[str, Callable[[], None]] = {
    "full-focus": partial(setattr, tuner, "choose_focus", lambda _: Decision(value=1.0)),
    "by-length": _divide_by_length,
}
"""Policy gvm_select with one thing changed."""
