"""What older samples cost in accuracy, under three losses. `benchmarks.studies.overlap` turns that into GPU hours.

Every token is drawn by the oldest weights that `maxStaleness` allows, so it is at least as old as on a fleet. All
designs draw the same number of samples for an update, and make the same number of updates.
"""

from dataclasses import replace
from pathlib import Path

from benchmarks.studies.study import Design, Study, sampling
from benchmarks.studies.tasks import examples
from tests.support.job_files import Settings

TODAY = "lead-1"
_LOSSES: dict[str, Settings] = {
    "": {"algorithm.loss": "clip"},
    "+dppo": {"algorithm.loss": "dppo"},
    "+decoupled": {"algorithm.loss": "clip", "algorithm.oldLogprobs": "learner"},
}
AS_INIT: Settings = {
    "algorithm.name": "grpo",
    "algorithm.baseline": "group",
    "algorithm.replay.responsesPerIteration": 0,
    "learner.warmupSteps": 10,
    "learner.adamEpsilon": 1e-15,
}


def _prepare_digits(folder: Path) -> None:
    from benchmarks.studies.tasks.digits_data import prepare  # reading records needs no torch

    prepare(folder)


DIGITS = Study(
    name="digits",
    task="digits-varied",
    prepare=_prepare_digits,
    job=examples.IN_THE_LAB
    | {
        "model.path": "$TASK/policy",
        "dataset": {"path": "$TASK/train.jsonl", "idField": "id", "maxPromptTokens": 32},
        "reward": {"type": "exact", "pattern": r"#(\d+)$", "workers": 1},
        "rollout.maxResponseTokens": 21,
        "evaluation.datasets": [{"name": "heldout", "path": "$TASK/$SPLIT.jsonl", "temperature": 1.0, "samples": 2}],
    },
    seeds=(),
    sampler="lockstep",
    has_common_start=True,
    first_rate=2.5e-4,
)


def _study(task: Study, *, per_update: int, num_updates: int, evaluate_every: int, rate: float | None = None) -> Study:
    """Without a `rate`, the youngest and the oldest clipped design are tuned, and lend theirs to those of like age."""

    def design(lead: int, updates: int, loss: Settings, learning_rate: float | str | None) -> Design:
        settings = sampling("gvm_auto", 0.5, per_update * updates) | {
            "algorithm.maxStaleness": lead,
            "algorithm.updatesPerIteration": updates,
            "algorithm.maxIterations": num_updates // updates,
            "evaluation.everyIterations": evaluate_every // updates,
        }
        return Design(settings | loss, rate or learning_rate, ideas=["full_focus", "oldest_weights"])

    designs = {TODAY: design(1, 2, _LOSSES[""], None), f"{TODAY}+dppo": design(1, 2, _LOSSES["+dppo"], TODAY)}
    designs |= {f"lead-2{name}": design(2, 2, loss, TODAY) for name, loss in _LOSSES.items()}
    designs |= {f"lead-3{name}": design(3, 2, loss, "lead-3" if name else None) for name, loss in _LOSSES.items()}
    designs |= {f"lead-6-halves{name}": design(6, 1, loss, "lead-3") for name, loss in _LOSSES.items()}
    return replace(
        task,
        name=f"overlap-{task.name}",
        job=task.job | AS_INIT,
        designs=designs,
        seeds=task.seeds if rate else range(9200, 9206),
        final={},
        references=[TODAY],
    )


STUDIES = [
    _study(DIGITS, per_update=64, num_updates=48, evaluate_every=8),
    _study(replace(examples.ARITHMETIC, first_rate=5e-5), per_update=64, num_updates=36, evaluate_every=6),
    # The rate was tuned for groups on this task. These seeds have held-out sets, and are not the recipe's.
    _study(
        replace(examples.REASONING, seeds=range(2900, 2904)),
        per_update=16,
        num_updates=40,
        evaluate_every=10,
        rate=5e-5,
    ),
]
