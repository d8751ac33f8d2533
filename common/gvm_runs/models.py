"""Which of a run's models is meant by best, final or an iteration, for every command and the client."""

import json
import re
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import cached_property, partial
from pathlib import Path, PurePosixPath
from typing import Self

from gvm_api.finite_json import read_object
from gvm_api.iteration import IterationRecord, read_record
from gvm_api.load import load_job
from gvm_api.spec import JobSpec
from gvm_api.status import COLLAPSED, NO_GOOD_MODEL, Condition, JobStatus
from gvm_runs.directory import RunDirectory
from gvm_runs.inputs import ModelOrigin
from gvm_runs.verdicts.best import best_of
from gvm_runs.verdicts.early_stop import default_model, has_ended
from gvm_runs.verdicts.good_models import GoodModels

_MODEL_PATH = re.compile(r"checkpoints/(?:(best|final)|iteration-([0-9]{6})(?:/model)?)")


class NoSuchModelError(ValueError):
    """A run does not have the model that was asked for. The message says why, and which ones it has."""


@dataclass(frozen=True, kw_only=True, slots=True)
class ChosenModel:
    """A model in a run directory."""

    iteration: int
    role: str
    """A `Default.role`, final, or empty if it was chosen by its number. Only an unfinished run has a latest one."""
    model: Path
    checkpoint: Path | None
    """The checkpoint that contains the model. None if only checkpoints/final is left."""


