"""Keeps the accounting of a run that a release before 0.8.0 started, so that its totals have one meaning."""

from dataclasses import dataclass, replace

from gvm_api.spec import JobSpec
from gvm_trainer.datatypes.samples import SampledBatch
from gvm_trainer.records.iteration_metrics import Trained
from gvm_trainer.records.work import Updates, training_work
from gvm_trainer.steps.extension import Extension


@dataclass(frozen=True)
class EarlierAccounting(Extension):
    """Counts the whole prompt with every response that the learner reads."""

    spec: JobSpec

    async def after_updates(self, batch: SampledBatch, updates: Updates, trained: Trained) -> Trained:
        """See `Extension.after_updates`."""
        measures = self.spec.allocation.measures_grad_norms
        work = training_work(batch.groups, updates, measures_grad_norms=measures, counts_sharing=False)
        return replace(trained, work=work)
