"""A run whose models are only a number, their quality, so that the truth about every checkpoint is known.

The records, the checkpoints, the verdicts and the evaluation after a change are the learner's own. The engine, the
servers and the training are played.
"""

import random
from pathlib import Path
from types import SimpleNamespace

from health_records import iteration, job_spec

from gvm_api.iteration import EvaluationScore, IterationRecord
from gvm_api.wire import Snapshot
from gvm_runs.directory import RunDirectory
from gvm_runs.models import RunModels
from gvm_runs.verdicts.relevant import relevant_records
from gvm_trainer.checkpoints import Checkpoints, LoopState
from gvm_trainer.checkpoints.background import BackgroundSave
from gvm_trainer.records.run_writer import Evaluation, Records
from gvm_trainer.run_state import RunState
from gvm_trainer.steps.checkpointing import Checkpointer
from gvm_trainer.steps.collapse_guard import CollapseGuard
from gvm_trainer.steps.reevaluation import Reevaluation

START, RUINED = 0.6, 0.02
SETTINGS = {
    "as at first": ("heldout", "80 tokens", "first code", 1.0),
    "a low limit": ("heldout", "40 tokens", "first code", 0.55),
    "an edited reward": ("heldout", "80 tokens", "second code", 0.8),
    "another set": ("test", "80 tokens", "first code", 0.9),
}
"""The first set's name, its fingerprint, the reward's code, and the share of its quality that a model scores."""
_EVERY = 3


class KilledError(Exception):
    pass


