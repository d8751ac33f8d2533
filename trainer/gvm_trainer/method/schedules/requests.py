"""The schedules' requests to the allocator."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Literal

from gvm_api import wire
from gvm_api.spec import JobSpec


def chooses_by_spread(spec: JobSpec) -> bool:
    """Whether the run chooses broadly among the prompts whose rewards are likely to differ."""
    return spec.allocation.selects and (spec.algorithm.fits_baseline or spec.algorithm.needs_groups)


@dataclass(frozen=True, slots=True)
class Requests:
    """The requests of one iteration, whose samples are drawn by the policy of `policy_version`."""

    spec: JobSpec
    iteration: int
    policy_version: int
    num_pending: int = 0

    def rules(
        self,
        prompt_ids: Sequence[str],
        *,
        seed: int,
        predicted_rates: Sequence[float] = (),
        predicted_disagreements: Sequence[float] = (),
        costs: wire.SampleCosts | None = None,
        sources: Sequence[str] = (),
        focus: float = 1.0,
        known: tuple[Iterable[float], Iterable[float]] = ((), ()),
    ) -> wire.RulesRequest:
        """Asks for rules that spend the iteration's budget. `known`: earlier accepted and total counts."""
        return wire.RulesRequest(
            iteration=self.iteration,
            key="rules",
            policy_version=self.policy_version,
            prompt_ids=tuple(prompt_ids),
            budget=self.spec.allocation.samples_per_prompt * len(prompt_ids),
            num_pending=self.num_pending,
            family=self.spec.algorithm.family,
            seed=seed,
            predicted_rates=tuple(predicted_rates),
            predicted_disagreements=tuple(predicted_disagreements),
            fits_baseline=self.spec.algorithm.fits_baseline,
            costs=costs,
            sources=tuple(sources) if any(sources) else (),
            focus=focus if self.spec.allocation.selects else 1.0,
            is_broad=chooses_by_spread(self.spec),
            known_accepted=tuple(map(float, known[0])),
            known_samples=tuple(map(float, known[1])),
        )

    def observe(self, stage: Literal["pilot", "main"], outcomes: tuple[wire.PromptOutcome, ...]) -> wire.ObserveRequest:
        """Enters the results of a stage in the ledger."""
        return wire.ObserveRequest(
            iteration=self.iteration, key=stage, stage=stage, policy_version=self.policy_version, outcomes=outcomes
        )
