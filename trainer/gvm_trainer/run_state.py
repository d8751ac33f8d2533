"""Where a run stands between two iterations."""

import time
from collections.abc import Mapping
from dataclasses import dataclass, field

from gvm_api.iteration import EvaluationScore
from gvm_trainer.prompts.mixture import MixtureOrder
from gvm_trainer.prompts.order import PromptOrder
from gvm_trainer.samples import SampledBatch


@dataclass(kw_only=True, slots=True)
class RunState:
    """What the loop carries from one iteration to the next, and from a checkpoint to a resumed run."""

    order: PromptOrder | MixtureOrder
    iteration: int = 0
    """Number of iterations that have been trained."""
    served_version: int = 0
    """The iteration whose weights the servers have. At a checkpoint it is the current one."""
    ahead: SampledBatch | None = None
    """The next iteration's rollouts, if they were drawn while the learner trained."""
    first_score: EvaluationScore | None = None
    """Of the initial policy on the first held-out set. It is not in checkpoints, because later results replace it."""
    samples_total: int = 0
    tokens_total: int = 0
    best_accuracy: float | None = None
    best_iteration: int | None = None
    started: float = field(default_factory=time.monotonic)
    """When the run would have started on the monotonic clock, had it never been interrupted."""

    @property
    def elapsed_seconds(self) -> float:
        """Duration of the run so far."""
        return time.monotonic() - self.started

    def count(self, batch: SampledBatch) -> None:
        """Count an iteration that has trained on `batch`."""
        self.iteration += 1
        self.samples_total += len(batch.rollouts)
        self.tokens_total += sum(rollout.num_generated for rollout in batch.rollouts)

    def note_scores(self, scores: Mapping[str, EvaluationScore] | None) -> None:
        """Remember this iteration if its accuracy on the first held-out set is the best so far."""
        accuracy = next(iter(scores.values())).accuracy if scores else None
        if accuracy is not None and (self.best_accuracy is None or accuracy > self.best_accuracy):
            self.best_accuracy, self.best_iteration = accuracy, self.iteration
