"""Decides whether a run has collapsed, which of its models are good, which is handed out, and which must be kept. Pure.

Held-out scores outrank the training reward, which also falls if the prompts get harder or the reward changes. Only
`learner.stopOnCollapse` lets a collapse end the run, or change which models are kept and handed out.
"""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import NamedTuple

from gvm_api.figures.best import best_of
from gvm_api.figures.evaluations import scores_of
from gvm_api.figures.health.relevant import relevant_records
from gvm_api.figures.health.reward_fall import TrainingCurve, training_curves
from gvm_api.figures.health.score_fall import ScoreTrend, first_set, is_stuck_below, score_trends
from gvm_api.iteration import EvaluationScore, IterationRecord
from gvm_api.spec import JobSpec


@dataclass(frozen=True, kw_only=True, slots=True)
class Collapse:
    """A fall that holds after the newest iteration."""

    last_good: int
    """The last iteration whose model is known to have been good. 0 is the model before the first iteration."""
    evidence: str


class Default(NamedTuple):
    """The model that is handed out unless another is asked for."""

    iteration: int
    role: str
    """best or latest; after a collapse, best good or last good."""
    score: EvaluationScore | None
    """On the first evaluation set."""


class GoodModels:
    """The verdict after the last of a run's records.

    Args:
        lines: all records, or at least the `relevant_records`.
        evaluations: the records with scores, if `lines` may lack some.
    """

    def __init__(
        self, spec: JobSpec, lines: Sequence[IterationRecord], evaluations: Sequence[IterationRecord] = ()
    ) -> None:
        self._spec, self._lines = spec, relevant_records(lines)
        evaluated = {line.iteration: line for line in (*evaluations, *lines) if line.scores}
        self._evaluated = [evaluated[iteration] for iteration in sorted(evaluated)]
        self._is_guarded = bool(spec.learner.stop_on_collapse)

    @cached_property
    def collapse(self) -> Collapse | None:
        """The collapse that holds. None if there was none, or if the model has recovered."""
        fallen = [trend for trend in self._trends if trend.has_fallen]
        by_scores = [trend.evidence for trend in fallen]
        if (curve := self.falling) is None:
            if not any(trend.has_collapsed for trend in fallen):
                return None
            return Collapse(last_good=self._weighed(fallen, 0), evidence=", and ".join(dict.fromkeys(by_scores)))
        by_training = min(each.last_good for each in self._curves if each.fall)
        if any(iteration > by_training for iteration in self._scores):
            is_confirmed = bool(fallen) or self._is_peak_lost
        else:
            is_confirmed = not self._spec.evaluation.datasets or any(trend.has_collapsed for trend in fallen)
        if not is_confirmed:
            return None
        evidence = ", and ".join(dict.fromkeys([curve.evidence, *by_scores]))
        return Collapse(last_good=self._weighed(fallen, by_training), evidence=evidence)

    @cached_property
    def falling(self) -> TrainingCurve | None:
        """The training curve that has fallen, whether or not that is a collapse."""
        return next((curve for curve in self._curves if curve.fall), None)

    @cached_property
    def awaits_evaluation(self) -> bool:
        """Whether a training curve has fallen, and no evaluation has yet shown if the model is the cause."""
        is_unexplained = any(curve.fall and not curve.is_fall_evaluated for curve in self._curves)
        return is_unexplained and bool(self._spec.evaluation.datasets) and self.collapse is None

    @property
    def ends_run(self) -> bool:
        """Whether `learner.stopOnCollapse` allows no further iteration."""
        return self._is_guarded and self.collapse is not None

    @property
    def excludes_later_models(self) -> bool:
        """Whether the models after `last_good` are only handed out by name."""
        return self.ends_run or (self._is_guarded and self.awaits_evaluation)

    @cached_property
    def last_good(self) -> int:
        """The models up to this iteration are good. Later ones have collapsed, or have yet to prove themselves."""
        if self.collapse is not None:
            return self.collapse.last_good
        by_training = min((curve.last_good for curve in self._curves), default=0)
        if fallen := [trend for trend in self._trends if trend.has_fallen]:
            return self._weighed(fallen, by_training)
        return by_training if self._is_peak_lost else max(by_training, self._evaluated_well)

    @property
    def recorded_checkpoints(self) -> set[int]:
        """The good checkpoints that exist after a collapse, according to the records alone."""
        last, storage = self._lines[-1], self._spec.storage
        newest = last.last_good_checkpoint
        if "last_good_checkpoint" not in last.model_fields_set:  # an earlier release did not record it
            newest = self.last_good - self.last_good % storage.checkpoint_every_iterations or None
        best = self.best(self._scores) if storage.keep_best else None
        if self._is_guarded:
            best = self._best_among(self._scores, until=self.last_good)
        return {iteration for iteration in (newest, best) if iteration is not None}

    def newest_good(self, checkpoints: Iterable[int]) -> int | None:
        """The checkpoint to go back to."""
        return max((checkpoint for checkpoint in checkpoints if checkpoint <= self.last_good), default=None)

    def default(self, checkpoints: Collection[int]) -> Default | None:
        """The best of the models that may be handed out, or without scores the newest. None if there is none."""
        if self.excludes_later_models:
            best, newest = self._best_among(checkpoints, until=self.last_good), self.newest_good(checkpoints)
            roles = ("best good", "last good")
        else:
            best, newest, roles = self.best(checkpoints), max(checkpoints, default=None), ("best", "latest")
        iteration = best or newest
        return None if iteration is None else Default(iteration, roles[best is None], self._scores.get(iteration))

    def best(self, checkpoints: Collection[int]) -> int | None:
        """The iteration with the highest score up to the newest checkpoint, if it was kept. It need not be good."""
        saved = [line for line in self._evaluated if line.iteration <= max(checkpoints, default=0)]
        best = best_of(saved, self._spec.evaluation)
        return None if best is None else best.latest_among(checkpoints)

    def to_keep(self, checkpoints: Collection[int], kept: Collection[int]) -> set[int]:
        """Which of these checkpoints a collapse may need, besides those that are `kept` for other reasons.

        The best good one always stays. The others must fit into `max_checkpoints`, for which volumes are sized: first
        the newest good one, and then those that may yet turn out to be good.
        """
        if not self._is_guarded:
            return set()
        # The next evaluation may show that the training reward was wrong about all models since the last one.
        bounds = (self.last_good, min(self.last_good, self._evaluated_well))
        best = {self._best_among(checkpoints, until=bound) for bound in bounds}
        needed = set(checkpoints) & {0, self.best(checkpoints), *best}
        newest = self.newest_good(checkpoints)
        if newest is not None and best == {None}:
            needed.add(newest)
        unproven = [] if self.collapse else sorted(at for at in checkpoints if at > self.last_good)
        wanted = [at for at in (newest, *unproven) if at is not None and at not in {*kept, *needed}]
        room = self._spec.max_checkpoints - 1 - len({*kept, *needed})
        return needed | set(wanted[: max(room, 0)])

    @cached_property
    def _curves(self) -> list[TrainingCurve]:
        return training_curves(self._spec, self._lines)

    @cached_property
    def _trends(self) -> list[ScoreTrend]:
        return score_trends(self._spec, self._lines)

    @cached_property
    def _scores(self) -> dict[int, EvaluationScore]:
        return scores_of(self._evaluated, first_set(self._evaluated))

    @property
    def _evaluated_well(self) -> int:
        return min((trend.last_good for trend in self._trends), default=0)

    @cached_property
    def _is_peak_lost(self) -> bool:
        """Whether the reward rose and fell between two evaluations, and the newest one agrees with its low end.

        The scores then show no fall, because none is from the peak. Ordered data could explain such a curve as well.
        """
        if not (self._curves and self._scores and self._spec.dataset.shuffle):
            return False
        curve, scores = self._curves[0], scores_of(self._lines, first_set(self._lines))
        if not scores or max(scores) <= curve.last_good:
            return False
        peak = range(curve.first_good, max(curve.first_good, curve.last_good) + 1)
        has_score_of_peak = any(iteration in peak for iteration in self._scores)
        return not has_score_of_peak and is_stuck_below(list(scores.values()), curve.middle)

    def _weighed(self, fallen: Sequence[ScoreTrend], by_training: int) -> int:
        """The last good iteration. The training curve only adds those between a good evaluation and the next."""
        if not fallen:
            return by_training
        by_scores = min(trend.last_good for trend in fallen)
        has_missed_fall = any(by_scores < iteration <= by_training for iteration in self._scores)
        return by_scores if has_missed_fall else max(by_scores, by_training)

    def _best_among(self, checkpoints: Collection[int], *, until: int) -> int | None:
        """As for checkpoints/best, the model before the first iteration does not count, and the latest wins a tie."""
        metric = self._spec.evaluation.metric
        values = [(score.value(metric), at) for at, score in self._scores.items() if 0 < at <= until]
        return max(((v, at) for v, at in values if v is not None and at in checkpoints), default=(0.0, None))[1]
