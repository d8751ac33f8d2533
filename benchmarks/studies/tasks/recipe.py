"""Which way of training learns fastest, and how much faster than plain GRPO it is."""

from dataclasses import replace

from benchmarks.studies.study import Design, Study, sampling
from benchmarks.studies.tasks import examples
from tests.support.job_files import Settings

_WEIGHTED: Settings = {"algorithm.name": "grpo", "algorithm.baseline": "weighted"}
_RAFT: Settings = {"algorithm.name": "raftpp"}


def _chosen(num_samples: int, *, share: float = 0.5, width: int = 1, replays: bool = True) -> Settings:
    """gvm_auto samples this share of the prompts."""
    settings = sampling("gvm_auto", share * width, num_samples)
    settings["algorithm.replay.responsesPerIteration"] = num_samples if replays else 0
    if width > 1:
        settings["allocation.minSamples"] = width
    return settings


def _candidates(num_samples: int) -> dict[str, Settings]:
    """Each differs from the first in one respect."""
    return {
        "single": _WEIGHTED | _chosen(num_samples),
        "single-of-8": _WEIGHTED | _chosen(num_samples, share=1 / 8),
        "single-raftpp": _RAFT | _chosen(num_samples),
        "single-no-replay": _WEIGHTED | _chosen(num_samples, replays=False),
        "pairs": _WEIGHTED | _chosen(num_samples, width=2),
    }


def _screening(task: Study) -> Study:
    designs = {name: Design(settings) for name, settings in _candidates(128).items()}
    return replace(
        task, name=f"screen-{task.name}", designs=designs, seeds=(), tuning_seeds=(100,), references=["single"]
    )


STUDIES = [_screening(task) for task in (examples.ARITHMETIC, examples.SORTING, examples.COUNTDOWN, examples.FIRST)]
