"""Decides whether a run has collapsed, which of its models are good, which is handed out, and which must be kept. Pure.

The training reward also falls if the prompts get harder or the reward changes, so a held-out score that shows the model
to be fine overrules it. One that shows nothing, because its set is small or hard, does not. A score with many unjudged
responses counts as no score. `learner.stopOnCollapse` only decides whether a collapse ends the run.

For example, with the accuracies 0.60 at the start, 0.88 after iteration 5, 0.84 after 10 and 0.05 after 15, the run has
collapsed. The model of iteration 5 is handed out, that of 10 is the one to go back to, and both are kept.
"""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import NamedTuple

from gvm_api.iteration import EvaluationScore, IterationRecord
from gvm_api.spec import JobSpec
from gvm_runs.figures.cadence import USUAL_INTERVAL
from gvm_runs.figures.evaluations import scores_of, since_code_change, values_of, without_inconclusive
from gvm_runs.figures.sft import score_before_sft
from gvm_runs.migrations import last_good_checkpoint
from gvm_runs.verdicts import score_fall
from gvm_runs.verdicts.no_update import has_had_its_time, has_solved_everything, why_not_updated
from gvm_runs.verdicts.relevant import relevant_records
from gvm_runs.verdicts.reward_fall import TrainingCurve, training_curves
from gvm_runs.verdicts.unbeaten import unbeaten_models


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
    """best or latest; best kept if the best is gone; after a collapse, best good or last good."""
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
        self._spec, self._lines = spec, without_inconclusive(relevant_records(lines))
        evaluated = {line.iteration: line for line in without_inconclusive([*evaluations, *lines]) if line.scores}
        self._evaluated = [evaluated[iteration] for iteration in sorted(evaluated)]

    @cached_property
    def unbeaten(self) -> dict[int, EvaluationScore]:
        """See `unbeaten_models`."""
        return unbeaten_models(self._evaluated, self._spec.evaluation.metric)

    @cached_property
    def collapse(self) -> Collapse | None:
        """The collapse that holds. None if there was none, or if the model has recovered.

        A collapse stops runs and withholds models, so a fall in training waits for a held-out score. If the
        training reward drops from 0.8 to 0.1 after iteration 10, the run has

        - collapsed, if the held-out accuracy falls from 0.80 at iteration 10 to 0.15 at 15;
        - not collapsed, if that accuracy stays at 0.80, because only the training prompts have become harder;
        - collapsed, if it stays at 0.10 on ten prompts, as that of a ruined model could;
        - not collapsed yet, before iteration 15 is evaluated (see `awaits_evaluation`);
        - collapsed, if the job has no held-out set, because no better evidence will come.
        """
        fallen = [trend for trend in self._trends if trend.has_fallen]
        has_collapsed, by_training = any(trend.has_collapsed for trend in fallen), 0
        evidence = [trend.evidence for trend in fallen]
        if (curve := self.falling) is not None:  # otherwise the scores are the only evidence, and a small fall is none
            by_training = min(each.last_good for each in self._curves if each.fall)
            evidence.insert(0, curve.evidence)
            if any(iteration > by_training for iteration in self._scores):
                has_collapsed = bool(fallen) or self._is_peak_lost or self._is_fall_unrefuted
            else:  # no score is newer than the fall
                has_collapsed |= not self._spec.evaluation.datasets
        if not has_collapsed:
            return None
        last_good = self._last_good_by_both(fallen, by_training)
        return Collapse(last_good=last_good, evidence=", and ".join(dict.fromkeys(evidence)))

    @cached_property
    def falling(self) -> TrainingCurve | None:
        """The training curve that has fallen, whether or not that is a collapse."""
        return next((curve for curve in self._curves if curve.fall), None)

    @cached_property
    def awaits_evaluation(self) -> bool:
        """Whether a training curve has fallen, and no evaluation has yet shown if the model is the cause."""
        is_unexplained = any(curve.fall and not curve.evaluated_in_fall for curve in self._curves)
        return is_unexplained and bool(self._spec.evaluation.datasets) and self.collapse is None

    @property
    def ends_run(self) -> bool:
        """Whether `learner.stopOnCollapse` allows no further iteration."""
        return self._spec.learner.stop_on_collapse and self.collapse is not None

    @property
    def excludes_later_models(self) -> bool:
        """Whether the models after `last_good` are only handed out by name."""
        return self.collapse is not None or self.awaits_evaluation

    @cached_property
    def cannot_learn(self) -> str:
        """`lack_of_update`, once the run has had its time. Such a run fails at once."""
        return self.lack_of_update if self.lack_of_update and has_had_its_time(self._lines) else ""

    @cached_property
    def lack_of_update(self) -> str:
        """Why no iteration has taught the model anything. Empty if one has, or if there was nothing left to learn."""
        return "" if has_solved_everything(self._lines) else self._why_not_updated

    @cached_property
    def last_good(self) -> int:
        """The models up to this iteration are good. Later ones have collapsed, or have yet to prove themselves.

        If the training reward vouches for iteration 7 and the evaluation after 10 is as good as any, this is 10.
        """
        if self.collapse is not None:
            return self.collapse.last_good
        by_training = min((curve.last_good for curve in self._curves), default=0)
        if fallen := [trend for trend in self._trends if trend.has_fallen]:
            return self._last_good_by_both(fallen, by_training)
        do_scores_vouch = all(trend.is_certain for trend in self._trends) and not self._is_peak_lost
        return max(by_training, self._last_good_by_scores) if do_scores_vouch else by_training

    @property
    def recorded_checkpoints(self) -> set[int]:
        """The good checkpoints that exist after a collapse, according to the records alone."""
        every = self._spec.storage.checkpoint_every_iterations or USUAL_INTERVAL
        newest = last_good_checkpoint(self._lines[-1], last_good=self.last_good, every=every)
        best = self._best_among(self._scores, until=self.last_good)
        return {iteration for iteration in (newest, best) if iteration is not None}

    def newest_good(self, checkpoints: Iterable[int]) -> int | None:
        """The checkpoint to go back to."""
        return max((checkpoint for checkpoint in checkpoints if checkpoint <= self.last_good), default=None)

    def default(self, checkpoints: Collection[int]) -> Default | None:
        """The best good model, or without scores the newest. None if no model is good.

        The result of sft, which is iteration 0, takes the place of a model that is clearly worse.
        """
        if (candidate := self._candidate(checkpoints)) and not self._is_unusable(candidate.iteration):
            return candidate
        if 0 in checkpoints and not self._is_unusable(0):
            return Default(0, "best" if 0 in self._scores else "last good", self._scores.get(0))
        return None

    def why_none_is_good(self, checkpoints: Collection[int]) -> str:
        """Why there is no `default`, as a clause. Empty if there is one, or before the first checkpoint."""
        if self.default(checkpoints) is not None or not (checkpoints or self.collapse):
            return ""
        if (candidate := self._candidate(checkpoints)) is not None:
            return self.lack_of_update or self.shortfall(candidate.iteration)
        return f"no checkpoint is from before the {'collapse' if self.collapse else 'fall of its training reward'}"

    def best(self, checkpoints: Collection[int]) -> int | None:
        """The iteration of the `default`, if it was chosen by its score."""
        default = self.default(checkpoints)
        return default.iteration if default and default.role in ("best", "best good") else None

    def shortfall(self, iteration: int) -> str:
        """The evidence that a model is clearly worse than the start, by its newest score. Empty if it is not."""
        metric, name = self._spec.evaluation.metric, score_fall.first_set(self._evaluated)
        if 0 not in self._scores:
            return ""
        at = max(at for at in self._scores if at <= iteration)
        score = self._scores[at]
        for start in filter(None, (self._scores[0], score_before_sft(self._evaluated, name))):
            # A few prompts cannot show that alone, but they can together with the training samples.
            has_lost_all = at > 0 and score.accuracy == 0 < (start.accuracy or 0) and self._solves_nothing(at)
            if has_lost_all or score_fall.is_clearly_worse(score, start, metric):
                when = f"iteration {at:,}" if at else "SFT"
                return (
                    f"training has made the model worse: its {score.label(metric)} on {name} fell from "
                    f"{start.value(metric):.3g} to {score.value(metric):.3g} after {when}"
                )
        return ""

    def to_keep(self, checkpoints: Collection[int], kept: Collection[int]) -> set[int]:
        """Which of these checkpoints the run needs for their models, besides those that are `kept` for other reasons.

        All must fit into `max_checkpoints`, for which volumes are sized, so the most important go first. The last are
        those that may yet turn out to be good. Only an `unbeaten` model stays even if there is no room.

        For example, take the checkpoints 5, 10, 15 and 20, with the best score at 5 and a collapse after 10. If 20 is
        kept as the newest, this returns 5 to hand out and 10 to go back to. With room for only one, it returns 5.
        """
        unbeaten = sorted(self.unbeaten.keys() & checkpoints) if self._spec.storage.keep_best else []
        unproven = [] if self.collapse else sorted(at for at in checkpoints if at > self.last_good)
        ranked = dict.fromkeys([0, *self._best_ones(checkpoints), *unbeaten, self.newest_good(checkpoints), *unproven])
        wanted = [at for at in ranked if at is not None and at in checkpoints and at not in kept]
        # One place stays free for the checkpoint that is being written.
        room = max(self._spec.max_checkpoints - 1 - len(kept), 0)
        return {*wanted[:room], *(at for at in unbeaten if at not in kept)}

    def contenders(self, checkpoints: Collection[int]) -> set[int]:
        """The checkpoints that may be handed out or gone back to, and so need a score if the settings change."""
        best = self._best_among(checkpoints, until=max(checkpoints))
        return {at for at in (best, *self._best_ones(checkpoints), self.newest_good(checkpoints)) if at is not None}

    def stronger_unbeaten(self, checkpoints: Collection[int]) -> int | None:
        """A checkpoint that scored clearly higher under earlier settings than the `default` does under the current."""
        default, metric = self.default(checkpoints), self._spec.evaluation.metric
        if default is None or default.score is None:
            return None
        stronger = [
            (score.value(metric), at)
            for at, score in self.unbeaten.items()
            if at in checkpoints and score_fall.is_clearly_worse(default.score, score, metric)
        ]
        return max(stronger)[1] if stronger else None

    def _best_ones(self, checkpoints: Collection[int]) -> list[int | None]:
        """The model to hand out, and those that may take its place. Without scores, that is the newest good one."""
        candidate = self._candidate(checkpoints)
        first = None if candidate is None or candidate.role == "latest" else candidate.iteration
        # The next evaluation may show that the training reward was wrong about all models since the last one.
        bounds = (min(self.last_good, self._last_good_by_scores), self.last_good)
        best = [self._best_among(checkpoints, until=bound) for bound in bounds]
        return [first, *(best if any(best) else [self.newest_good(checkpoints)])]

    def _candidate(self, checkpoints: Collection[int]) -> Default | None:
        """The best or the newest model from before any collapse, whatever the start was like."""
        if self.excludes_later_models:
            best, newest = self._best_among(checkpoints, until=self.last_good), self.newest_good(checkpoints)
            roles = ("best good", "last good")
        else:
            best, newest, roles = self._highest(checkpoints), max(checkpoints, default=None), ("best", "latest")
            if best is not None and not self._is_highest_of_all(best, until=max(checkpoints)):
                best, roles = None if best == newest else best, ("best kept", "latest")
        if self._why_not_updated:  # its scores differ only by chance
            best = None
        iteration = best or newest
        return None if iteration is None else Default(iteration, roles[best is None], self._scores.get(iteration))

    def _highest(self, checkpoints: Collection[int]) -> int | None:
        """The checkpoint with the highest score. Scores after the newest checkpoint may still be undone."""
        if not self._spec.evaluation.datasets:
            return None
        values = self._values_until(max(checkpoints, default=0))
        return max(((value, at) for at, value in values.items() if at in checkpoints), default=(0.0, None))[1]

    def _is_highest_of_all(self, iteration: int, *, until: int) -> bool:
        """False if a better model has no checkpoint, as after going back."""
        values = self._values_until(until)
        return values[iteration] == max(values.values())

    def _values_until(self, iteration: int) -> dict[int, float]:
        saved = [line for line in self._evaluated if line.iteration <= iteration]
        values = values_of(saved, score_fall.first_set(saved), self._spec.evaluation.metric)
        return {at: value for at, value in values.items() if at}

    def _solves_nothing(self, iteration: int) -> bool:
        ends = (curve.end_of_successes(is_repeated=False) for curve in self._curves)
        return any(end.best[-1].iteration <= iteration for end in ends if end)

    def _is_unusable(self, iteration: int) -> bool:
        return bool((iteration and self.lack_of_update) or self.shortfall(iteration))

    @cached_property
    def _why_not_updated(self) -> str:
        return why_not_updated(self._spec, since_code_change(self._lines))

    @cached_property
    def _curves(self) -> list[TrainingCurve]:
        return training_curves(self._spec, self._lines)

    @cached_property
    def _trends(self) -> list[score_fall.ScoreTrend]:
        return score_fall.score_trends(self._spec, self._lines)

    @cached_property
    def _scores(self) -> dict[int, EvaluationScore]:
        return scores_of(self._evaluated, score_fall.first_set(self._evaluated))

    @property
    def _last_good_by_scores(self) -> int:
        return min((trend.last_good for trend in self._trends), default=0)

    @property
    def _is_fall_unrefuted(self) -> bool:
        """Whether a fall in training has been evaluated, and no score shows the model to be fine."""
        return any(
            not any(score_fall.shows_model_fine(curve, self._lines, trend.metric) for trend in self._trends)
            for curve in self._curves
            if curve.evaluated_in_fall
        )

    @cached_property
    def _is_peak_lost(self) -> bool:
        """Whether the reward rose and fell between two evaluations, and the newest one agrees with its low end.

        The scores then show no fall, because none is from the peak. Ordered data could explain such a curve as well.
        For example, the reward climbs from 0.1 to 0.9 and drops back, and the evaluations around it both say 0.1.
        """
        if not (self._curves and self._scores and self._spec.dataset.shuffle):
            return False
        curve, scores = self._curves[0], scores_of(self._lines, score_fall.first_set(self._lines))
        if not scores or max(scores) <= curve.last_good:
            return False
        peak = range(curve.first_good, max(curve.first_good, curve.last_good) + 1)
        has_score_of_peak = any(iteration in peak for iteration in self._scores)
        return not has_score_of_peak and score_fall.is_stuck_below(list(scores.values()), curve.middle)

    def _last_good_by_both(self, fallen: Sequence[score_fall.ScoreTrend], by_training: int) -> int:
        """The last good iteration. The training curve only adds those between a good evaluation and the next.

        With a good score at iteration 10 and a bad one at 15, a training reward that held until 13 makes it 13. One
        that held until 16 has missed the fall, so it is not trusted, and the answer is 10.
        """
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