class SimulatedRun:
    def __init__(self, folder: Path, *, keep_last=1, has_set=True):
        self.files, self.settings = RunDirectory(folder), "as at first"
        self._keep_last, self._has_set = keep_last, has_set
        self.records = Records(folder, saves_samples=False)
        self.evaluated = []
        """The qualities that the last start has evaluated."""

    @property
    def spec(self):
        sets = [{"name": SETTINGS[self.settings][0], "path": "test.jsonl"}] if self._has_set else []
        return job_spec(evaluation={"datasets": sets}, storage={"keepLast": self._keep_last})

    @property
    def models(self):
        return RunModels(self.files, self.spec)

    def qualities(self):
        """By checkpoint."""
        return {at: float((path / "quality").read_text()) for at, path in self.files.find_checkpoints().items()}

    def truth(self, quality):
        """A model's score. Other settings may put similar models in another order."""
        luck = random.Random(f"{quality} {self.settings}").uniform(0.96, 1.0)
        return quality * luck * SETTINGS[self.settings][3]

    async def start(self, *, killed_after=None, unjudged=()):
        """Start a learner. It may be killed after some evaluations, or fail to judge the models of some qualities."""
        name, fingerprint, code, _ = SETTINGS[self.settings]
        self.quality, self.evaluated, self._unjudged = START, [], unjudged
        self.checkpoints = Checkpoints(self.files.path, keep_last=self._keep_last, keep_best=True)
        self.reporter = SimpleNamespace(relevant=[], stage=ignore, fraction=ignore, warn=ignore)

        async def measure(_):
            if len(self.evaluated) == killed_after:
                raise KilledError
            self.evaluated.append(self.quality)
            return Evaluation(self._scores(), {}, {})

        inputs = SimpleNamespace(
            evaluation={name: SimpleNamespace(fingerprint=fingerprint)}, code_fingerprint=code, replaced_model=None
        )
        self.checkpointer = _Checkpointer(self, inputs)
        self.guard = CollapseGuard(spec=self.spec, checkpointer=self.checkpointer, reporter=self.reporter)
        evaluator = SimpleNamespace(
            spec=self.spec, reporter=self.reporter, measure=measure, correctness=SimpleNamespace(recall=ignore)
        )
        servers = SimpleNamespace(forget_served=ignore, push=ignore_later)
        await self._restore(
            await Reevaluation(evaluator=evaluator, checkpointer=self.checkpointer, policy_sync=servers).run()
        )

    async def _restore(self, reevaluated):
        self.state = RunState(order=None)
        if (latest := self.checkpoints.latest()) is None:
            self.records.resume(after_iteration=-1)
            self._write(IterationRecord(iteration=0, eval=self._evaluate()))
            return
        saved = self.checkpoints.load(latest)
        self.load(latest)
        self.state.iteration, self.state.best_iteration = saved.iteration, saved.best_iteration
        await self.checkpointer.rank_models(self.state)
        self.records.rewind_to(saved.metrics_line)
        self.records.replace_evaluations(reevaluated)
        await self.checkpointer.rank_models(self.state)
        self.reporter.relevant = relevant_records(self.files.read_metrics().records)
        if reevaluated:
            line = await self.guard.observe(self.state, self.reporter.relevant[-1])
            self.records.replace_newest(line)
            self.reporter.relevant = relevant_records([*self.reporter.relevant, line])
            await self.checkpointer.prune(self.state)

    def load(self, checkpoint):
        self.quality = float(Path(checkpoint, "quality").read_text())

    async def train(self, quality, *, is_stopped=False):
        """One iteration that gives the model this quality. A stop abandons its evaluation, and saves it."""
        state, reward = self.state, self.truth(self.quality)
        state.iteration, self.quality = state.iteration + 1, quality
        line = iteration(state.iteration, accepted=reward, prompts=64, task=self.settings, grad_norm=1.0)
        is_due = state.iteration % _EVERY == 0
        if not is_stopped and (is_due or self.guard.wants_evaluation(state, line)):
            line = line.model_copy(update={"eval": self._evaluate()})
        is_saved = is_due or is_stopped or state.best_iteration == state.iteration
        line = await self.guard.observe(state, line, is_saved=is_saved)
        if is_saved:
            self._save(line)
        self._write(line)

    def go_back(self, to):
        for at in self.checkpoints.iterations():
            if at > to:
                self.checkpoints.delete(at)

    def _scores(self):
        name, fingerprint, code, _ = SETTINGS[self.settings]
        num_unjudged = 300 * (self.quality in self._unjudged)
        value = 0.0 if num_unjudged else self.truth(self.quality)
        sizes = {"num_prompts": 400, "samples": 1, "num_unjudged": num_unjudged}
        return {name: EvaluationScore(accuracy=value, reward_mean=value, fingerprint=fingerprint, code=code, **sizes)}

    def _evaluate(self):
        if not self._has_set:
            return None
        self.state.note_scores(scores := self._scores(), self.spec.evaluation)
        return scores

    def _write(self, line):
        self.records.write_metrics(line)
        self.reporter.relevant = relevant_records([*self.reporter.relevant, line])

    def _save(self, line):
        def write(folder):
            (folder / "model").mkdir()
            (folder / "quality").write_text(repr(self.quality))

        counts = {"step": line.iteration, "samples_total": 0, "tokens_total": 0, "elapsed_seconds": 0}
        saved = LoopState(
            iteration=line.iteration,
            best_iteration=self.state.best_iteration,
            prompt_order={},
            metrics_line=line,
            allocator=Snapshot(allocation=self.spec.allocation, state={}),
            **counts,
        )
        self.checkpoints.save(saved, write)


class _Checkpointer:
    rank_models, prune = Checkpointer.rank_models, Checkpointer.prune

    def __init__(self, run, inputs):
        async def call(method, *arguments):
            method(*arguments)

        self.spec, self.run_dir, self.checkpoints, self.inputs = run.spec, run.files.path, run.checkpoints, inputs
        self.collective = SimpleNamespace(call=call, engine=SimpleNamespace(load_state=run.load))
        self.mirror, self.saving, self.check_prompts = None, BackgroundSave(), ignore_later


def ignore(*_, **__):
    pass


async def ignore_later(*_, **__):
    pass
