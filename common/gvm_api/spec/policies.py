"""The names and facts of the built-in allocation policies, which validation, displays and allocator all read here.

The policies themselves are in `gvm_allocator.allocation`. Policies of installed packages are unknown here; the
allocator checks them.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from types import MappingProxyType
from typing import Final, Literal

Family = Literal["raft", "rloo"]
"""How samples become a gradient: raft averages accepted scores (raft, raftpp), rloo contrasts them with the rejected
ones (all other algorithms)."""

BOTH: Final[tuple[Family, ...]] = ("raft", "rloo")

EstimatorKind = Family | Literal["baseline"]
"""The family, with rloo told apart by what a reward is compared with: other samples (rloo), or a fitted baseline."""

REJECTED_NOISE: Final = 2.4
"""Squared gradient of a rejected response, relative to that of an accepted one, as measured on SmolLM2-135M."""


def estimator_kind(family: Family, *, fits_baseline: bool) -> EstimatorKind:
    """The kind of gradient estimator, which determines a sample's value and the error of a prompt's gradient."""
    return "baseline" if fits_baseline and family == "rloo" else family


@dataclass(frozen=True, kw_only=True, slots=True)
class PolicyFacts:
    """What other code needs to know about a policy."""

    families: tuple[Family, ...] = BOTH
    """Families of algorithms for which it is sound."""

    why_not: str = ""
    """Why it does not work with the others."""

    usual_size: float = 8.0
    """The default of `allocation.samplesPerPrompt`. In a job, that of gvm_auto also depends on the algorithm."""

    is_two_stage: bool = False
    """Whether it also supports schedule two_stage."""

    is_sequential: bool = True
    """Whether it supports schedule sequential."""

    counts_tokens: bool = True
    """Whether its budget can be given in tokens."""

    needs_integer_budget: bool = False
    """Whether the budget has to be a whole number: every prompt gets samplesPerPrompt, or the policy divides an exact
    total."""

    is_settled: bool = False
    """Whether a prompt's number of samples is known before the first one is drawn."""

    has_group: bool = False
    """Whether it uses `groupSize`."""

    fills_groups: bool = False
    """Whether no prompt gets more than `groupSize`."""

    needs_both_verdicts: bool = False
    """Whether prompts are left out of the update if their results are all equal."""

    uses_gradients: bool = True
    """Whether measured gradients may influence its decisions."""

    uses_rates: bool = True
    """Whether it uses estimated acceptance rates."""

    has_price: bool = False
    """Whether it draws a sample only if its expected benefit exceeds a price."""

    has_one_width: bool = False
    """Whether all prompts that an iteration samples get the same number of samples."""


_ONE_VERDICT = "after a first round with equal results, all further samples would have weight 0"
_CONTRAST = "it is designed for algorithms that compare accepted with rejected samples"

_EQUAL_GROUPS = PolicyFacts(
    is_settled=True, has_group=True, fills_groups=True, uses_gradients=False, uses_rates=False, has_one_width=True
)
_UNEQUAL_GROUPS = PolicyFacts(
    families=("rloo",), why_not=_CONTRAST, is_settled=True, has_group=True, counts_tokens=False
)
_CHOSEN_PROMPTS = PolicyFacts(is_settled=True, counts_tokens=False, uses_gradients=False, has_one_width=True)

SELECTING: Final = ("gvm_auto", "gvm_select")
"""The policies that choose prompts, and sample all of them equally often."""

GROUP: Final = 4
"""Samples of a prompt for algorithms that compare them with each other. Fewer would too often all be alike."""

CHOSEN_SHARE: Final = 1 / 8
"""The share of the considered prompts that we recommend sampling."""

BUILT_IN: Final[Mapping[str, PolicyFacts]] = MappingProxyType(
    {
        "gvm_auto": replace(_CHOSEN_PROMPTS, usual_size=GROUP * CHOSEN_SHARE),
        "gvm_select": replace(_CHOSEN_PROMPTS, usual_size=0.25),
        "gvm": PolicyFacts(usual_size=0.5, has_price=True),
        "gvm_paper": PolicyFacts(
            is_two_stage=True, is_sequential=False, counts_tokens=False, needs_integer_budget=True, uses_rates=False
        ),
        "uniform": PolicyFacts(
            is_two_stage=True,
            counts_tokens=False,
            needs_integer_budget=True,
            is_settled=True,
            uses_gradients=False,
            uses_rates=False,
            has_one_width=True,
        ),
        "first_accept": PolicyFacts(families=("raft",), why_not=_ONE_VERDICT),
        "dapo_filter": replace(_EQUAL_GROUPS, needs_both_verdicts=True),
        "greso": _EQUAL_GROUPS,
        "cures": _UNEQUAL_GROUPS,
        "bernoulli": _UNEQUAL_GROUPS,
        "knapsack": _UNEQUAL_GROUPS,
        "pilot_commit": PolicyFacts(has_group=True, fills_groups=True),
    }
)
"""By the name used in `allocation.policy`."""


def usual_size(policy: str) -> float:
    """The default of `allocation.samplesPerPrompt`."""
    return BUILT_IN.get(policy, PolicyFacts()).usual_size


POLICY_NAME = r"^[A-Za-z][A-Za-z0-9_.-]*$"
"""Valid names for policies."""


def only_for(family: Family) -> tuple[str, ...]:
    """The built-in policies that support only one family."""
    return tuple(name for name, facts in BUILT_IN.items() if facts.families == (family,))


def policies_with(fact: str, *, value: bool = True) -> tuple[str, ...]:
    """The built-in policies for which a fact has the given value."""
    return tuple(name for name, facts in BUILT_IN.items() if getattr(facts, fact) is value)
