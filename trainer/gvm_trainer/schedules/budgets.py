"""How many samples an iteration may draw, and how many of them the pilot draws."""

from collections.abc import Container, Sequence

from gvm_api.spec import AllocationSpec


def iteration_budget(num_prompts: int, spec: AllocationSpec) -> float:
    """Average budget of an iteration, in samples, or in generated tokens with `tokensPerPrompt`."""
    return (spec.tokens_per_prompt or spec.samples_per_prompt) * num_prompts


def pilot_sizes(ids: Sequence[str], known: Container[str], spec: AllocationSpec) -> list[int]:
    """Number of pilot samples for each prompt. Uniform sampling has none, and known prompts have their own setting."""
    if spec.facts.is_uniform:
        return [0] * len(ids)
    if spec.parity == "reference":
        return [spec.pilot_samples] * len(ids)
    return [spec.revisit_pilot_samples if prompt_id in known else spec.pilot_samples for prompt_id in ids]


def main_budget(pilot_sizes: Sequence[int], spec: AllocationSpec) -> int:
    """Number of second-stage samples: the budget without the pilot.

    With `parity: reference` it is the whole budget, as in the paper's code.
    """
    total = round(spec.samples_per_prompt) * len(pilot_sizes)
    return total if spec.parity == "reference" else total - sum(pilot_sizes)
