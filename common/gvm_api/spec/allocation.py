"""How the sampling budget is divided among the prompts."""

from typing import Annotated, Literal

from pydantic import Field, ValidationInfo, field_validator

from gvm_api.base import UNSET, SpecPart
from gvm_api.spec.affects import Inputs, Learning
from gvm_api.spec.known_rates import KnownRatesSpec
from gvm_api.spec.policies import CHOSEN_SHARE, GROUP, POLICY_NAME, PolicyFacts, facts_of
from gvm_api.spec.rules.allocation import ALLOCATION
from gvm_api.spec.values import Fraction, Positive


class PriorSpec(SpecPart):
    """The Beta prior on a prompt's acceptance rate, used until the prompt has been sampled."""

    source: Literal["predicted", "population", "fixed"] = "predicted"
    """predicted: a regression predicts each prompt's rate from the results of similar prompts, as far as that fits
    better than one prior for all. population: one prior for all prompts, fitted to the results so far (empirical
    Bayes). fixed: always the counts below. Only policies that allocate by acceptance rate predict it, except
    gvm_select. With gvm_auto, fixed is the same as population."""

    accepted: Annotated[float, Field(gt=0)] = 1.0
    """How many accepted samples the prior is worth, until enough responses have been judged."""

    rejected: Annotated[float, Field(gt=0)] = 1.0
    """How many rejected samples the prior is worth, until enough responses have been judged."""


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


