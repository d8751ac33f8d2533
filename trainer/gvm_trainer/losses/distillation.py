"""On-policy distillation lowers KL(π, π_teacher) at every position, for the tokens before it.

What a token does to the divergence at later positions is left out, as in GKD (arXiv 2306.13649). A teacher in the
learner gives the gradient exactly. One on a server only scores the sampled token, whose advantage then has the same
gradient on average. In both, log π_teacher − log π is limited to ±clip. π is the policy in training, and not the one
that sampled, so a teacher that equals it adds nothing, whatever the servers compute.
"""

from torch import Tensor

from gvm_api.spec.teacher import TeacherSpec


def divergence(log_probs: Tensor, teacher_log_probs: Tensor, *, clip: float) -> Tensor:
    """KL(π, π_teacher) [n] from both distributions [n, V]. The limit only applies to its gradient."""
    probs, gaps = log_probs.exp(), log_probs.detach() - teacher_log_probs
    kl = (probs.detach() * gaps).sum(dim=-1)
    limited = (probs * gaps.clamp_(-clip, clip)).sum(dim=-1)
    return kl + (limited - limited.detach())


def teacher_advantages(logprobs: Tensor, teacher_logprobs: Tensor, teacher: TeacherSpec) -> Tensor:
    """The teacher's advantages [R], without gradient, from both models' log-probabilities [R] of the same tokens."""
    return teacher.weight * (teacher_logprobs - logprobs.detach()).clamp(-teacher.clip, teacher.clip)
