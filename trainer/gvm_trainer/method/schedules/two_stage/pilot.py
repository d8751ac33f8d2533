"""How many samples the pilot takes from the budget, and how its rollouts count in the gradient."""

from collections.abc import Container, Sequence
from dataclasses import dataclass
from typing import Literal, Self

from gvm_api.spec import AllocationSpec, JobSpec
from gvm_tasks.datatypes.samples import Group
from gvm_trainer.method.estimator.weighting import Strata

PilotReuse = Literal["pooled", "fixed", "discard"]


@dataclass(frozen=True, kw_only=True, slots=True)
class Pilot:
    """The use of the pilot, which is the same in every iteration and never depends on the data."""

    reuse: PilotReuse
    """`pooled`: both stages form one group, which is sound if n_i does not depend on this pilot's gradient norms.
    `fixed`: each stage is a group with a constant weight, which is sound however n_i was chosen. `discard`: the pilot
    is not trained on."""
    weight: float | None = None
    """Weight of the pilot under `fixed`, see `fixed_pilot_weight`."""

    def __post_init__(self) -> None:
        if self.reuse == "fixed" and (self.weight is None or not 0.0 <= self.weight <= 1.0):
            raise ValueError(f"weight is {self.weight}: reuse 'fixed' needs one in [0, 1]")

    @classmethod
    def of(cls, spec: JobSpec) -> Self:
        """The pilot of a job."""
        if spec.pilot_reuse != "fixed":
            return cls(reuse=spec.pilot_reuse)
        num_pilot = spec.allocation.pilot_samples
        return cls(reuse="fixed", weight=fixed_pilot_weight(num_pilot, spec.allocation.samples_per_prompt - num_pilot))

    def strata(self, group: Group) -> Strata:
        """See `Estimator.strata`. A stage counts as drawn for a prompt if it has any rollout, whatever the result."""
        pilot, main = group.of_stage("pilot"), group.of_stage("main")
        if self.reuse == "discard":
            return [(1.0, main)]
        if self.reuse == "pooled" or not pilot or not main:
            return [(1.0, pilot + main)]
        assert self.weight is not None, "validated above"
        return [(self.weight, pilot), (1.0 - self.weight, main)]

    def effective_size(self, num_pilot: float, num_main: float) -> float:
        """Size of one plain sample whose mean has the same variance as the combined stages.

        Example: with weight ½ each, 4 and 4 samples count as 8, and 4 and 16 as 12.8.
        """
        if self.reuse == "discard":
            return num_main
        if self.reuse == "pooled" or not num_pilot or not num_main:
            return num_pilot + num_main
        return 1.0 / self.inverse_size(num_pilot, num_main)

    def inverse_size(self, num_pilot: float, num_main: float) -> float:
        """w²/n₁ + (1 − w)²/n₂ under `fixed`; a stage without samples contributes nothing."""
        assert self.weight is not None, "validated above"
        stages = ((self.weight, num_pilot), (1 - self.weight, num_main))
        return sum(weight**2 / num for weight, num in stages if num)


def fixed_pilot_weight(pilot_samples: float, mean_main_samples: float) -> float:
    """N'/(N' + n̄₂), the pilot's share of a prompt's average number of samples."""
    if pilot_samples < 0 or mean_main_samples < 0 or pilot_samples + mean_main_samples == 0:
        raise ValueError(
            f"pilot_samples is {pilot_samples} and mean_main_samples {mean_main_samples}: "
            "give numbers of 0 or more, not both 0"
        )
    return pilot_samples / (pilot_samples + mean_main_samples)


def pilot_sizes(ids: Sequence[str], known: Container[str], spec: AllocationSpec) -> list[int]:
    """Number of pilot samples for each prompt. Known prompts have their own setting."""
    if spec.parity == "reference":
        return [spec.pilot_samples] * len(ids)
    return [spec.revisit_pilot_samples if prompt_id in known else spec.pilot_samples for prompt_id in ids]


def main_budget(pilot_sizes: Sequence[int], spec: AllocationSpec) -> int:
    """Number of second-stage samples: the budget without the pilot.

    With `parity: reference` it is the whole budget, as in the paper's code.
    """
    total = round(spec.samples_per_prompt) * len(pilot_sizes)
    return total if spec.parity == "reference" else total - sum(pilot_sizes)
