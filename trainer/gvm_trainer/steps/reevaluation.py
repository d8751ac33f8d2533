"""Evaluates a resumed run's models again if the limit of tokens, the reward or the evaluation set has changed.

Scores under other settings cannot be compared. Without new ones for the earlier models, the first model after a change
would be the best by default, however bad it is. So before any update, the learner goes through these models:

    the start        nothing that is clearly worse is handed out
    the best         it is only deleted for one that beats it
    the last good    the one to go back to after a collapse
    the current      the one that training continues from

It loads each into the engine, sends it to the servers, and evaluates it. That happens before the run is restored, since
the engine only has the initial weights until then, and since restoring undoes all this loading.

The records alone say what is due, and nothing is written until all scores are there. A learner that is killed meanwhile
leaves the earlier verdict as it was, and the next one begins again.
"""

import asyncio
import logging
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial

from gvm_api.iteration import IterationRecord
from gvm_api.job_file.changes import differences
from gvm_api.spec.affects import Affects
from gvm_runs.adjustments import changes_scores
from gvm_runs.continuation import history_to_resume
from gvm_runs.directory import RunDirectory
from gvm_runs.figures.evaluations import is_inconclusive, scores_of, without_inconclusive
from gvm_runs.figures.stages import REEVALUATION
from gvm_runs.inputs import RunInputs
from gvm_runs.models import RunModels
from gvm_runs.verdicts.good_models import GoodModels
from gvm_runs.verdicts.score_fall import first_set
from gvm_trainer.checkpoints.migrations.checksums import damage
from gvm_trainer.records.run_writer import Evaluation, job_to_run
from gvm_trainer.steps.checkpointing import Checkpointer
from gvm_trainer.steps.evaluation import Evaluator
from gvm_trainer.weight_sync.policy_sync import PolicySync

logger = logging.getLogger(__name__)


@dataclass(frozen=True, kw_only=True, slots=True)
class Reevaluation:
    """Brings the scores of a run's models up to date with its settings."""

    evaluator: Evaluator
    checkpointer: Checkpointer
    policy_sync: PolicySync

    async def run(self) -> dict[int, Evaluation]:
        """The new evaluations by iteration, for `Checkpointer.restore`. Empty if all scores that matter still count."""
        spec = self.evaluator.spec
        current = max(self.checkpointer.checkpoints.iterations(), default=0)
        if not (current and spec.evaluation.datasets):
            return {}
        lines = [line for line in RunModels(self._run, spec).saved_lines if line.iteration <= current]
        has_changed = self._has_changed(lines, current)
        due = await self._due(lines, current, has_changed=has_changed)
        if not due:
            return {}
        await self.checkpointer.check_prompts(self._run.checkpoint(current))
        self.evaluator.correctness.recall(lines)
        evaluations = {}
        for iteration in due:
            evaluation = await self._evaluate(iteration)
            if is_inconclusive(IterationRecord(iteration=iteration, eval=dict(evaluation.scores))):
                self._warn(iteration, "too many of its responses were not judged")
            else:
                evaluations[iteration] = evaluation
        self.policy_sync.forget_served()
        # The newest score says which others count, so the best one must not get new settings without it.
        return {} if has_changed and current not in evaluations else evaluations

    @property
    def _run(self) -> RunDirectory:
        return RunDirectory(self.checkpointer.run_dir)

    def _has_changed(self, lines: Sequence[IterationRecord], current: int) -> bool:
        """Whether the newest score that counts was made under other settings, or the run has got its first set."""
        inputs = self.checkpointer.inputs
        before = RunInputs.read(self._run.checkpoint(current)) or inputs
        newest = next((line for line in reversed(without_inconclusive(lines)) if line.scores), None)
        if newest is None:
            return not before.evaluation
        name, score = next(iter(newest.scores.items()))
        if name != self.evaluator.spec.evaluation.datasets[0].name:
            return True
        code = score.code or before.code_fingerprint
        if code not in (None, inputs.code_fingerprint):
            return True
        if score.fingerprint is None:
            return self._has_other_scoring_fields()
        return score.fingerprint != inputs.evaluation[name].fingerprint

    def _has_other_scoring_fields(self) -> bool:
        """For scores without a fingerprint, only the job that made them can tell."""
        job = job_to_run(self.checkpointer.job_file, self._run.path)
        before = history_to_resume(job, self._run).job.spec
        has_other_sets = any(change.affects is Affects.SCORING for change in differences(before, job.spec))
        return has_other_sets or changes_scores(job.spec, before)

    async def _due(self, lines: Sequence[IterationRecord], current: int, *, has_changed: bool) -> list[int]:
        """The iterations whose models lack a score that counts, and can be loaded. Ascending, so the start is first."""
        spec, mirror = self.evaluator.spec, self.checkpointer.mirror
        conclusive = without_inconclusive(lines)
        scored = {line.iteration for line in conclusive if line.scores}
        counting = set() if has_changed else set(scores_of(conclusive, first_set(conclusive)))
        if not (has_changed or scored - counting):
            return []
        checkpoints = set(self.checkpointer.checkpoints.iterations())
        if mirror is not None:
            checkpoints |= {iteration for iteration in await mirror.mirrored() if iteration < current}
        models = GoodModels(spec, lines)
        wanted = models.unbeaten.keys() & checkpoints
        if has_changed:
            wanted |= {current, *models.contenders(checkpoints)}
        if 0 in scored or (has_changed and spec.evaluation.before_training):
            wanted.add(0)
        lacking = (wanted - counting) & {line.iteration for line in lines}
        due = []
        for iteration in sorted(lacking):
            if fault := await self._why_not_loadable(iteration, current):
                self._warn(iteration, fault)
            else:
                due.append(iteration)
        return due

    async def _why_not_loadable(self, iteration: int, current: int) -> str:
        """Empty if the model can be evaluated. A checkpoint that only the mirror has is fetched."""
        if iteration == current:  # it has been verified
            return ""
        if self._is_initial(iteration):
            is_replaced = self.checkpointer.inputs.replaced_model is not None
            return "model.path has other weights now" if is_replaced else ""
        checkpoint, mirror = self._run.checkpoint(iteration), self.checkpointer.mirror
        if not checkpoint.exists():
            return "its checkpoint is gone" if mirror is None else await mirror.fetch(iteration, self._report)
        fault = await asyncio.to_thread(damage, checkpoint, partial(self._report, "verifying"))
        return f"its checkpoint is damaged ({fault})" if fault else ""

    def _is_initial(self, iteration: int) -> bool:
        """Whether the model is the one with which the engine starts. After `sft`, iteration 0 has a checkpoint."""
        return iteration == 0 and self.evaluator.spec.sft is None

    async def _evaluate(self, iteration: int) -> Evaluation:
        collective, reporter = self.checkpointer.collective, self.evaluator.reporter
        logger.info("evaluating the model of iteration %d under the current settings", iteration)
        reporter.stage(REEVALUATION)
        if not self._is_initial(iteration):
            await collective.call(collective.engine.load_state, str(self._run.checkpoint(iteration)))
        self.policy_sync.forget_served()
        await self.policy_sync.push(version=iteration)
        return await self.evaluator.measure(REEVALUATION)

    def _report(self, stage: str, fraction: float) -> None:
        """Progress renews the deadline for a learner's start."""
        self.evaluator.reporter.stage(stage)
        self.evaluator.reporter.fraction(stage, fraction)

    def _warn(self, iteration: int, cause: str) -> None:
        self.evaluator.reporter.warn(
            f"the model of iteration {iteration} has no score under the current settings, because {cause}"
        )