@dataclass(frozen=True)
class RunModels:
    """The models that a run has at this moment."""

    run: RunDirectory
    spec: JobSpec

    @classmethod
    def read(cls, run: RunDirectory) -> Self | None:
        """The models of a run, according to the job that it recorded. None if it has no job file."""
        return cls(run, load_job(run.job, is_recorded=True, skips_unknown=True).spec) if run.job.is_file() else None

    def choose(self, asked: str | None = None) -> ChosenModel:
        """The model for best, final, latest or an iteration. Without any, `GoodModels.default`.

        Raises:
            NoSuchModelError: it was not kept, or the run has been trained beyond its final model. Or none is named,
                and the records cannot tell which is the best.
        """
        if not self.iterations:
            raise NoSuchModelError("the run has no checkpoint yet")
        if asked is None:
            if (default := self.good.default(self.iterations)) is None:
                raise NoSuchModelError(self.lack_of_good_model)
            if self.doubt:
                raise NoSuchModelError(self.doubt)
            return (
                self.choose("latest") if default.role == "latest" else self._model_at(default.iteration, default.role)
            )
        latest = self.iterations[-1]
        if asked == "best" and self.best is not None:
            return self.best
        if asked in ("latest", "final") and self._is_final_current:
            return self._model_at(latest, "final")
        if asked == "latest":
            return self._model_at(latest, "latest")
        if asked.isdecimal() and int(asked) in self.iterations:
            return self._model_at(int(asked), "")
        kept = ", ".join(map(str, self.iterations))
        raise NoSuchModelError(f"{self._why_missing(asked)}; the run has the models of these iterations: {kept}")

    @property
    def lack_of_good_model(self) -> str:
        """A message that none of the models is good, with the cause and the ways on. Empty if one is."""
        if not (why := self.good.why_none_is_good(self.iterations)):
            return ""
        fix = "train again with gvm resume --iteration 0 and a lower learner.learningRate"
        if not self.spec.algorithm.max_iterations:
            fix = "start a new run with a lower sft.learningRate or other examples"
        elif self.good.lack_of_update:
            fix = "correct that and train again"
        return f"the run has no good model, because {why}; {fix}, or ask for the final model by name"

    @property
    def doubt(self) -> str:
        """A message that an earlier model may be far better than the default, with the ways on. Empty if none may."""
        earlier, default = self.good.stronger_unbeaten(self.iterations), self.good.default(self.iterations)
        if earlier is None or default is None or default.score is None:
            return ""
        metric = self.spec.evaluation.metric
        before, now = self.good.unbeaten[earlier].value(metric), default.score.value(metric)
        return (
            f"the best model is not known, because iteration {earlier} scored {before:.3f} under earlier settings, "
            f"iteration {default.iteration} scores {now:.3f} under the current ones, and they were never compared; "
            f"name one, as in gvm export --checkpoint {earlier}, or compare them with gvm eval --model"
        )

    def described_in(self, status: JobStatus) -> JobStatus:
        """The status of the finished run, with its default model. Without one, it has failed, and says why."""
        lack, model = self.lack_of_good_model, default_model(self.good, self.iterations)
        progress = status.progress.updated(model=model, has_no_good_model=bool(lack) or None)
        when = status.completion_time or f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%SZ}"
        condition = partial(Condition, last_transition_time=when)
        status = status.model_copy(update={"progress": progress})
        if lack:
            failed = condition(type="Failed", status="True", reason=NO_GOOD_MODEL, message=lack)
            return status.model_copy(update={"phase": "Failed", "conditions": (failed,), "message": lack})
        if collapse := self.good.collapse:
            collapsed = condition(type="Learning", status="False", reason=COLLAPSED, message=collapse.evidence)
            return status.model_copy(update={"conditions": (collapsed,)})
        return status.model_copy(update={"message": self.doubt}) if self.doubt else status

    @cached_property
    def iterations(self) -> list[int]:
        """The iterations that have a model, ascending."""
        return sorted({*self._checkpoints, *([] if self._final is None else [self._final])})

    @cached_property
    def best(self) -> ChosenModel | None:
        """The best good model, if it was kept. The records decide, because a mirror or a copy may lack the link."""
        iteration = self.good.best(self.iterations)
        return None if iteration is None else self._model_at(iteration, "best")

    @cached_property
    def good(self) -> GoodModels:
        """The verdict on the models after the newest record."""
        return GoodModels(self.spec, [*self.saved_lines, *self._lines])

    @cached_property
    def saved_lines(self) -> list[IterationRecord]:
        """The records up to the newest model. Later ones may still be undone."""
        lines = {line.iteration: line for line in self._lines if line.iteration <= max(self.iterations, default=0)}
        for iteration in self._checkpoints.keys() - lines.keys():  # e.g. after a crash between checkpoint and record
            with suppress(FileNotFoundError):
                state = read_object((self._checkpoints[iteration] / "loop.json").read_text(errors="replace")) or {}
                if line := read_record(json.dumps(state.get("metricsLine"))):
                    lines[iteration] = line
        return [lines[iteration] for iteration in sorted(lines)]

    @property
    def has_finished(self) -> bool:
        """Whether the run has reached its end and written that model. For runs that have no status."""
        # A stored run may have ended on a collapse that no evaluation confirmed.
        return self._is_final_current and (has_ended(self.spec, self._lines) or self.good.excludes_later_models)

    @cached_property
    def _lines(self) -> list[IterationRecord]:
        return self.run.read_metrics().records

    @cached_property
    def _checkpoints(self) -> dict[int, Path]:
        return self.run.find_checkpoints()

    @cached_property
    def _last_trained(self) -> int:
        return max([*self._checkpoints, *(line.iteration for line in self._lines)], default=0)

    @cached_property
    def _final(self) -> int | None:
        """The iteration of checkpoints/final. Without its `ModelOrigin`, that is only known if the run has ended."""
        if not self.run.final_model.is_dir():
            return None
        if (origin := ModelOrigin.read(self.run.final_model)) is not None:
            return origin.iteration
        status = read_object(self.run.status.read_text(errors="replace")) if self.run.status.exists() else None
        is_last = status.get("phase") == "Succeeded" if status else has_ended(self.spec, self._lines)
        return self._last_trained if is_last else None

    @property
    def _is_final_current(self) -> bool:
        return self._final is not None and self._final >= self._last_trained

    def _model_at(self, iteration: int, role: str) -> ChosenModel:
        checkpoint = self._checkpoints.get(iteration)
        model = self.run.final_model if checkpoint is None else checkpoint / "model"
        return ChosenModel(iteration=iteration, role=role, model=model, checkpoint=checkpoint)

    def _why_missing(self, asked: str) -> str:
        if asked == "best":
            if why := self.good.why_none_is_good(self.iterations):
                return f"the run has no good model, because {why}"
            if (best := best_of(self.saved_lines, self.spec.evaluation)) is None:
                return "the run has no evaluation after training, or too few of its responses were judged"
            return f"iteration {best.iteration} {'is not good' if self.good.excludes_later_models else 'was not kept'}"
        if asked != "final":
            return "the run has no such checkpoint"
        if not self.run.final_model.is_dir():
            return "the run has not finished"
        origin = "may be from an earlier iteration" if self._final is None else f"is from iteration {self._final}"
        return f"{origin}, while the run has reached iteration {self._last_trained} and has not finished"


def model_named_by(path: str) -> str | None:
    """What a path in a run directory asks `RunModels.choose` for, e.g. best for checkpoints/best. None for others."""
    match = _MODEL_PATH.fullmatch(str(PurePosixPath(path)))
    return None if match is None else match[1] or match[2]


def run_of_model(path: Path) -> tuple[RunDirectory, str] | None:
    """The run that contains a model, and the model's `model_named_by`. None if it is in no run."""
    for folder in path.parents[1:3]:
        if (asked := model_named_by(path.relative_to(folder).as_posix())) and RunDirectory(folder).job.is_file():
            return RunDirectory(folder), asked
    return None
