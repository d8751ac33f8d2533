"""Request and response bodies of the allocator's HTTP API, version 1.

Every request that changes something carries (iteration, block, key). Repeating it returns the first answer and changes
nothing.
"""

from collections.abc import Sized
from typing import Annotated, Any, Literal, Self

from pydantic import BeforeValidator, Field, model_validator

from gvm_api.base import UNSET, Contract, Count, Items
from gvm_api.errors import SpecError
from gvm_api.migrations.allocator import current_rules_request
from gvm_api.migrations.jobs import upgraded_allocation
from gvm_api.migrations.new_jobs import checked_allocation
from gvm_api.spec import MAX_PROMPTS, AllocationSpec, Family

Norm = Annotated[float, Field(ge=0, le=1e100, allow_inf_nan=False)]
"""A norm whose square is finite as well."""
Rate = Annotated[float, Field(ge=0, le=1)]
PromptId = Annotated[str, Field(min_length=1)]
Prompts = Annotated[Items[PromptId], Field(min_length=1, max_length=MAX_PROMPTS)]
PriorSource = Literal["fixed", "population", "predicted"]

Known = Annotated[float, Field(ge=0, le=2**53)]
"""A number of samples from before the run, which need not be whole."""

MOST_OPEN_ITERATIONS = 64
"""How many iterations may have their rules before the oldest of them has reported its results."""


def _omitted_if_default(default: Any) -> Any:
    """A field that is left out while it has its default, so that requests without it keep the digest in a ledger."""
    return Field(default=default, exclude_if=lambda value: value == default)


def _check_one_each(num_prompts: int, **entries: Sized) -> None:
    for name, values in entries.items():
        if len(values) not in (0, num_prompts):
            raise SpecError(
                name, f"has {len(values)} entries for {num_prompts} prompts", "give one for each prompt, or none at all"
            )


def _check_known(prompt_id: str, accepted: float, samples: float) -> None:
    if accepted > samples:
        raise SpecError(
            "knownAccepted",
            f"{accepted:g} of prompt {prompt_id!r} exceeds its knownSamples {samples:g}",
            "give the number of all its samples there",
        )


class RegisterJob(Contract):
    """A job's allocation policy and budget."""

    allocation: Annotated[AllocationSpec, BeforeValidator(checked_allocation)]
    """The policy and its settings."""

    family: Family | None = None
    """How the samples will be used, as in `RulesRequest`. Later requests need not repeat the family. A policy that does
    not support it is rejected here, before anything is sampled. If unset, the job keeps its earlier family."""


class Mutation(Contract):
    """Identifies a request that changes something, so that repeating it has no further effect."""

    iteration: Count
    """Iteration of the loop, from 0."""

    block: Count = 0
    """Block of prompts within the iteration."""

    key: str = Field(min_length=1, max_length=64)
    """Name of the request within its iteration and block, e.g. `pilot` or `main`."""


class PromptOutcome(Contract):
    """Results of one prompt's samples in one stage."""

    id: PromptId
    """The prompt's ID."""

    num_samples: Count
    """Number of samples drawn."""

    num_accepted: Count
    """Number of accepted samples."""

    num_unjudged: Count = 0
    """Samples that could not be judged (timeout or error). They are counted, but do not affect the acceptance rate."""

    num_better: Known | None = UNSET
    """For `gvm_auto` with graded rewards: the number of accepted samples with which rewards of 0 and 1 would have the
    same spread. If given, the prompt's rate is estimated from this number instead of `numAccepted`."""

    num_tokens: Count = 0
    """Response tokens of all these samples."""

    grad_norms: Items[Norm] = ()
    """L2 norms ‖∇ Σ_t log π‖ of the accepted samples for which they were measured."""

    predicted_rate: Rate | None = None
    """The acceptance rate predicted before sampling, if there was a prediction."""

    predicted_disagreement: Rate | None = UNSET
    """The prompt's entry in `predictedDisagreements` of the request for rules."""

    source: str = _omitted_if_default("")
    """Name of the prompt's source, if the data set is a mixture."""

    known_accepted: Known = _omitted_if_default(0.0)
    """The prompt's entry in `knownAccepted` of the request for rules, so that the allocator learns how far to trust
    known results."""

    known_samples: Known = _omitted_if_default(0.0)
    """The prompt's entry in `knownSamples` of the request for rules."""

    @model_validator(mode="after")
    def _counts_fit(self) -> Self:
        _check_known(self.id, self.known_accepted, self.known_samples)
        judged = self.num_samples - self.num_unjudged
        if self.num_accepted > judged:
            raise SpecError(
                "numAccepted",
                f"{self.num_accepted} of prompt {self.id!r} exceeds its {judged} judged samples (numSamples "
                f"{self.num_samples} − numUnjudged {self.num_unjudged})",
                "count each sample once",
            )
        if self.num_better is not None and self.num_better > judged:
            raise SpecError(
                "numBetter",
                f"{self.num_better:g} of prompt {self.id!r} exceeds its {judged} judged samples",
                f"give a number from 0 to {judged}",
            )
        if len(self.grad_norms) > self.num_accepted:
            raise SpecError(
                "gradNorms",
                f"of prompt {self.id!r} holds {len(self.grad_norms)} norms of {self.num_accepted} accepted samples",
                "give at most one for each",
            )
        return self


