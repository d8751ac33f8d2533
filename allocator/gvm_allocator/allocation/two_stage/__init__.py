"""Two-stage plans (`planning`), and their variance coefficients: one formula per file, chosen by name."""

from collections.abc import Mapping
from types import MappingProxyType
from typing import Final

from gvm_allocator.allocation.two_stage.base import Coefficients, PromptStatistics, TwoStageSettings
from gvm_allocator.allocation.two_stage.gvm_paper import gvm_paper
from gvm_allocator.allocation.two_stage.uniform import uniform

COEFFICIENTS: Final[Mapping[str, Coefficients]] = MappingProxyType({"gvm_paper": gvm_paper, "uniform": uniform})

__all__ = ["COEFFICIENTS", "Coefficients", "PromptStatistics", "TwoStageSettings", "get_coefficients"]


def get_coefficients(policy: str) -> Coefficients:
    """The coefficients of a policy. In two stages, gvm is another name for gvm_paper.

    Raises:
        ValueError: the policy has none.
    """
    try:
        return COEFFICIENTS["gvm_paper" if policy == "gvm" else policy]
    except KeyError:
        raise ValueError(
            f"policy {policy!r} plans no sizes in two stages; use one of: {', '.join(sorted(COEFFICIENTS))}"
        ) from None
