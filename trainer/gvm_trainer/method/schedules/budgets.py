"""How an iteration's samples are divided between two stages."""

from collections.abc import Container, Sequence

from gvm_api.spec import AllocationSpec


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