class ObserveRequest(Mutation):
    """The results of pilot or training samples."""

    stage: Literal["pilot", "main"]
    """`pilot` for the first of two stages, and `main` otherwise."""

    policy_version: Count
    """How often the model that draws the samples has changed."""

    outcomes: Annotated[Items[PromptOutcome], Field(max_length=MAX_PROMPTS)]
    """The results of each prompt that was sampled."""


class ObserveResponse(Contract):
    """The confirmation that results have been counted."""

    is_repeat: bool
    """Whether this request had already been counted."""

    num_samples: Count
    """Number of samples in the job's ledger after this change."""


class PlanRequest(Mutation):
    """A request to divide a budget of second-stage samples among prompts."""

    policy_version: Count
    """How often the model that draws the samples has changed."""

    prompt_ids: Prompts
    """The prompts among which the budget is divided."""

    budget: Count
    """Total number of samples, Σ n_i, without the pilot."""

    pooled_sizes: Items[Count] = ()
    """Number of pilot samples of each prompt that will be trained on together with the new ones. Empty if there are
    none."""

    gradient_source: Literal["lagged", "current"] = "current"
    """`lagged` ignores the gradient norms of this iteration, so that both stages can be pooled."""


class Plan(Contract):
    """The number of samples for each prompt. The two variances only have a meaning relative to each other."""

    policy: str
    """Name of the allocation policy."""

    prompt_ids: tuple[str, ...]
    """The prompts, in the order that the other lists follow."""

    sample_sizes: tuple[int, ...]
    """Number of samples n_i to draw for each prompt."""

    accept_rates: tuple[float, ...]
    """Posterior mean of each prompt's acceptance rate p_i."""

    grad_norms: tuple[float, ...]
    """Each prompt's gradient norm G_i, as used for the plan."""

    num_observed: tuple[int, ...]
    """Number of judged samples behind each prompt's estimate."""

    predicted_variance: float
    """The gradient's variance under this plan, (1/m²) Σ G_i² / (n_i p_i) for m prompts, including pooled samples."""

    predicted_variance_uniform: float
    """The same for the uniform plan with this budget."""

    num_at_floor: Count
    """Number of prompts that get `allocation.minSamples`."""

    num_at_cap: Count
    """Number of prompts that get `allocation.maxSamples`."""


class SampleCosts(Contract):
    """What a trainer has concluded from the costs of prefill and training."""

    rejected_share: Rate = 1.0
    """With a fitted baseline, the share of rejected responses that are trained on."""

    width: Annotated[int, Field(ge=1, le=4096, exclude_if=lambda value: value == 1)] = 1
    """The group size: `gvm_auto` gives each prompt that it chooses at least this many samples, which share their
    prefill. `allocation.maxSamples` limits it."""


class RulesRequest(Mutation):
    """A request for the number of samples of each of an iteration's prompts."""

    policy_version: Count
    """How often the model that draws the samples has changed."""

    prompt_ids: Prompts
    """The prompts that the iteration considers. Lists with an entry for each prompt follow this order."""

    budget: Annotated[float, Field(gt=0, le=2**53)]
    """How many samples the iteration may draw on average."""

    num_pending: Count = _omitted_if_default(0)
    """Samples of earlier rules that are still being drawn. Their budget is not left over."""

    family: Family = "raft"
    """How the samples will be used: `raft` averages accepted responses, and `rloo` compares them with rejected ones, as
    GRPO does. If left out, the job's registered family applies, or `raft` if the job has none."""

    seed: Count
    """Seed of the run. Determines the random part of the choice."""

    predicted_rates: Items[Rate] = ()
    """The trainer's prediction of each prompt's acceptance rate, made without that prompt's own results. Empty if there
    are no predictions."""

    predicted_disagreements: Items[Rate] = _omitted_if_default(())
    """Together with `predictedRates`: the predicted probability that of two samples of a prompt, one is accepted and
    the other rejected. Similar prompts can have a mean rate of ½ and still never give a mixed group."""

    fits_baseline: bool = _omitted_if_default(False)
    """Whether family `rloo` compares a reward with a fitted baseline, so that a single sample has a gradient."""

    costs: SampleCosts | None = UNSET
    """If left out, groups are as small as the algorithm allows, and all responses count as trained on."""

    sources: Items[str] = _omitted_if_default(())
    """Name of each prompt's source. Each source has its own prior. Empty if all prompts have the same source."""

    focus: Rate = _omitted_if_default(1.0)
    """How strongly `gvm_auto` favours the most valuable prompts. 1 suits tasks with free-form
    reasoning, and 0 suits tasks whose accepted responses to a prompt are nearly alike."""

    is_broad: bool = _omitted_if_default(False)
    """Whether `gvm_auto` gives about the same chance to all prompts that are likely enough to have a gradient, instead
    of favouring the likeliest. Recommended for algorithms that compare a group's samples."""

    known_accepted: Items[Known] = _omitted_if_default(())
    """How many of each prompt's `knownSamples` were accepted."""

    known_samples: Items[Known] = _omitted_if_default(())
    """Each prompt's number of samples from before the run, perhaps by another model; 0 if the prompt has none. Empty if
    no prompt has any."""

    _current = model_validator(mode="before")(staticmethod(current_rules_request))

    @model_validator(mode="after")
    def _describes_each_prompt(self) -> Self:
        m = len(self.prompt_ids)
        _check_one_each(m, predictedRates=self.predicted_rates, sources=self.sources, knownSamples=self.known_samples)
        if len(self.predicted_disagreements) not in (0, len(self.predicted_rates)):
            raise SpecError(
                "predictedDisagreements",
                f"has {len(self.predicted_disagreements)} entries and predictedRates {len(self.predicted_rates)}",
                "give one for each predicted rate, or none at all",
            )
        if len(self.known_accepted) != len(self.known_samples):
            raise SpecError(
                "knownAccepted",
                f"has {len(self.known_accepted)} entries and knownSamples {len(self.known_samples)}",
                "give both for each prompt, or neither",
            )
        for known in zip(self.prompt_ids, self.known_accepted, self.known_samples, strict=False):
            _check_known(*known)
        return self


