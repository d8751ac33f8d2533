"""Keeps a checkpoint to go back to, and ends a run whose model has collapsed, if the job asks for that."""

import hashlib
import json
from dataclasses import dataclass

from gvm_api.figures.early_stop import collapse_stop_message
from gvm_api.figures.health.collapse import find_collapse, last_good_iteration, newest_until
from gvm_api.iteration import IterationRecord
from gvm_api.job_file.changes import settings
from gvm_api.spec import JobSpec
from gvm_api.spec.affects import Affects
from gvm_trainer.checkpointing import Checkpointer
from gvm_trainer.records.reporter import Reporter
from gvm_trainer.run_state import RunState

_DECIDE_THE_REWARD = ("dataset.", "reward.", "environment.", "rollout.", "allocation.policy")


def task_fingerprint(spec: JobSpec, code: str) -> str:
    """See `IterationRecord.task`. `code` is the checksum of the user's code."""
    deciding = {
        path: value
        for path, affects, value in settings(spec)
        if affects is Affects.LEARNING and path.startswith(_DECIDE_THE_REWARD)
    }
    return hashlib.sha256(json.dumps([deciding, code], sort_keys=True).encode()).hexdigest()[:12]


@dataclass(frozen=True, kw_only=True, slots=True)
class CollapseGuard:
    """Decides from the run's records alone, so a resumed run decides the same."""

    spec: JobSpec
    task: str
    checkpointer: Checkpointer
    reporter: Reporter

    def stop_message(self, *unwritten: IterationRecord) -> str:
        """Why the run ends after the newest record. Empty if it goes on."""
        return collapse_stop_message(self.spec, [*self.reporter.relevant, *unwritten])

    async def observe(self, state: RunState, line: IterationRecord) -> IterationRecord:
        """Protect the last good checkpoint before this iteration's is saved. After a collapse, the record names it."""
        lines, checkpoints = [*self.reporter.relevant, line], self.checkpointer.checkpoints
        if self.spec.learner.stop_on_collapse:
            checkpoints.last_good = last_good_iteration(self.spec, lines)
            line = line.model_copy(update={"last_good_iteration": checkpoints.last_good})
        if (collapse := find_collapse(self.spec, lines)) is None:
            return line
        await self.checkpointer.saving.finish()
        is_saved = state.best_iteration == line.iteration or self.spec.checkpoints_after(line.iteration)
        kept = checkpoints.kept(sorted({*checkpoints.iterations(), *([line.iteration] if is_saved else [])}))
        return line.model_copy(update={"last_good_checkpoint": newest_until(collapse.last_good, kept)})
