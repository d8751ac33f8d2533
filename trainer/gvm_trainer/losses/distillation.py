"""On-policy distillation: each token's advantage gains weight·(log π_teacher − log π), limited to ±clip.

Without the limit, the expected gradient at a position is that of −KL(π, π_teacher) for the tokens before it. What a
token does to the divergence at later positions is left out, as in GKD (arXiv 2306.13649). π is the policy in training,
and not the one that sampled, so a teacher that equals it adds nothing, whatever the servers compute.
"""

from torch import Tensor

from gvm_api.spec.teacher import TeacherSpec


def teacher_advantages(logprobs: Tensor, teacher_logprobs: Tensor, teacher: TeacherSpec) -> Tensor:
    """[R], without gradient, from the log-probabilities [R] of the same tokens."""
    return teacher.weight * (teacher_logprobs - logprobs.detach()).clamp(-teacher.clip, teacher.clip)