class PolicyMemory(Contract):
    """What a policy stored for its next decision."""

    policy: str = ""
    """Name of the policy."""

    values: Annotated[Items[float], Field(max_length=64)] = ()
    """The stored numbers, whose meaning is up to the policy."""


class Rules(Contract):
    """The number of samples for each prompt, and the estimates behind them."""

    policy: str
    """Name of the allocation policy."""

    prompt_ids: tuple[str, ...]
    """The prompts, in the order that the lists with an entry for each prompt follow."""

    first_rounds: tuple[int, ...]
    """Number of samples to draw for each prompt. 0 skips the prompt."""

    accept_rates: tuple[float, ...]
    """Each prompt's estimated acceptance rate p_i before the iteration."""

    num_observed: tuple[int, ...]
    """Each prompt's number of judged samples from earlier visits."""

    num_explored: Count
    """Number of prompts that were chosen at random for exploration, although they are not worth it."""

    prior: PriorSource = "fixed"
    """Where a prompt's estimate comes from before its own results: a fixed prior before any result
    (`fixed`), the distribution over all prompts (`population`), or the predictions (`predicted`)."""

    prior_strength: float = 0.0
    """Number of samples that the prior is worth, a + b."""

    bound: str = ""
    """Why the budget cannot be spent. Empty if it is spent on average."""

    memory: PolicyMemory = PolicyMemory()
    """What the policy stored for its next decision."""

    chances: tuple[float, ...] = _omitted_if_default(())
    """Under `gvm_auto`, the probability that each prompt had of being chosen. Otherwise empty."""


class PromptPosterior(Contract):
    """The estimates for one prompt."""

    id: str
    """The prompt's ID."""

    accepted: float
    """Discounted number of accepted samples, without the prior."""

    rejected: float
    """Discounted number of rejected samples, without the prior."""

    grad_norm: float | None
    """Smoothed gradient norm G, or null if it was never measured."""

    mean_tokens: float | None
    """Mean length of a response, in tokens. Null if the prompt has no samples."""

    num_visits: Count
    """How often the prompt has been visited."""

    last_policy_version: int
    """The newest policy version with results for the prompt, or -1 if it was never visited."""


class PosteriorRequest(Contract):
    """A request for the estimates of some prompts."""

    prompt_ids: Annotated[Items[PromptId], Field(max_length=MAX_PROMPTS)]
    """The prompts whose estimates are wanted."""


class PosteriorResponse(Contract):
    """The estimates of some prompts."""

    prompts: tuple[PromptPosterior, ...]
    """The requested prompts that have been visited before, in the requested order."""


class LedgerTotals(Contract):
    """Totals of a job. Every sample counts once."""

    num_pilot: Count
    """Samples of stage `pilot`."""

    num_main: Count
    """Samples of stage `main`."""

    num_accepted: Count
    """Accepted samples of both stages."""

    num_unjudged: Count
    """Samples that could not be judged."""

    num_tokens: Count
    """Response tokens of all samples."""

    budget: float = 0.0
    """Total budget of all iterations with rules, in samples."""

    memory: PolicyMemory = PolicyMemory()
    """What the policy stored in the newest iteration."""

    @property
    def num_samples(self) -> int:
        """Samples of both stages."""
        return self.num_pilot + self.num_main


class Snapshot(Contract):
    """The complete state of a job, for checkpoints."""

    version: Literal[1] = 1
    """Version of the snapshot's format."""

    allocation: Annotated[AllocationSpec, BeforeValidator(upgraded_allocation)]
    """The job's policy and its settings."""

    state: dict[str, Any]
    """The allocator's internal state, which nothing else should interpret."""