class AllocationSpec(SpecPart):
    """How an iteration's samples are divided among the prompts."""

    rules = ALLOCATION

    policy: Learning[Annotated[str, Field(pattern=POLICY_NAME, max_length=63)]] = "gvm_auto"
    """Unset: gvm_auto, or uniform with a teacher. gvm_auto: choose the prompts that are worth most, by their own
    results and those of similar prompts, and sample each a few times. It scales the loss as TRL does. gvm_select:
    choose prompts by their own results only. gvm: sample in rounds, for as long as one more response is worth its cost.
    uniform: the same number for every prompt, the baseline. gvm_paper: the allocation of arXiv 2505.02391,
    n ∝ G/√(p + α/p^(β−1)); needs schedule two_stage. Also built in, from other papers: first_accept, dapo_filter,
    greso, cures, bernoulli, knapsack and pilot_commit. The name of a policy installed in the allocator's container
    image works too (entry point group gvm.policies)."""

    schedule: Learning[Literal["sequential", "two_stage"]] = "sequential"
    """sequential: one stream of samples, in which each prompt stops as soon as its results so far say so. two_stage: a
    pilot, then a plan, then the remaining samples, as in the paper."""

    samples_per_prompt: Learning[Annotated[float, Field(gt=0, le=4096)]] = Field(
        default_factory=lambda earlier: facts_of(earlier.get("policy", "")).usual_size
    )
    """Average number of samples per considered prompt. Unset: algorithm.samplesPerIteration ÷ promptsPerIteration if
    both are set. Otherwise, with policy gvm_auto, enough for one prompt in eight, which is 0.5 with groups of 4 and
    0.125 without; 0.25 with gvm_select, 0.5 with gvm, and 8 with others. uniform and gvm_paper need a whole number,
    which includes the pilot."""

    tokens_per_prompt: Learning[Annotated[float, Field(gt=0)] | None] = None
    """Budget as an average number of generated tokens per considered prompt, used instead of samplesPerPrompt. Prompts
    with long responses then get fewer samples. Unset: the budget counts samples. Not for gvm_auto, gvm_select,
    uniform, gvm_paper, cures, bernoulli and knapsack."""

    cost: Learning[Literal["generated", "total"]] = "generated"
    """What policies gvm_select and gvm economise. generated, their default: only responses. total: also prefill and
    training, at `prices`. Samples then share a prefill if that pays, responses are only replayed while that pays
    (unless algorithm.replay.responsesPerIteration is set), and gvm's predictor reads only as many prompts as pay for
    it. The budget still counts samples or generated tokens. It has no effect on GRPO with gvm_select and no
    replay. gvm_auto always uses total."""

    prices: Learning[PricesSpec | None] = UNSET
    """What tokens cost, for `cost: total` and for the cost that every run reports. Unset: calculated from the model's
    size and the job, for an H100 if it requests GPUs and otherwise for a CPU. `gvm report` shows the prices that a run
    really had."""

    group_size: Learning[Annotated[int, Field(ge=2)]] = 8
    """Samples for each prompt that is sampled at all: exactly as many under the policies dapo_filter and greso, on
    average under cures, bernoulli and knapsack, at most under pilot_commit. The budget decides how many prompts
    are sampled; they are chosen at random."""

    exploration: Learning[Annotated[float, Field(ge=0, lt=1)]] = 0.1
    """Keeps prompts from being ignored for good. gvm_auto and gvm_select: every prompt is sampled at least this share
    as often as under a random choice. gvm: this share of the budget goes to random prompts that would otherwise be
    skipped."""

    pilot_samples: Learning[Annotated[int, Field(ge=0)]] = 4
    """two_stage: samples that estimate the acceptance rate and gradient norm when a prompt is first visited; 0 relies
    on the prior. pilot_commit: samples in the first round of every prompt."""

    revisit_pilot_samples: Learning[Annotated[int, Field(ge=0)]] = 0
    """two_stage: pilot samples when a prompt is visited again. 0, because earlier results usually suffice."""

    pilot_reuse: Learning[Literal["auto", "pooled", "fixed", "discard"]] = "auto"
    """two_stage: whether pilot samples are trained on. pooled: together with the others, which is unbiased only with
    gradNorm.source lagged. fixed: with a constant weight for each stage. discard: no, as in the paper's code. auto: the
    first of these that is unbiased."""

    min_samples: Learning[Annotated[int, Field(ge=0)]] = 1
    """gvm_auto and gvm_select: minimum number of samples of a chosen prompt, which otherwise gets 1, or 4 with groups.
    With a fitted baseline, gvm_auto chooses 2 or 4. two_stage: minimum number of samples per prompt after the pilot."""

    max_samples: Learning[Positive] = 64
    """Maximum number of samples per prompt in an iteration; with two_stage, after the pilot."""

    alpha: Learning[Annotated[float, Field(ge=0)]] = 1e-3
    """gvm_paper: regulariser α. A larger value spends fewer samples on prompts that are hardly ever solved."""

    beta: Learning[Annotated[float, Field(ge=1)]] = 2.0
    """gvm_paper: regulariser β. A larger value cuts off rarely solved prompts more sharply."""

    prior: Learning[PriorSpec] = PriorSpec()
    """Prior on the acceptance rate of prompts that have not been sampled yet."""

    known_rates: Inputs[KnownRatesSpec | None] = UNSET
    """Acceptance rates that are known before the run. They may be those of another model: the run learns how far to
    trust them. Needs policy gvm_auto or gvm_select. Unset: none."""

    discount: Learning[Fraction] = 0.98
    """Each iteration multiplies the weight of earlier results by this factor. Lower it if the model changes quickly."""

    discount_per: Learning[Literal["iteration", "visit"] | None] = UNSET
    """What `discount` is applied for. iteration: every iteration since a prompt was last sampled. visit: once whenever
    it is sampled again, and `memory` does not apply. Unset: iteration."""

    memory: Learning[Annotated[float, Field(gt=0)]] = 2.0
    """Upper limit on the total weight of a prompt's earlier results, in samples, so that a few new results can outweigh
    them."""

    grad_norm: Learning[GradNormSpec] = GradNormSpec()
    """The gradient norm G that policy gvm_paper allocates by."""

    measure_variance: Learning[bool] = True
    """Measure the variance of the gradient, and what it would be if all prompts got the same number of samples. Policy
    gvm allocates by it. With gvm_select it only provides metrics, and turning it off shortens the updates. With
    two_stage, turning it off saves GPU memory on the learner. Unset: true. gvm_auto never measures it."""

    parity: Learning[Literal["none", "reference"]] = "none"
    """reference: reproduce the plans of the paper's code exactly (no prior, no minimum, its rounding). For comparisons
    only."""

    @field_validator("cost", "measure_variance")
    @classmethod
    def _as_the_policy_fixes_it(cls, value: object, info: ValidationInfo) -> object:
        # Stored jobs have both fields filled in, so their own choice cannot be told from a default.
        return facts_of(info.data.get("policy", "")).fixed_settings.get(str(info.field_name), value)

    @property
    def facts(self) -> PolicyFacts:
        """What the policy fixes, defaults and needs."""
        return facts_of(self.policy)

    def default_size(self, *, needs_groups: bool) -> float:
        """The default of `samplesPerPrompt` in a job whose algorithm needs groups, or does not."""
        if not self.facts.sizes_by_algorithm:
            return self.facts.usual_size
        width = GROUP if needs_groups else 1
        return min(max(width, self.min_samples), self.max_samples) * CHOSEN_SHARE

    @property
    def uses_predictions(self) -> bool:
        """Whether predicted acceptance rates are used if there are any."""
        return self.prior.source == "predicted" and self.facts.predicts != "nothing"

    @property
    def predicts_groups(self) -> bool:
        """Whether similar prompts also predict if a prompt's group will be mixed."""
        return self.uses_predictions and self.facts.predicts == "groups"

    @property
    def measures_grad_norms(self) -> bool:
        """Whether exact gradient norms are computed, either for the plan or to report its variance."""
        return self.schedule == "two_stage" and (self.measure_variance or not self.facts.is_uniform)

    @property
    def sketches_gradients(self) -> bool:
        """Whether updates sketch the gradients of samples, which shows how much they vary."""
        return self.schedule == "sequential" and self.measure_variance
