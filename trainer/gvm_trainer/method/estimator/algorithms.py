"""The values of `algorithm.name`: each is a preset of an advantage and a loss."""

from typing import NamedTuple

from gvm_api.spec import AlgorithmName
from gvm_trainer.losses.dual_clip import DUAL_CLIP
from gvm_trainer.losses.likelihood import LIKELIHOOD
from gvm_trainer.losses.surrogate import SURROGATE
from gvm_trainer.losses.terms import TokenLoss
from gvm_trainer.method.estimator.advantages.base import Advantage
from gvm_trainer.method.estimator.advantages.dr_grpo import DrGrpo
from gvm_trainer.method.estimator.advantages.grpo import Grpo
from gvm_trainer.method.estimator.advantages.maxrl import MaxRl
from gvm_trainer.method.estimator.advantages.raft import Raft
from gvm_trainer.method.estimator.advantages.rloo import Rloo


class Algorithm(NamedTuple):
    """An update rule."""

    advantage: Advantage
    loss: TokenLoss


ALGORITHMS: dict[AlgorithmName, Algorithm] = {
    "raft": Algorithm(Raft(), LIKELIHOOD),
    # arXiv 2504.11343. At π = π_old its gradient is RAFT's, so it has the same objective.
    "raftpp": Algorithm(Raft(), SURROGATE),
    "grpo": Algorithm(Grpo(), DUAL_CLIP),
    "dr_grpo": Algorithm(DrGrpo(), DUAL_CLIP),
    "rloo": Algorithm(Rloo(), DUAL_CLIP),
    "maxrl": Algorithm(MaxRl(), DUAL_CLIP),
}
