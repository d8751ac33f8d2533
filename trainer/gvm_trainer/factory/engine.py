"""The engine of a job, with the loss and the hooks that its baseline and extensions need."""

from collections.abc import Iterator

from transformers import PreTrainedTokenizerBase

from gvm_api.errors import SpecProblem
from gvm_api.spec import AlgorithmSpec, JobSpec
from gvm_trainer.engine.engine import Engine
from gvm_trainer.engine.gang import Gang
from gvm_trainer.engine.hooks import ForwardHook
from gvm_trainer.extensions.teacher.loaded import TeacherHook, check_loaded_teacher
from gvm_trainer.extensions.teacher.objective import distillation_loss
from gvm_trainer.losses.policy_loss import PolicyLoss
from gvm_trainer.method.baselines.extension import SquaredNorms
from gvm_trainer.method.estimator.choice import loss_of


def check_auxiliary_models(spec: JobSpec, tokenizer: PreTrainedTokenizerBase) -> list[SpecProblem]:
    """Check the models that the hooks will load, and return the warnings. Raises ValueError if one is unsuitable."""
    return check_loaded_teacher(spec, tokenizer)


def build_engine(spec: JobSpec, gang: Gang) -> Engine:
    """Load the job's models. All ranks call this together."""
    return Engine(spec, gang, build_loss, _hooks)


def build_loss(algorithm: AlgorithmSpec) -> PolicyLoss:
    """`loss_of`, with the term of the job's teacher."""
    return loss_of(algorithm) if algorithm.teacher is None else distillation_loss(algorithm, algorithm.teacher)


def _hooks(engine: Engine) -> Iterator[ForwardHook]:
    spec = engine.spec
    if spec.teacher_model is not None:
        yield TeacherHook(engine)
    if spec.algorithm.fits_baseline:
        yield SquaredNorms(engine.head_sketch())
