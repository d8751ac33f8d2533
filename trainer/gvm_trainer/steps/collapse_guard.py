"""Gives the verdict on a run's models to the loop, to its checkpoints and to its records."""

import hashlib
import json
from dataclasses import dataclass

from gvm_api.errors import InvalidInputError
from gvm_api.iteration import IterationRecord
from gvm_api.job_file.changes import settings
from gvm_api.spec import JobSpec
from gvm_api.spec.affects import Affects
from gvm_runs.verdicts.early_stop import collapse_stop_message
from gvm_runs.verdicts.good_models import GoodModels
from gvm_trainer.records.reporter import Reporter
from gvm_trainer.run_state import RunState
from gvm_trainer.steps.checkpointing import Checkpointer

_DECIDE_THE_REWARD = ("dataset.", "reward.", "environment.", "rollout.", "allocation.policy")


def task_fingerprint(spec: JobSpec, code: str) -> str:
    """See `IterationRecord.task`. `code` is the checksum of the user's code."""
    deciding = {
        path: value
        for path, affects, value in settings(spec)
        if affects is Affects.LEARNING and path.startswith(_DECIDE_THE_REWARD)
    }
    return hashlib.sha256(json.dumps([deciding, code], sort_keys=True).encode()).hexdigest()[:12]


def _without_verdict(line: IterationRecord) -> IterationRecord:
    """A record that gets scores when the run resumes still has the verdict from before those."""
    fields = line.model_fields_set - {"last_good_iteration", "last_good_checkpoint"}
    return IterationRecord(**{name: getattr(line, name) for name in fields})


@dataclass(frozen=True, kw_only=True, slots=True)
class CollapseGuard:
    """Decides from the run's records alone, so a resumed run decides the same."""

    spec: JobSpec
    checkpointer: Checkpointer
    reporter: Reporter

    def verdict(self, state: RunState, *unwritten: IterationRecord) -> GoodModels:
        """The verdict after the newest record."""
        return GoodModels(self.spec, [*self.reporter.relevant, *unwritten], state.evaluations)

    def wants_evaluation(self, state: RunState, *unwritten: IterationRecord) -> bool:
        """Whether only an evaluation can tell if the model has collapsed."""
        return self.verdict(state, *unwritten).awaits_evaluation

    async def observe(self, state: RunState, line: IterationRecord, *, is_saved: bool = False) -> IterationRecord:
        """Protect the good checkpoints before this iteration's is saved. After a collapse, the record names one."""
        checkpoints = self.checkpointer.checkpoints
        line = _without_verdict(line)
        models = checkpoints.good = self.verdict(state, line)
        line = line.model_copy(update={"last_good_iteration": models.last_good})
        if models.collapse is None:
            return line
        await self.checkpointer.saving.finish()
        kept = checkpoints.kept(sorted({*checkpoints.iterations(), *([line.iteration] if is_saved else [])}))
        return line.model_copy(update={"last_good_checkpoint": models.newest_good(kept)})

    def failure(self, state: RunState, line: IterationRecord) -> InvalidInputError | None:
        """The error that ends a run that cannot learn."""
        if not (cause := self.verdict(state, line).cannot_learn):
            return None
        fix = (
            "read some responses with `gvm samples`, and correct the reward, the prompts or the length limit. If they "
            "are all just wrong, use easier prompts, a stronger model, or spec.sft"
        )
        return InvalidInputError("", f"the run cannot learn, because {cause}", fix)

    def stop_message(self, state: RunState) -> str:
        """Why a collapse has ended the run early, and which model is left. Empty if none has."""
        return collapse_stop_message(self.spec, self.reporter.relevant, self.verdict(state))
