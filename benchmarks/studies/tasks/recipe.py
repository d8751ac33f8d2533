"""How the recommended job compares with groups, and where its gain comes from.

benchmarks/results/recipe.md has the protocol.
"""

from dataclasses import replace

from benchmarks.studies.study import Design, Study, sampling
from benchmarks.studies.tasks import examples, sums, word_problems
from tests.support.job_files import Settings

RECIPE, CHOSEN_GROUPS = "recipe", "chosen-groups"
CHOSEN, AT_RANDOM = "chosen", "random"
_GRPO: Settings = {"algorithm.name": "grpo"}
_NO_REPLAY: Settings = {"algorithm.replay.responsesPerIteration": 0}
_WEIGHTED: Settings = _GRPO | {"algorithm.baseline": "weighted"} | _NO_REPLAY
_RAFT: Settings = {"algorithm.name": "raftpp"} | _NO_REPLAY
_LONG: Settings = {"algorithm.maxIterations": 3 * examples.ITERATIONS}
_THREE_SEEDS, _ONE_SEED = (100, 101, 102), (100,)
_RIVAL_SEEDS, _PART_SEEDS = 8, 4


def _recipe(num_samples: int = 128) -> Settings:
    return _WEIGHTED | sampling("gvm_auto", 1 / 8, num_samples)


def _random_pairs(num_samples: int = 128) -> Settings:
    return _WEIGHTED | sampling("uniform", 2, num_samples)


def _chosen_groups(num_samples: int = 128, num_seeds: int = _RIVAL_SEEDS) -> Design:
    """Its iterations are cheaper than the recipe's, so it has half as many again."""
    longer = {"algorithm.maxIterations": 3 * examples.ITERATIONS // 2, "evaluation.everyIterations": 10}
    return Design(_GRPO | sampling("gvm_auto", 0.5, num_samples) | longer, num_seeds=num_seeds)


def _against_groups(task: Study, width: int, *, num_samples: int = 128, is_slow: bool = False) -> Study:
    """`width` is plain GRPO's best group size. With token_mean, its loss has the recipe's scale, which is TRL's."""
    plain = Design(_GRPO | {"algorithm.weights": "token_mean"} | _LONG | sampling("uniform", width, num_samples))
    return replace(
        task,
        name=f"recipe-{task.name}",
        designs={
            f"groups-of-{width}": plain,
            RECIPE: Design(_recipe(num_samples)),
            CHOSEN_GROUPS: _chosen_groups(num_samples, _PART_SEEDS if is_slow else _RIVAL_SEEDS),
        },
        tuning_seeds=_ONE_SEED if is_slow else _THREE_SEEDS,
        references=[f"groups-of-{width}"],
        target="reference",
    )


def _against_chosen_groups(task: Study) -> Study:
    """Plain GRPO ignores the level and scale of a group's rewards, so its runs on arithmetic hold for these tasks."""
    designs = {CHOSEN_GROUPS: _chosen_groups(), RECIPE: Design(_recipe())}
    return replace(
        task, name=f"recipe-{task.name}", designs=designs, tuning_seeds=_THREE_SEEDS, references=[CHOSEN_GROUPS]
    )


def _at_equal_cost(study: Study, task: Study) -> Study:
    """Both sides end at the task's budget. The recipe has the learning rate that was tuned for single samples."""
    unlimited = {"algorithm.maxIterations": task.job["algorithm.maxIterations"]}
    designs = {name: Design(study.designs[name].settings | unlimited) for name in (*study.references, RECIPE)}
    return replace(study, designs=designs | {RECIPE: replace(designs[RECIPE], learning_rate=1e-4)}, target=None)


def _with_its_parts(study: Study) -> Study:
    """Adds designs that each lack a part of the recipe, at its learning rate."""
    singles = sampling("uniform", 1, 128)
    parts = {
        "raft-groups": (_RAFT | sampling("uniform", 4, 128), ()),
        "raft-singles": (_RAFT | singles, ()),
        "batch-mean": (_WEIGHTED | singles | {"allocation.prior.source": "population"}, ("batch_mean",)),
        "equal-noise": (_random_pairs(), ("equal_noise",)),
        "random-pairs": (_random_pairs(), ()),
        "singles": (_recipe() | {"allocation.maxSamples": 1}, ()),
    }
    designs = {name: Design(settings, RECIPE, ideas, _PART_SEEDS) for name, (settings, ideas) in parts.items()}
    return replace(study, designs={**study.designs, **designs})


def _in_bfloat16(study: Study) -> Study:
    """For all but plain GRPO, whose runs are recorded in float32."""
    faster = {
        name: replace(design, settings=design.settings | examples.IN_BFLOAT16, products="bfloat16")
        for name, design in study.designs.items()
        if name not in study.references
    }
    return replace(study, designs={**study.designs, **faster})


def _first_job() -> Study:
    """The recipe's two best rates tie on the first tuning seed, so it gets two more."""
    study = _in_bfloat16(_with_its_parts(_against_groups(examples.FIRST, 2, is_slow=True)))
    recipe = replace(study.designs[RECIPE], tuning_seeds=_THREE_SEEDS)
    return replace(study, designs={**study.designs, RECIPE: recipe}, first_rate=2e-4)


def _reasoning() -> Study:
    """Its runs are too slow for a second rival."""
    study = _against_groups(examples.REASONING, 4, num_samples=32, is_slow=True)
    designs = {name: study.designs[name] for name in (*study.references, RECIPE)}
    return replace(study, designs=designs, tuning_seeds=_THREE_SEEDS, first_rate=1e-4)


def _chosen_against_random(name: str, chosen: Settings, at_random: Settings) -> Study:
    return replace(
        sums.UNFILTERED,
        name=f"recipe-unfiltered-{name}",
        designs={AT_RANDOM: Design(at_random | _LONG), CHOSEN: Design(chosen)},
        tuning_seeds=_THREE_SEEDS,
        references=[AT_RANDOM],
        target="reference",
    )


STUDIES = [
    _against_groups(examples.COUNTDOWN, 2),
    *map(_against_chosen_groups, (sums.MIXTURE, sums.REWARD_MODEL)),
    _with_its_parts(_against_groups(examples.ARITHMETIC, 8)),
    _against_groups(examples.SORTING, 2),
    _against_groups(examples.PARTIAL_CREDIT, 4),
    _chosen_against_random("weighted", _recipe(), _random_pairs()),
    _chosen_against_random("raftpp", _RAFT | sampling("gvm_auto", 1 / 8, 128), _RAFT | sampling("uniform", 1, 128)),
    _first_job(),
    _reasoning(),
    _at_equal_cost(_against_groups(word_problems.TASK, 4, num_samples=32, is_slow=True), word_problems.TASK),
]
