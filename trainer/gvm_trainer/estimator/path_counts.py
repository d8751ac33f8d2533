"""Unbiased estimates for prompts that stopped by a rule on their own results, by counting paths. Pure.

Under a stopping rule, c(N, K) sequences of results lead to N judged samples with K accepted, and each has the
probability p^K (1 − p)^(N−K). The share of them that begins in a certain way is therefore an unbiased estimate of the
probability of that beginning, for every rule (Girshick, Mosteller and Savage, Annals of Mathematical Statistics 17,
1946). Haldane's (K − 1)/(N − 1) is the special case "until K are accepted".

    accepted                      p               (K/N if N is fixed)
    accepted, rejected            p(1 − p)        (K(N − K)/(N(N − 1)) if N is fixed)

Plain frequencies are biased: if sampling stops at the first accepted sample, K/N overestimates p = .01 nearly fivefold.
Samples that could not be judged count for the rule, which sees how many were drawn, but not for a beginning. Counts are
integers of any size, so nothing overflows.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Self

from gvm_api.stopping import StoppingRule
from gvm_trainer.datatypes.samples import Rollout


@dataclass(frozen=True, kw_only=True, slots=True)
class StoppedPath:
    """How the sampling of one prompt ended.

    Example:
        StoppedPath(rule=StoppingRule(looks=(2, 3, 4), limits=(4,)), is_judged=(True,) * 3, num_accepted=1) continued
        after two rejections and stopped when the third sample was accepted: c = 1, so spread and accept_rate are 0.
        With limits=() two samples are always drawn: if one is accepted, c = 2, and accept_rate and spread are 1/2.
    """

    rule: StoppingRule
    is_judged: tuple[bool, ...]
    """For each sample, in the order in which they were started, whether it could be judged."""
    num_accepted: int

    @classmethod
    def of(cls, rollouts: Sequence[Rollout], rule: StoppingRule) -> Self:
        """From all rollouts of a prompt, in the order in which they were started."""
        is_judged = tuple(rollout.is_judged for rollout in rollouts)
        return cls(rule=rule, is_judged=is_judged, num_accepted=sum(rollout.is_accepted for rollout in rollouts))

    @property
    def accept_rate(self) -> float:
        """An unbiased estimate of p."""
        return self.share(True)

    @property
    def spread(self) -> float:
        """An unbiased estimate of p(1 − p); 0 unless there are both accepted and rejected samples.

        Raises:
            ValueError: the first round has fewer than two samples, so a path may end before it shows both results.
        """
        if self.rule.first_round < 2:
            raise ValueError(
                f"first_round is {self.rule.first_round}: p(1 − p) has an unbiased estimate only where a rule draws "
                "2 samples or more"
            )
        return self.share(True, False)

    def share(self, *beginning: bool) -> float:
        """The share of paths that begin with these results, True for accepted."""
        if sum(self.is_judged) < len(beginning):
            return 0.0
        num_paths = _paths(self.rule, self.is_judged, ())[self.num_accepted]
        assert num_paths > 0, "the samples did not follow the rule"
        return _paths(self.rule, self.is_judged, beginning)[self.num_accepted] / num_paths


@lru_cache(maxsize=1 << 14)
def _paths(rule: StoppingRule, is_judged: tuple[bool, ...], beginning: tuple[bool, ...]) -> tuple[int, ...]:
    """Number of sequences of results with this beginning that the rule allows, by number of accepted samples."""
    paths = [1]
    ahead = iter(beginning)
    for num_samples, has_verdict in enumerate(is_judged):
        if num_samples in rule.looks:
            paths = [c if rule.next_round(num_samples, k) else 0 for k, c in enumerate(paths)]
        if has_verdict:
            required = next(ahead, None)
            accepted = [0, *paths] if required is not False else [0] * (len(paths) + 1)
            rejected = [*paths, 0] if required is not True else [0] * (len(paths) + 1)
            paths = [a + r for a, r in zip(accepted, rejected, strict=True)]
    return tuple(paths)
