"""What a job's allocation policy does, as far as that decides which charts and terms are worth showing."""

from typing import Literal

from gvm_api.spec import AllocationSpec

Trait = Literal["skips_prompts", "varies_sizes", "has_pilot"]
"""skips_prompts: a considered prompt may get no sample.
varies_sizes: sampled prompts may get different numbers of samples.
has_pilot: it plans in two stages, and measures the gradient's variance."""


def policy_traits(allocation: AllocationSpec) -> tuple[Trait, ...]:
    """The traits of a job's policy. A user's own policy has all that its schedule allows."""
    facts = allocation.facts
    traits: dict[Trait, bool] = {
        "skips_prompts": allocation.schedule == "sequential" and not facts.needs_integer_budget,
        "varies_sizes": not facts.has_one_width,
        "has_pilot": allocation.schedule == "two_stage",
    }
    return tuple(trait for trait, is_present in traits.items() if is_present)
