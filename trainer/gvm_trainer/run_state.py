"""Where a run stands between two iterations."""

import time
from collections.abc import Collection
from dataclasses import dataclass, field

from gvm_api.iteration import EvaluationScore, IterationRecord, SftRecord
from gvm_api.spec import EvaluationSpec
from gvm_runs.verdicts.best import best_of
from gvm_tasks.datatypes.samples import SampledBatch
from gvm_tasks.prompts.mixture import MixtureOrder
from gvm_tasks.prompts.order import PromptOrder
from gvm_trainer.open_iterations import OpenIterations


@dataclass(kw_only=True, slots=True)
class RunState:
    """What the loop carries from one iteration to the next, and from a checkpoint to a resumed run."""

    order: PromptOrder | MixtureOrder
    iteration: int = 0
    """Number of iterations that have been trained."""
    open: OpenIterations = field(default_factory=OpenIterations)
    earlier_tasks: dict[int, str | None] = field(default_factory=dict)
    """`IterationRecord.task` of the iterations that were sampled before the run resumed, perhaps with another limit."""
    sft: SftRecord | None = None
    """The supervised steps so far. Only known until the run resumes after an iteration."""
    samples_total: int = 0
    tokens_total: int = 0
    evaluations: list[IterationRecord] = field(default_factory=list)
    """The records that have scores."""
    best_iteration: int | None = None
    """The checkpoint to keep as the best."""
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

    def note_scores(self, scores: dict[str, EvaluationScore], evaluation: EvaluationSpec) -> None:
        """Remember this iteration's scores, and the iteration itself if it is the best so far."""
        self.evaluations.append(IterationRecord(iteration=self.iteration, eval=scores))
        self.choose_best([self.iteration], evaluation)

    def choose_best(self, iterations: Collection[int], evaluation: EvaluationSpec) -> None:
        """Let these iterations compete with the best one, which may only exist in the mirror."""
        if best := best_of(self.evaluations, evaluation, among={self.best_iteration, *iterations}):
            self.best_iteration = best.iteration
