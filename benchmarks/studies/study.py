"""What a study is: a job, the designs that change it, and the seeds on which they are compared."""

import hashlib
import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Literal, NamedTuple

from tests.support.job_files import Settings, set_fields, with_fixed_defaults

from gvm_api.spec import API_VERSION, KIND

NUM_SAMPLES = 64
"""Per iteration, unless a design says otherwise."""

RECORDED_PRICES = {"prefilled": 0.62, "trained": 3.1}
"""The prices by which runs decide and record their cost. They stay fixed, so that all records can be compared."""

Products = Literal["float32", "bfloat16"]


class Trial(NamedTuple):
    """What identifies a run within its study."""

    design: str
    learning_rate: float
    split: str
    """The held-out prompts: tune or eval."""
    seed: int
    iterations: int


@dataclass(frozen=True)
class Design:
    """A row of a study's table."""

    settings: Settings
    learning_rate: float | str | None = None
    """If it is None, the runner tunes it. A name stands for the tuned rate of that design."""
    ideas: Sequence[str] = ()
    """Functions in `ideas`, which change the product's code in the run's process."""
    num_seeds: int | None = None
    """Limits the design to the study's first seeds, and leaves out its `final` evaluations."""
    products: Products | None = None
    tuning_seeds: Sequence[int] = ()
    """These two replace the study's."""


@dataclass(frozen=True, kw_only=True)
class Study:
    """Designs under one protocol."""

    name: str
    task: str
    """Names the folder with the data and the initial model, which several studies can share."""
    prepare: Callable[[Path], None]
    """Fills that folder."""
    job: Settings
    """The spec. In its texts and those of the designs, $TASK is that folder, and $SPLIT and $SEED are the trial's."""
    designs: Mapping[str, Design] = field(default_factory=dict)
    seeds: Sequence[int]
    sampler: Literal["lab", "tree", "lockstep"] = "lab"
    """tree and lockstep are the faster `samplers`, for adapters and for tiny models."""
    products: Products = "float32"
    """The lowest precision in which learner and tree sampler multiply by frozen weights."""
    draft: Callable[[str], str] | None = None
    """Guesses how a prompt and the start of a response go on, which makes the tree sampler faster."""
    has_common_start: bool = False
    """Whether all designs evaluate the same model before training, so that one run of each seed can do it."""
    has_fixed_start: bool = False
    """Whether that evaluation does not depend on the seed either."""
    final: Mapping[str, Settings] = field(default_factory=dict)
    """Further evaluations at the job's maxIterations, by name, as changes to its first held-out set."""
    budget: int | None = None
    """If it is set, a run ends with the iteration in which its cost reaches this."""

    tuning_seeds: Sequence[int] = (100, 101)
    first_rate: float = 2.5e-4
    """Tuning halves or doubles it until neither raises the final accuracy."""
    tie: float = 0.01
    """Accuracies in tuning tie if they are closer than this."""
    references: Sequence[str] = ()
    """Accuracies are compared with the best of these in tuning, or the first in a tie. The others are only tuned."""
    baseline: str | None = None
    """The design over which speed-ups are measured. They need a constant learning rate."""
    target: Literal["tuned", "reference"] | None = None
    """The accuracy for speed-ups, without which no design continues beyond its usual iterations.

    tuned is halfway between the baseline's and the reference's accuracy in tuning. A design whose mean falls short of
    it continues, for up to four times the iterations. reference is the final accuracy of the reference, which runs
    longer than the others. A design with all seeds continues until its speed-up has an interval, or it has run as long.
    """
    baseline_iterations: int = 0
    """The baseline continues at least this far, so that every resampling of its seeds reaches a tuned target."""

    def iterations(self, design: str) -> int:
        """The length of a design's runs, unless they continue towards the target."""
        return int(self._spec(design)["algorithm"]["maxIterations"])

    def manifest(self, trial: Trial, folder: Path) -> dict[str, Any]:
        """The trial's job file, if the tasks' folders are in `folder`."""
        spec, usual = self._spec(trial.design), self.iterations(trial.design)
        settings: Settings = {
            "algorithm.seed": trial.seed,
            "algorithm.maxIterations": trial.iterations,
            "allocation.prices": spec["allocation"].get("prices", RECORDED_PRICES),
            "learner.learningRate": trial.learning_rate,
            "storage": {"checkpointEveryIterations": usual, "keepLast": 1, "keepBest": False, "saveSamples": False},
        }
        if trial.split == "tune":
            settings |= {"evaluation.beforeTraining": False, "evaluation.everyIterations": usual}
        elif self.target == "reference":
            if trial.design in self.references:  # only the end of their curves decides
                settings["evaluation.everyIterations"] = max(usual // 6, 1)
        elif trial.iterations > usual:  # curves are flat by then
            settings["evaluation.everyIterations"] = max(usual // 2, 1)
        set_fields(spec, settings)
        text = json.dumps(with_fixed_defaults(spec))
        for name, value in {"$TASK": folder / self.task, "$SPLIT": trial.split, "$SEED": trial.seed}.items():
            text = text.replace(name, json.dumps(str(value))[1:-1])
        return {"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": self.name}, "spec": json.loads(text)}

    def products_of(self, design: str) -> Products:
        """See `products`."""
        return self.designs[design].products or self.products

    def fingerprint(self, design: str) -> str:
        """Identifies a design's settings, so that records of other settings are not taken for its own."""
        settings: list[object] = [self._spec(design), self.designs[design].ideas, self.task, self.sampler, self.final]
        settings += [self.budget] if self.budget else []
        settings += [self.products_of(design)] if self.products_of(design) != "float32" else []
        return hashlib.sha256(json.dumps(settings, sort_keys=True).encode()).hexdigest()[:8]

    def _spec(self, design: str) -> dict[str, Any]:
        spec: dict[str, Any] = {}
        for settings in (self.job, self.designs[design].settings):
            set_fields(spec, settings)
        return spec


def sampling(policy: str, per_prompt: float, num_samples: int = NUM_SAMPLES) -> Settings:
    """The fields with which a policy draws `num_samples` per iteration."""
    return {
        "allocation.policy": policy,
        "allocation.measureVariance": False,  # it decides nothing
        "allocation.samplesPerPrompt": per_prompt,
        "algorithm.promptsPerIteration": round(num_samples / per_prompt),
    }
