"""Which rows `gvm eval` measures: with holdOut, those that the run held out, whatever the data set contains now."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

import numpy as np

from gvm_api.spec import EvaluationDataset, JobSpec
from gvm_api.wording import counted
from gvm_runs.directory import RunDirectory
from gvm_runs.inputs import EvaluationInput, RunInputs
from gvm_tasks.prompts.loading import evaluation_set
from gvm_tasks.prompts.problems import Problems
from gvm_tasks.prompts.prompt_set import PromptSet, by_source
from gvm_trainer.checkpoints.migrations.unrecorded import unchecked_overlap
from gvm_trainer.records.inputs import training_fingerprints


@dataclass(frozen=True, kw_only=True, slots=True)
class EvalRows:
    """Chooses the rows, and collects what the user should know about them."""

    spec: JobSpec
    training: PromptSet
    """The training prompts, from the data set as it is now."""
    run: RunDirectory | None
    """The run whose held-out rows are meant."""
    trained_by: RunDirectory | None
    """The run that contains the model."""
    limit: int | None
    remarks: list[str] = field(default_factory=list)

    def choose(self, sets: Mapping[str, PromptSet]) -> dict[str, PromptSet]:
        """The sets to evaluate on, in place of those that the job would give a new run.

        Raises:
            ValueError: the rows that the run held out cannot be found.
        """
        inputs = RunInputs.read(self.run.path) if self.run else None
        recorded, training = inputs.evaluation if inputs else {}, self._training_of(self.trained_by or self.run)
        chosen = {}
        for data in self.spec.evaluation.datasets:
            (prompts,) = by_source(sets[data.name])
            problems, before = prompts.problems, recorded.get(data.name)
            if data.hold_out is not None:
                problems = replace(problems, chosen=self._held_out_rows(data, problems, before)[: self.limit])
            chosen[data.name] = evaluation_set(self.spec, data, problems, prompts.renderer, training)
            now = chosen[data.name].record
            if before and now and self.limit is None and (changed := now.changes_from(before)):
                self.remarks.append(f"{data.name} has other {changed} than in the run, whose scores are not comparable")
        return chosen

    def _held_out_rows(self, data: EvaluationDataset, problems: Problems, before: EvaluationInput | None) -> list[int]:
        if before is not None and (numbers := list(problems.find(before.held_out))):
            if len(numbers) < len(before.held_out):
                self.remarks.append(
                    f"{data.path} has only {len(numbers)} of the {len(before.held_out)} rows that the run held out for "
                    f"{data.name}"
                )
            elif len(numbers) < len(problems.chosen or ()):
                self.remarks.append(f"the run held out only {counted(len(numbers), 'row')} for {data.name}")
            return numbers[: data.hold_out]
        candidates = list(problems)
        if self.run is None or (trained := training_fingerprints(self.run)) is None:
            return [problem.number for problem in candidates]
        is_trained = np.isin([problem.fingerprint for problem in candidates], trained)
        fault = f"{problems.field_name}.holdOut: {data.path} has no row that the run held out for {data.name}"
        if is_trained.any():
            raise ValueError(
                f"{fault}, and {is_trained.sum()} of those that would be chosen now were in its training set; restore "
                "the data and the set's name, or give other data with --dataset"
            )
        self.remarks.append(f"{fault}, so rows are chosen anew")
        return [problem.number for problem in candidates]

    def _training_of(self, run: RunDirectory | None) -> PromptSet:
        """The prompts with which the evaluation sets should have nothing in common."""
        if run is None:
            return self.training
        if (fingerprints := training_fingerprints(run)) is not None:
            return replace(self.training, fingerprints=fingerprints.tolist())
        has_model = self.trained_by is not None
        self.remarks.append(unchecked_overlap(run, self.spec, self.training.continues, has_model=has_model))
        return self.training
