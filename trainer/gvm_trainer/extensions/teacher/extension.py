"""The teacher's part in an iteration on rank 0: a server's scores, the metrics, and the checkpoint's record."""

import math
from collections.abc import Callable, Sequence
from dataclasses import replace

import numpy as np

from gvm_api.errors import SpecProblem
from gvm_api.model_size import ModelSize, language_config
from gvm_api.spec import JobSpec
from gvm_api.spec.teacher import TEACHER, TeacherSpec
from gvm_runs.hub_commits import OF_TEACHER
from gvm_tasks.datatypes.samples import SampledBatch, TrainingSample
from gvm_trainer.checkpoints.model_record import ModelRecord
from gvm_trainer.engine.engine import Engine
from gvm_trainer.extensions.teacher.server import TeacherServer
from gvm_trainer.method.extension import Extension
from gvm_trainer.records.iteration_metrics import Trained
from gvm_trainer.records.work import Updates, num_with_gradient, tokens_without_gradient


class Distillation(Extension):
    """A job's teacher. Without a `server`, it is the engine's auxiliary model, see `model.Teacher`."""

    def __init__(
        self, spec: JobSpec, engine: Engine, server: TeacherServer | None, warn: Callable[[str], None]
    ) -> None:
        assert spec.algorithm.teacher is not None
        self._engine, self._server, self._warn = engine, server, warn
        self._size_ratio = _size_ratio(spec.algorithm.teacher, engine)
        self.parts = [ModelRecord.of(spec.teacher_model, OF_TEACHER)] if spec.teacher_model else []

    async def start(self) -> None:
        """See `Extension.start`."""
        if self._server is not None:
            await self._server.check_if_new()

    async def before_update(self, samples: Sequence[TrainingSample]) -> Sequence[TrainingSample]:
        """Have the server score the samples."""
        return samples if self._server is None else await self._server.score_samples(samples)

    async def after_updates(self, batch: SampledBatch, updates: Updates, trained: Trained) -> Trained:
        """Record the KL and the teacher's work. Every sample has given a gradient, whatever its advantage."""
        means = [stats.means for _, stats in updates if not stats.is_skipped]
        if batch.iteration == 1 and updates and not updates[0][1].is_skipped:
            num_vocab = self._engine.policy.model.config.get_text_config().vocab_size
            if warning := noise_warning(means[0]["teacher_kl"], means[0]["entropy"], num_vocab=num_vocab):
                self._warn(str(warning))
        kl = float(np.mean([mean["teacher_kl"] for mean in means])) if means else None
        num_scored = trained.work.trained
        if self._server is not None:  # vLLM does not use its prefix cache when it scores a prompt
            num_scored = sum(sum(sample.part_lengths) for samples, _ in updates for sample in samples)
        work = {
            "teacher": num_scored,
            "teacher_scaled": round(self._size_ratio * num_scored),
            "without_gradient": tokens_without_gradient(batch.groups, updates, needs_advantage=False),
        }
        return replace(
            trained,
            updated=trained.updated.model_copy(update={"teacher_kl": kl}),
            num_with_gradient=num_with_gradient(updates, needs_advantage=False),
            work=trained.work.model_copy(update=work),
        )


def _size_ratio(teacher: TeacherSpec, engine: Engine) -> float:
    if teacher.size_ratio is not None or teacher.path is None:
        return teacher.size_ratio or 1.0
    modules = (*engine.auxiliary_models, engine.policy)
    teacher_size, policy_size = (
        ModelSize.of(language_config(module.model.config)).num_multiplied for module in modules
    )
    return teacher_size / policy_size


def noise_warning(teacher_kl: float, entropy: float, *, num_vocab: int) -> SpecProblem | None:
    """A warning if the teacher predicts a trained policy's tokens about as badly as a uniform distribution does."""
    cross_entropy, uniform = teacher_kl + entropy, math.log(num_vocab)
    if cross_entropy < 0.9 * uniform or entropy > 0.5 * uniform:
        return None
    return SpecProblem(
        TEACHER,
        f"its cross-entropy on the policy's responses is {cross_entropy:.1f} nats per token, and that of random "
        f"guessing {uniform:.1f}, so it may teach noise",
        "check its weights, and measure its accuracy with gvm eval --model",
    )
