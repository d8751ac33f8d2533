"""Puts together the estimator and the loss that a job asks for."""

from gvm_api.spec import AlgorithmSpec, JobSpec
from gvm_trainer.losses.cispo import CISPO
from gvm_trainer.losses.custom import custom_loss
from gvm_trainer.losses.dppo import DPPO
from gvm_trainer.losses.gspo import GSPO
from gvm_trainer.losses.policy_loss import PolicyLoss
from gvm_trainer.losses.terms import Clip
from gvm_trainer.method.estimator.advantages.base import Advantage, RawReward
from gvm_trainer.method.estimator.advantages.custom import Custom
from gvm_trainer.method.estimator.algorithms import ALGORITHMS
from gvm_trainer.method.estimator.weighting import Estimator

_LOSSES = {"gspo": GSPO, "cispo": CISPO, "dppo": DPPO}


def estimator_of(spec: JobSpec) -> Estimator:
    """The gradient estimator of a job, to which `factory.training.build_estimator` adds baseline and extensions.

    Raises:
        ValueError: the user's own advantage cannot be used.
    """
    algorithm = spec.algorithm
    advantage: Advantage = ALGORITHMS[algorithm.name].advantage
    if algorithm.fits_baseline:
        advantage = RawReward()
    if algorithm.advantage is not None and algorithm.trains_on_reward:
        advantage = Custom(algorithm.advantage)
    return Estimator(
        advantage=advantage,
        weighting=algorithm.weighting,
        response_length=spec.rollout.max_response_tokens,
        keeps_zero_advantage=algorithm.kl_coefficient > 0,
        masks_truncated=algorithm.mask_truncated,
        old_logprobs=algorithm.old_logprobs,
    )


def loss_of(algorithm: AlgorithmSpec) -> PolicyLoss:
    """The loss of a job, to which `factory.engine.build_loss` adds the optional methods.

    Raises:
        ValueError: the user's own loss cannot be used.
    """
    formula = _LOSSES.get(algorithm.loss, ALGORITHMS[algorithm.name].loss)
    return PolicyLoss(
        formula=custom_loss(algorithm.loss) if "loss" in algorithm.own_functions else formula,
        clip=Clip(low=algorithm.clip_low, high=algorithm.clip_high, dual=algorithm.dual_clip, cap=algorithm.cispo_cap),
        kl_coefficient=algorithm.kl_coefficient,
        importance_cap=algorithm.importance_cap,
        old_logprobs=algorithm.old_logprobs,
        mask_mismatch_above=algorithm.mask_mismatch_above,
    )
