"""What overlapping costs in accuracy, on the task of `digits_data`. A run takes 10 to 30 seconds."""

from pathlib import Path

from benchmarks.studies.study import NUM_SAMPLES, Design, Study, sampling
from tests.support.job_files import Settings

MAX_RESPONSE_TOKENS = 21
_HELD_OUT = {"name": "heldout", "path": "$TASK/$SPLIT.jsonl", "temperature": 1.0, "samples": 2}
_JOB: Settings = {
    "model": {"path": "$TASK/policy", "dtype": "float32"},
    "dataset": {"path": "$TASK/train.jsonl", "idField": "id", "maxPromptTokens": 32},
    "reward": {"type": "exact", "pattern": r"#(\d+)$", "workers": 1},
    "algorithm": {"maxIterations": 40, "updatesPerIteration": 1, "replay": {"responsesPerIteration": 0}},
    "rollout": {"maxResponseTokens": MAX_RESPONSE_TOKENS},
    "learner": {"warmupSteps": 4, "zeroStage": 0},
    "weightSync": {"paritySamples": 1},
    "evaluation": {"beforeTraining": False, "everyIterations": 40, "datasets": [_HELD_OUT]},
}


def _prepare(folder: Path) -> None:
    from benchmarks.studies.tasks.digits_data import prepare  # reading records needs no torch

    prepare(folder)


def _overlap() -> Study:
    options: dict[str, Settings] = {
        "four": {"algorithm.updatesPerIteration": 4},
        "two": {"algorithm.updatesPerIteration": 2},
        "overlap": {"algorithm.maxStaleness": 1},
        "cispo": {"algorithm.loss": "cispo"},
        "decoupled": {"algorithm.oldLogprobs": "learner"},
    }
    designs = {
        name: Design({key: v for part in name.split("+") for key, v in options[part].items()}, ideas=["full_focus"])
        for name in ("four", "four+overlap+cispo", "four+overlap", "four+overlap+decoupled", "two+overlap", "two")
    }
    job = sampling("gvm_auto", 0.5, 4 * NUM_SAMPLES) | {
        "algorithm.name": "grpo",
        "algorithm.maxIterations": 20,
        "learner.warmupSteps": 10,
        "evaluation.datasets": [_HELD_OUT | {"samples": 8, "passAt": [8]}],
    }
    return Study(
        name="overlap",
        task="digits-varied",
        prepare=_prepare,
        job=_JOB | job,
        designs=designs,
        seeds=range(9100, 9110),
        references=["four"],
    )


STUDIES = [_overlap()]
