"""Whether GRPO with gvm_auto is ever behind plain groups of 4. benchmarks/results/choice.md has the protocol."""

from collections.abc import Sequence
from dataclasses import replace
from functools import partial

from benchmarks.studies.study import Design, Study, sampling
from benchmarks.studies.tasks import first_data, waste
from tests.support.job_files import Settings

_PLAIN = "uniform-4"
_IN_THE_LAB: Settings = {
    "model.dtype": "float32",
    "model.lora.export": "adapter",
    "rollout.engineArgs": {"block-size": 16},  # prefixes are counted as on a GPU
    "learner.zeroStage": 0,
    "weightSync.paritySamples": 1,
}


def _on_lists(name: str, lengths: Sequence[int], seeds: range, changes: Settings) -> Study:
    """The example's job with groups of 4. With token_mean, the plain groups' loss has the same scale."""
    rate = 1e-4
    groups: Settings = {
        "algorithm": {"name": "grpo", "maxIterations": 20, "promptsPerIteration": 256},
        "learner": {"learningRate": rate},
    }
    plain = sampling("uniform", 4, num_samples=128) | {"algorithm.weights": "token_mean"}
    return Study(
        name=f"choice-{name}",
        task="first",
        prepare=first_data.prepare,
        job=first_data.SPEC | groups | _IN_THE_LAB | changes,
        designs={_PLAIN: Design(plain, rate), "gvm_auto": Design({}, rate)},
        seeds=seeds,
        sampler="tree",
        exact=partial(first_data.exact_figures, lengths),
        final={"greedy": {}},
        references=[_PLAIN],
        baseline=_PLAIN,
        compares_curves=True,
    )


def _on_sums(name: str, mixture: str, changes: Settings) -> Study:
    study = waste.study_of("grpo", mixture)
    return replace(
        study,
        name=f"choice-sums-{name}",
        job=study.job | changes,
        designs={name: study.designs[name] for name in (_PLAIN, "gvm_auto")},
        seeds=range(3500, 3512),
        references=[_PLAIN],
        baseline=_PLAIN,
        compares_curves=True,
    )


def _with_the_sharp_choice(study: Study) -> Study:
    """Adds the rule that the broad choice has replaced, to show what that costs where a sharp choice does best."""
    sharp = Design(study.designs["gvm_auto"].settings, "gvm_auto", ["sharp_choice"], extends="gvm_auto")
    return replace(study, designs={**study.designs, "gvm_auto+sharp": replace(sharp, sets_targets=False)})


def _files(training: str, held_out: str) -> Settings:
    return {
        "dataset.path": f"$TASK/{training}",
        "evaluation.datasets": [{"name": "heldout", "path": f"$TASK/{held_out}"}],
    }


_WIDE: Settings = {
    "algorithm.maxIterations": 40,
    "evaluation.everyIterations": 10,
    "rollout.maxResponseTokens": max(first_data.WIDE_LENGTHS) + 3,
}
STUDIES = [
    _on_lists(
        "first",
        first_data.LENGTHS,
        range(3600, 3616),
        _files("train.jsonl", "eval.jsonl") | {"evaluation.everyIterations": 5},
    ),
    _on_lists("wide", first_data.WIDE_LENGTHS, range(3700, 3708), _files("wide.jsonl", "wide-eval.jsonl") | _WIDE),
    _with_the_sharp_choice(_on_sums("high", "high", {})),
    *(_on_sums(mixture, mixture, {}) for mixture in ("middle", "low", "unseen")),
    _on_sums("partial", "middle", {"reward.function": "benchmarks.studies.waste_reward:partial_credit"}),
]
