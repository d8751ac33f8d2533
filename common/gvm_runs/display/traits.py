"""What a job's allocation policy does, as far as that decides which charts and terms are worth showing."""

from typing import Literal

from gvm_api.spec import AllocationSpec

Trait = Literal["skips_prompts", "varies_sizes", "has_pilot"]
"""skips_prompts: a considered prompt may get no sample.
varies_sizes: sampled prompts may get different numbers of samples.
has_pilot: it plans in two stages, and measures the gradient's variance."""


def policy_traits(allocation: AllocationSpec) -> tuple[Trait, ...]:
    """The traits of a job's policy. A user's own policy may skip prompts and vary sizes."""
    traits: dict[Trait, bool] = {
        "skips_prompts": not allocation.samples_every_prompt,
        "varies_sizes": allocation.has_two_stages or allocation.is_installed,
        "has_pilot": allocation.has_two_stages,
    }
    return tuple(trait for trait, is_present in traits.items() if is_present)
