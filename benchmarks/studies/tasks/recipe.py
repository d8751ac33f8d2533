"""Which way of training learns fastest, and how much faster than plain GRPO it is.

The studies named screen chose the recipe, on tuning seeds only. Those named recipe measure it on fresh seeds, by the
protocol in benchmarks/results/recipe.md.
"""

from dataclasses import replace

from benchmarks.studies.study import Design, Study, sampling
from benchmarks.studies.tasks import examples, word_problems
from tests.support.job_files import Settings

RECIPE, AT_PLAIN_RATE = "recipe", "recipe-at-plain-rate"
_WEIGHTED: Settings = {"algorithm.name": "grpo", "algorithm.baseline": "weighted"}
_RAFT: Settings = {"algorithm.name": "raftpp"}
_NO_REPLAY: Settings = {"algorithm.replay.responsesPerIteration": 0}
_TUNING_SEEDS = (100,)


def _chosen(num_samples: int, *, share: float = 0.5, width: int = 1, replays: bool = True) -> Settings:
    """gvm_auto samples this share of the prompts."""
    settings = sampling("gvm_auto", share * width, num_samples)
    settings["algorithm.replay.responsesPerIteration"] = num_samples if replays else 0
    if width > 1:
        settings["allocation.minSamples"] = width
    return settings


def _screening(task: Study, num_samples: int = 128) -> Study:
    """On the pretrained model, which is slow, all candidates get the learning rate of the first."""
    candidates = {
        "single": _WEIGHTED | _chosen(num_samples),
        "single-of-8": _WEIGHTED | _chosen(num_samples, share=1 / 8),
        "single-raftpp": _RAFT | _chosen(num_samples),
        "single-no-replay": _WEIGHTED | _chosen(num_samples, replays=False),
        "single-of-8-no-replay": _WEIGHTED | _chosen(num_samples, share=1 / 8, replays=False),
        "pairs": _WEIGHTED | _chosen(num_samples, width=2),
    }
    borrowed = "single" if task is examples.FIRST else None
    designs = {name: Design(each, None if name == "single" else borrowed) for name, each in candidates.items()}
    return replace(
        task, name=f"screen-{task.name}", designs=designs, seeds=(), tuning_seeds=_TUNING_SEEDS, references=["single"]
    )


def _against_plain_grpo(task: Study, num_samples: int = 128) -> Study:
    """With token_mean, plain GRPO's loss has the recipe's scale, which is TRL's."""
    longer: Settings = {
        "algorithm.name": "grpo",
        "algorithm.weights": "token_mean",
        "algorithm.maxIterations": 3 * examples.ITERATIONS,
    }
    plain = {f"groups-of-{width}": Design(longer | sampling("uniform", width, num_samples)) for width in (4, 2, 8)}
    recipe = Design(_WEIGHTED | _chosen(num_samples, share=1 / 8, replays=False))
    return replace(
        task,
        name=f"recipe-{task.name}",
        designs=plain | {RECIPE: recipe},
        tuning_seeds=_TUNING_SEEDS,
        tie=1e-6,
        references=list(plain),
        target="reference",
    )


def _at_equal_cost(task: Study, num_samples: int) -> Study:
    """Both sides end at the task's budget, however many iterations that is."""
    study = _against_plain_grpo(task, num_samples)
    unlimited = {"algorithm.maxIterations": task.job["algorithm.maxIterations"]}
    designs = {name: replace(design, settings=design.settings | unlimited) for name, design in study.designs.items()}
    return replace(study, designs=designs, target=None)


def _with_one_rate_for_groups(study: Study) -> Study:
    """For slow tasks: the other group sizes are tried at the learning rate of the first."""
    first, *others = study.references
    borrowing = {name: replace(study.designs[name], learning_rate=first) for name in others}
    return replace(study, designs={**study.designs, **borrowing})


def _also_at_plain_rate(study: Study) -> Study:
    """Added after the recipe had lost, to find out whether its higher learning rate is the cause."""
    design = replace(study.designs[RECIPE], learning_rate="groups-of-2")
    return replace(study, designs={**study.designs, AT_PLAIN_RATE: design})


def _with_its_parts(study: Study, num_samples: int = 128) -> Study:
    """Adds designs that lead from plain GRPO to the recipe and beyond, one change at a time."""
    single = sampling("uniform", 1, num_samples) | _NO_REPLAY
    parts = {
        "chosen-groups": {"algorithm.name": "grpo"} | sampling("gvm_auto", 0.5, num_samples),
        "single": _RAFT | single,
        "single+baseline": _WEIGHTED | single | {"allocation.cost": "total"},
        "recipe+replay": _WEIGHTED | _chosen(num_samples, share=1 / 8),
    }
    designs = {name: Design(settings, RECIPE, num_seeds=4) for name, settings in parts.items()}
    return replace(study, designs={**study.designs, **designs})


STUDIES = [
    *map(_screening, (examples.ARITHMETIC, examples.SORTING, examples.FIRST)),
    _with_its_parts(_against_plain_grpo(examples.FIRST)),
    *map(_against_plain_grpo, (examples.ARITHMETIC, examples.SORTING, examples.PARTIAL_CREDIT)),
    _also_at_plain_rate(_against_plain_grpo(examples.COUNTDOWN)),
    _with_one_rate_for_groups(_against_plain_grpo(examples.REASONING, num_samples=32)),
    _with_one_rate_for_groups(_at_equal_cost(word_problems.TASK, num_samples=32)),
]
