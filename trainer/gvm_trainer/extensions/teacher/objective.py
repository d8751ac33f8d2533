"""On-policy distillation lowers KL(π, π_teacher) at every position, for the tokens before it.

What a token does to the divergence at later positions is left out, as in GKD (arXiv 2306.13649). A teacher in the
learner gives the gradient exactly. One on a server only scores the sampled token, whose advantage then has the same
gradient on average. In both, log π_teacher − log π is limited to ±clip. π is the policy in training, and not the one
that sampled, so a teacher that equals it adds nothing, whatever the servers compute.

The teacher's term is a mean over all of a prompt's rollouts, including those that the reward did not judge. That is
unbiased because their number is fixed before sampling.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from torch import Tensor

from gvm_api.spec import AlgorithmSpec
from gvm_api.spec.teacher import TeacherSpec
from gvm_tasks.datatypes.samples import Rollout
from gvm_trainer.losses.batching import TrainingBatch
from gvm_trainer.losses.policy_loss import AuxiliaryTerm, PolicyLoss
from gvm_trainer.losses.stats import LossStats
from gvm_trainer.losses.terms import TokenScores, weighted_sum
from gvm_trainer.method.estimator.advantages.base import Advantage, GradedRollout
from gvm_trainer.method.estimator.choice import loss_of
from gvm_trainer.method.estimator.weighting import Estimator


class WithTeacher(Advantage):
    """Gives all rollouts the same weight, and scales another advantage so that its gradient stays what it was."""

    trains_on_rejected = True

    def __init__(self, of_reward: Advantage, *, reward_weight: float) -> None:
        self._of_reward, self._reward_weight = of_reward, reward_weight
        self.needs_positive_rewards = of_reward.needs_positive_rewards

    def grade(self, rollouts: Sequence[Rollout]) -> list[GradedRollout]:
        """All rollouts, with the advantage 0 where the reward gives none."""
        graded = self._of_reward.grade(rollouts) if self._reward_weight else []
        shares = {term.rollout.key: self._reward_weight * term.advantage / term.divisor for term in graded}
        return [
            GradedRollout(rollout, shares.get(rollout.key, 0.0) * len(rollouts), len(rollouts)) for rollout in rollouts
        ]


def with_teacher(estimator: Estimator, algorithm: AlgorithmSpec) -> Estimator:
    """The estimator that keeps every rollout for the teacher, and scales the reward by `algorithm.rewardWeight`."""
    weight = 1.0 if algorithm.reward_weight is None else algorithm.reward_weight
    advantage = WithTeacher(estimator.advantage, reward_weight=weight)
    return replace(estimator, advantage=advantage, keeps_zero_advantage=True)


@dataclass(frozen=True, slots=True)
class TeacherTerm(AuxiliaryTerm):
    """Either the scores hold the divergence from the teacher, or the batch holds the teacher's log-probabilities."""

    teacher: TeacherSpec

    def with_advantages(self, scores: TokenScores, batch: TrainingBatch) -> TrainingBatch:
        """Add the advantages of a teacher on a server."""
        if scores.divergence is not None:
            return batch
        gaps = (batch.teacher_logprobs - scores.logprobs.detach()).clamp(-self.teacher.clip, self.teacher.clip)
        return replace(batch, advantages=batch.advantages + self.teacher.weight * gaps)

    def add_to(
        self, loss: Tensor, stats: LossStats, scores: TokenScores, batch: TrainingBatch
    ) -> tuple[Tensor, LossStats]:
        """Add the exact divergence from a loaded teacher. It is not sampled, so it needs no importance weights."""
        if scores.divergence is None:
            return loss, replace(stats, teacher_kl=(scores.logprobs.detach() - batch.teacher_logprobs).sum())
        loss = loss + self.teacher.weight * weighted_sum(scores.divergence, batch)
        return loss, replace(stats, teacher_kl=scores.divergence.detach().sum())


def distillation_loss(algorithm: AlgorithmSpec, teacher: TeacherSpec) -> PolicyLoss:
    """The job's loss with the teacher's term. Its advantages can be negative, so `loss: clip` is GRPO's formula."""
    return replace(loss_of(algorithm.model_copy(update={"name": "grpo"})), auxiliary=TeacherTerm(teacher))


def divergence(log_probs: Tensor, teacher_log_probs: Tensor, *, clip: float) -> Tensor:
    """KL(π, π_teacher) [n] from both distributions [n, V]. The limit only applies to its gradient."""
    probs, gaps = log_probs.exp(), log_probs.detach() - teacher_log_probs
    kl = (probs.detach() * gaps).sum(dim=-1)
    limited = (probs * gaps.clamp_(-clip, clip)).sum(dim=-1)
    return kl + (limited - limited.detach())
