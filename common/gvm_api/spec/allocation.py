"""How the sampling budget is divided among the prompts."""

from typing import Annotated, Literal

from pydantic import Field

from gvm_api.base import UNSET, SpecPart
from gvm_api.spec.affects import Inputs, Learning
from gvm_api.spec.policies import BUILT_IN, CHOSEN_SHARE, GROUP, POLICY_NAME, USUAL_SIZE
from gvm_api.spec.rules.allocation import ALLOCATION, KNOWN_RATES
from gvm_api.spec.values import Fraction, Location, Name, Positive


class PriorSpec(SpecPart):
    """The Beta prior on a prompt's acceptance rate, used until the prompt has been sampled."""

    source: Literal["predicted", "population", "fixed"] = "predicted"
    """predicted: a regression predicts each prompt's rate from the results of similar prompts, as far as that has
    proved true. population or fixed: one prior for all prompts, fitted to the results so far (empirical Bayes). Policy
    gvm_paper always uses the counts below."""

    accepted: Annotated[float, Field(gt=0)] = 1.0
    """gvm_paper: how many accepted samples the prior is worth."""

    rejected: Annotated[float, Field(gt=0)] = 1.0
    """gvm_paper: how many rejected samples the prior is worth."""


class GradNormSpec(SpecPart):
    """The gradient norm G that policy gvm_paper allocates by."""

    parameters: Literal["head", "embeddings", "adapter"] = "embeddings"
    """embeddings: gradient of the embedding matrix, as in the paper's code. head: gradient of the output head, which
    needs no backward pass. adapter: gradient of all matrices of model.lora, which is the gradient that such a job
    trains with."""

    source: Literal["lagged", "current"] = "lagged"
    """lagged: G comes from earlier visits and from similar prompts, so pilot samples can be used for training without
    bias. current: G comes from this iteration's pilot as well, as in the paper; pilot and main samples then get fixed
    weights."""

    smoothing: Annotated[float, Field(gt=0, le=1)] = 0.5
    """Weight of the latest visit in the moving average of G²."""


class PricesSpec(SpecPart):
    """What tokens cost on your hardware, in generated tokens."""

    prefilled: Annotated[float, Field(ge=0, le=1000)]
    """A token that is only read: of a prompt on a server or for the predictor, or of a response that is scored."""

    trained: Annotated[float, Field(ge=0, le=1000)]
    """A token of a prompt or of a response in an update."""


class KnownRatesSpec(SpecPart):
    """Acceptance rates to start from, in a column of the data set or in the log of an earlier run."""

    rules = KNOWN_RATES

    column: Annotated[Name, Field(min_length=1)] | None = None
    """Column with a rate (0.25 or 25%), or with counts of accepted and all samples (2/8). Empty cells are unknown."""

    path: Location | None = None
    """A gvm run directory, verl's rollout_data_dir, TRL's completions folder, or a table with the columns prompt,
    samples and accepted. Prompts of verl and TRL are matched by their text, the others by their ID."""

    samples: Annotated[int, Field(ge=1, le=4096)] = 8
    """Number of results that a rate without counts is worth; the default is a usual group. From a log, each prompt's
    latest visits are used until they have this many."""


