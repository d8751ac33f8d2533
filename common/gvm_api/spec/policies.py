"""The names and facts of the built-in allocation policies, which validation, displays and allocator all read here.

The policies themselves are in `gvm_allocator.allocation`. Policies of installed packages are unknown here; the
allocator checks them.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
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
    """What a policy fixes, defaults and needs. Other code asks `AllocationSpec.facts` instead of comparing names."""

    families: tuple[Family, ...] = BOTH
    """Families of algorithms for which it is sound."""

    why_not: str = ""
    """Why it does not work with the others."""

    usual_size: float = 8.0
    """The default of `allocation.samplesPerPrompt`."""

    sizes_by_algorithm: bool = False
    """Whether a job replaces that default by `CHOSEN_SHARE` of the samples that its algorithm needs of a prompt."""

    fixed_settings: Mapping[str, object] = field(default_factory=dict)
    """The fields of `allocation` that have these values, whatever the job says."""

    replays_for: tuple[Family, ...] = ()
    """Families of algorithms that replay stored responses by default."""

    has_trl_scale: bool = False
    """Whether the loss is a mean over the sampled tokens, as in TRL."""

    selects: bool = False
    """Whether it chooses prompts by fitted estimates, with known chances, and samples all of them equally often."""

    predicts: Literal["nothing", "rates", "groups"] = "rates"
    """What it can take from similar prompts: their acceptance rates, or also whether their groups are mixed."""

    is_uniform: bool = False
    """Whether every prompt gets samplesPerPrompt."""

    rounds: Literal["growing", "pilot", "single_samples"] = "growing"
    """How it samples a prompt unless `is_settled`: in growing rounds, a pilot and the rest, or one at a time."""

    remembers_prompts: bool = False
    """Whether it keeps a history of its own for each prompt."""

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
_CHOSEN_PROMPTS = PolicyFacts(
    selects=True, is_settled=True, counts_tokens=False, uses_gradients=False, has_one_width=True
)

GROUP: Final = 4
"""Samples of a prompt for algorithms that compare them with each other. Fewer would too often all be alike."""

CHOSEN_SHARE: Final = 1 / 8
"""The share of the considered prompts that we recommend sampling."""

BUILT_IN: Final[Mapping[str, PolicyFacts]] = MappingProxyType(
    {
        "gvm_auto": replace(
            _CHOSEN_PROMPTS,
            usual_size=GROUP * CHOSEN_SHARE,
            sizes_by_algorithm=True,
            fixed_settings={"cost": "total", "measure_variance": False},
            replays_for=("raft",),
            has_trl_scale=True,
            predicts="groups",
        ),
        "gvm_select": replace(_CHOSEN_PROMPTS, usual_size=0.25, replays_for=BOTH, predicts="nothing"),
        "gvm": PolicyFacts(usual_size=0.5, replays_for=BOTH, has_price=True),
        "gvm_paper": PolicyFacts(
            is_two_stage=True, is_sequential=False, counts_tokens=False, needs_integer_budget=True, uses_rates=False
        ),
        "uniform": PolicyFacts(
            is_uniform=True,
            is_two_stage=True,
            counts_tokens=False,
            needs_integer_budget=True,
            is_settled=True,
            uses_gradients=False,
            uses_rates=False,
            has_one_width=True,
        ),
        "first_accept": PolicyFacts(families=("raft",), why_not=_ONE_VERDICT, rounds="single_samples"),
        "dapo_filter": replace(_EQUAL_GROUPS, needs_both_verdicts=True),
        "greso": replace(_EQUAL_GROUPS, remembers_prompts=True),
        "cures": _UNEQUAL_GROUPS,
        "bernoulli": _UNEQUAL_GROUPS,
        "knapsack": _UNEQUAL_GROUPS,
        "pilot_commit": PolicyFacts(has_group=True, fills_groups=True, rounds="pilot"),
    }
)
"""By the name used in `allocation.policy`."""

INSTALLED: Final = PolicyFacts(replays_for=BOTH)
"""What is assumed about a policy from an installed package."""


def facts_of(policy: str) -> PolicyFacts:
    """The facts of the policy with this name."""
    return BUILT_IN.get(policy, INSTALLED)


POLICY_NAME = r"^[A-Za-z][A-Za-z0-9_.-]*$"
"""Valid names for policies."""


def only_for(family: Family) -> tuple[str, ...]:
    """The built-in policies that support only one family."""
    return tuple(name for name, facts in BUILT_IN.items() if facts.families == (family,))


def policies_with(fact: str, *, value: bool = True) -> tuple[str, ...]:
    """The built-in policies for which a fact has the given value."""
    return tuple(name for name, facts in BUILT_IN.items() if getattr(facts, fact) is value)