class AllocationSpec(SpecPart):
    """How an iteration's samples are divided among the prompts."""

    rules = ALLOCATION

    policy: Learning[Annotated[str, Field(pattern=POLICY_NAME, max_length=63)]] = "gvm_auto"
    """Unset: gvm_auto, or uniform with a teacher. gvm_auto: choose the prompts that are worth most, by their own
    results and those of similar prompts, and sample each a few times. It scales the loss as TRL does. uniform: the same
    number for every prompt, the baseline. gvm_paper: the two stages of arXiv 2505.02391, a pilot and then
    n ∝ G/√(p + α/p^(β−1)). The name of a policy installed in the allocator's container image works too (entry point
    group gvm.policies)."""

    samples_per_prompt: Learning[Annotated[float, Field(gt=0, le=4096)]] = Field(
        default_factory=lambda earlier: GROUP * CHOSEN_SHARE if earlier.get("policy") == "gvm_auto" else USUAL_SIZE
    )
    """Average number of samples per considered prompt. Unset: algorithm.samplesPerIteration ÷ promptsPerIteration if
    both are set. Otherwise, with policy gvm_auto, enough for one prompt in eight, which is 0.5 with groups of 4 and
    0.125 without; 8 with other policies. uniform and gvm_paper need a whole number, which includes the pilot."""

    prices: Learning[PricesSpec | None] = UNSET
    """What tokens cost, for the run's choices of group size, replay and thinning, and for the cost that it reports.
    Unset: calculated from the model's size and the job, for an H100 if it requests GPUs and otherwise for a CPU. `gvm
    report` shows the prices that a run really had."""

    group_size: Learning[Annotated[int, Field(ge=2)]] = 8
    """For a policy of your own: samples for each prompt that it samples at all."""

    exploration: Learning[Annotated[float, Field(ge=0, lt=1)]] = 0.1
    """gvm_auto: keeps prompts from being ignored for good. Every prompt is sampled at least this share as often as
    under a random choice."""

    pilot_samples: Learning[Annotated[int, Field(ge=0)]] = 4
    """gvm_paper: samples that estimate the acceptance rate and gradient norm when a prompt is first visited; 0 relies
    on the prior."""

    revisit_pilot_samples: Learning[Annotated[int, Field(ge=0)]] = 0
    """gvm_paper: pilot samples when a prompt is visited again. 0, because earlier results usually suffice."""

    pilot_reuse: Learning[Literal["auto", "pooled", "fixed", "discard"]] = "auto"
    """gvm_paper: whether pilot samples are trained on. pooled: together with the others, which is unbiased only with
    gradNorm.source lagged. fixed: with a constant weight for each stage. discard: no, as in the paper's code. auto: the
    first of these that is unbiased."""

    min_samples: Learning[Annotated[int, Field(ge=0)]] = 1
    """gvm_auto: minimum number of samples of a chosen prompt, which otherwise gets 1, or 4 with groups.
    With a fitted baseline, gvm_auto chooses 2 or 4. gvm_paper: minimum number of samples per prompt after the pilot."""

    max_samples: Learning[Positive] = 64
    """Maximum number of samples per prompt in an iteration; with gvm_paper, after the pilot."""

    alpha: Learning[Annotated[float, Field(ge=0)]] = 1e-3
    """gvm_paper: regulariser α. A larger value spends fewer samples on prompts that are hardly ever solved."""

    beta: Learning[Annotated[float, Field(ge=1)]] = 2.0
    """gvm_paper: regulariser β. A larger value cuts off rarely solved prompts more sharply."""

    prior: Learning[PriorSpec] = PriorSpec()
    """Prior on the acceptance rate of prompts that have not been sampled yet."""

    known_rates: Inputs[KnownRatesSpec | None] = UNSET
    """Acceptance rates that are known before the run. They may be those of another model: the run learns how far to
    trust them. Needs policy gvm_auto. Unset: none."""

    discount: Learning[Fraction] = 0.98
    """gvm_paper: each iteration multiplies the weight of earlier results by this factor. Lower it if the model changes
    quickly."""

    memory: Learning[Annotated[float, Field(gt=0)]] = 2.0
    """gvm_paper: upper limit on the total weight of a prompt's earlier results, in samples, so that a few new results
    can outweigh them."""

    grad_norm: Learning[GradNormSpec] = GradNormSpec()
    """The gradient norm G that policy gvm_paper allocates by."""

    measure_variance: Learning[bool] = True
    """gvm_paper: measure the variance of the gradient, and what it would be if all prompts got the same number of
    samples. Turning it off saves GPU memory on the learner."""

    parity: Learning[Literal["none", "reference"]] = "none"
    """reference: reproduce the plans of the paper's code exactly (no prior, no minimum, its rounding). For comparisons
    only."""

    @property
    def selects(self) -> bool:
        """Whether prompts are chosen with known chances, and all chosen ones are sampled equally often."""
        return self.policy == "gvm_auto"

    @property
    def is_uniform(self) -> bool:
        """Whether every prompt gets samplesPerPrompt."""
        return self.policy == "uniform"

    @property
    def has_two_stages(self) -> bool:
        """Whether a pilot comes first, and a plan divides the rest of the budget."""
        return self.policy == "gvm_paper"

    @property
    def is_installed(self) -> bool:
        """Whether the policy comes from an installed package."""
        return self.policy not in BUILT_IN

    @property
    def samples_every_prompt(self) -> bool:
        """Whether the budget is a whole number of samples per prompt, which is divided among all of them."""
        return self.is_uniform or self.has_two_stages

    @property
    def uses_predictions(self) -> bool:
        """Whether predicted acceptance rates are used if there are any."""
        return self.prior.source == "predicted" and not self.has_two_stages

    def default_size(self, *, needs_groups: bool) -> float:
        """The default of `samplesPerPrompt` in a job whose algorithm needs groups, or does not."""
        if not self.selects:
            return USUAL_SIZE
        group_size = GROUP if needs_groups else 1
        return min(max(group_size, self.min_samples), self.max_samples) * CHOSEN_SHARE
