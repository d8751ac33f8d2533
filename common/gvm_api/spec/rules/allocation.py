"""Rules for `allocation`, and for which algorithms work with which policy."""

from gvm_api.rule import Expression, Rule, constant, equals, has, number, stated, value
from gvm_api.spec.policies import CHOSEN_SHARE, GROUP, USUAL_SIZE

_SELECTS = equals("policy", "gvm_auto")
_USUAL_SIZE = f"{_SELECTS.cel} ? {GROUP * CHOSEN_SHARE} : {USUAL_SIZE}"
"""The default of samplesPerPrompt. It depends on the policy, so the API server does not fill it in."""
_SIZE = Expression(
    value("samplesPerPrompt").evaluate, f"(has(self.samplesPerPrompt) ? self.samplesPerPrompt : {_USUAL_SIZE})"
)
_IS_FRACTION = Expression(lambda part: part.samples_per_prompt % 1, f"{_SIZE.cel} != double(int({_SIZE.cel}))")
_IS_REFERENCE = equals("parity", "reference")
_HAS_MINIMUM = equals("policy", "gvm_paper") & ~_IS_REFERENCE
_HAS_PILOT = _HAS_MINIMUM & (number("pilotSamples") + number("revisitPilotSamples") > 0)
_WHOLE = ("gvm_paper", "uniform")

ALLOCATION = (
    Rule(
        ~_IS_REFERENCE & (number("maxSamples") < _SIZE),
        "samplesPerPrompt",
        "<samplesPerPrompt> exceeds maxSamples <maxSamples>",
        "raise maxSamples",
    ),
    Rule(
        _IS_FRACTION & equals("policy", *_WHOLE),
        "samplesPerPrompt",
        f"<samplesPerPrompt> is not a whole number, which policy <policy|{' or '.join(_WHOLE)}> needs",
        "round it, or set policy: gvm_auto",
    ),
    Rule(
        _IS_REFERENCE & ~equals("policy", "gvm_paper"),
        "parity",
        "reference needs policy gvm_paper, not <policy|another one>",
        "set policy: gvm_paper",
    ),
    Rule(
        has("knownRates") & ~_SELECTS,
        "knownRates",
        "does not work with policy <policy|other than gvm_auto>",
        "set policy: gvm_auto",
    ),
    Rule(
        (_SELECTS | _HAS_MINIMUM) & (number("maxSamples") < number("minSamples")),
        "maxSamples",
        "<maxSamples> is less than minSamples <minSamples>",
        "raise it",
    ),
    *(
        Rule(
            _HAS_MINIMUM & (number(pilot) + number("minSamples") > _SIZE),
            pilot,
            f"<{pilot}> and minSamples <minSamples> exceed samplesPerPrompt <samplesPerPrompt>, which includes both",
            "lower them or raise samplesPerPrompt",
        )
        for pilot in ("pilotSamples", "revisitPilotSamples")
    ),
    Rule(
        _HAS_PILOT & equals("pilotReuse", "pooled") & equals("gradNorm.source", "current"),
        "pilotReuse",
        "pooled is biased with gradNorm.source current (n depends on the pooled gradients)",
        "set gradNorm.source: lagged or pilotReuse: fixed",
    ),
    Rule(
        _HAS_PILOT & equals("pilotReuse", "fixed") & equals("minSamples", 0),
        "pilotReuse",
        "fixed needs minSamples of at least 1, not 0",
        "set minSamples: 1",
    ),
)

KNOWN_RATES = (
    Rule(
        ~has("column").differs(has("path")), "", "needs exactly one of column and path", "write e.g. column: pass_rate"
    ),
)

_IS_RAFT = equals("algorithm.name", "raft", "raftpp")
_FITS_BASELINE = ~equals("algorithm.baseline", "group")
_NEEDS_GROUPS = ~(_IS_RAFT | _FITS_BASELINE | has("algorithm.rewardWeight") & equals("algorithm.rewardWeight", 0.0))
_TWO_STAGES = equals("allocation.policy", "gvm_paper")
_SAMPLES_ONCE = (
    equals("allocation.policy", *_WHOLE)
    & has("allocation.samplesPerPrompt")
    & equals("allocation.samplesPerPrompt", 1.0)
)
_SELECTS_SINGLES = equals("allocation.policy", "gvm_auto") & (
    equals("allocation.maxSamples", 1)
    | (_IS_RAFT | _FITS_BASELINE)
    & (number("allocation.minSamples") < 2)
    & ~(has("allocation.samplesPerPrompt") & (number("allocation.samplesPerPrompt") > 1))
)
_COMPARES_GROUPS = Expression(
    lambda spec: spec.reward.compares_groups,
    "(has(self.reward.scope) && self.reward.scope == 'group' "
    "|| has(self.reward.parts) && self.reward.parts.exists(part, has(part.scope) && part.scope == 'group'))",
)

_HAS_BATCH = has("algorithm.samplesPerIteration")
_BATCH = number("algorithm.samplesPerIteration")
_PRODUCT = number("algorithm.promptsPerIteration") * number("allocation.samplesPerPrompt")
_KNOWS_PRODUCT = _HAS_BATCH & has("algorithm.promptsPerIteration") & has("allocation.samplesPerPrompt")

ACROSS_SECTIONS = (
    Rule(
        _KNOWS_PRODUCT & ((_PRODUCT + constant(0.5) < _BATCH) | (_BATCH + constant(1.0) < _PRODUCT)),
        "algorithm.samplesPerIteration",
        "<algorithm.samplesPerIteration> is not promptsPerIteration <algorithm.promptsPerIteration> × "
        "allocation.samplesPerPrompt <allocation.samplesPerPrompt>",
        "set a multiple of <allocation.samplesPerPrompt|samplesPerPrompt>, and at most two of the three",
    ),
    Rule(
        _COMPARES_GROUPS & ~equals("allocation.policy", "gvm_auto", "uniform"),
        "allocation.policy",
        "<allocation.policy|gvm_paper (or your own)> may sample a prompt only once or in two stages, but a reward with "
        "scope group needs whole groups",
        "set policy: gvm_auto or uniform",
    ),
    Rule(
        _COMPARES_GROUPS & _SAMPLES_ONCE,
        "allocation.samplesPerPrompt",
        "1 leaves a reward with scope group nothing to compare a sample with",
        "set samplesPerPrompt: 2 or more",
    ),
    Rule(
        _COMPARES_GROUPS & _SELECTS_SINGLES,
        "allocation.policy",
        "<allocation.policy|gvm_auto> draws one sample per prompt in this job, which leaves a reward "
        "with scope group nothing to compare",
        "set algorithm.baseline: group with grpo, or set allocation.minSamples: 4, with maxSamples at least as high",
    ),
    Rule(
        has("algorithm.teacher") & stated("allocation.policy") & ~equals("allocation.policy", "uniform"),
        "algorithm.teacher",
        "does not work with allocation.policy <allocation.policy|other than uniform>, which chooses prompts for the "
        "reward",
        "set allocation: {policy: uniform, samplesPerPrompt: <size|8>}",
        {"size": lambda spec: 8 if spec.algorithm.trains_on_reward else 1},
    ),
    Rule(
        has("algorithm.advantage") & _TWO_STAGES,
        "algorithm.advantage",
        "is biased with allocation.policy gvm_paper, under which a prompt's results decide its number of samples",
        "set policy: gvm_auto or uniform",
    ),
    Rule(
        equals("allocation.parity", "reference") & equals("allocation.pilotSamples", 0),
        "allocation.parity",
        "reference needs a pilot",
        "set allocation.pilotSamples: 8",
    ),
    Rule(
        equals("allocation.policy", "gvm_auto")
        & has("algorithm.baseline")
        & _NEEDS_GROUPS
        & equals("allocation.maxSamples", 1),
        "allocation.maxSamples",
        "1 leaves <algorithm.name|this algorithm> nothing to compare a sample with",
        "raise it to 4",
    ),
    *(
        Rule(
            _SAMPLES_ONCE & _NEEDS_GROUPS & ~has("algorithm.advantage") & teacher,
            "allocation.samplesPerPrompt",
            f"1 leaves <algorithm.name|this algorithm> nothing to compare a sample with, so {result}",
            f"set samplesPerPrompt: 2 or more, {fix}",
        )
        for teacher, result, fix in (
            (
                ~has("algorithm.teacher"),
                "nothing would be learned",
                "algorithm.baseline: weighted, or algorithm.name: raftpp",
            ),
            (has("algorithm.teacher"), "only the teacher would count", "or algorithm.rewardWeight: 0"),
        )
    ),
    Rule(
        (number("algorithm.maxStaleness") > 0) & _TWO_STAGES,
        "algorithm.maxStaleness",
        "<algorithm.maxStaleness|above 0> draws samples while the learner trains, but allocation.policy gvm_paper "
        "needs the learner's gradient norms between its stages",
        "set maxStaleness: 0, or policy: gvm_auto",
    ),
    Rule(
        equals("allocation.pilotReuse", "fixed") & equals("algorithm.weights", "token_mean"),
        "allocation.pilotReuse",
        "fixed does not work with algorithm.weights token_mean",
        "set weights: prompt_mean or pilotReuse: discard",
    ),
    Rule(
        equals("allocation.pilotReuse", "fixed")
        & _TWO_STAGES
        & ~(_IS_RAFT | equals("allocation.parity", "reference"))
        & (number("allocation.minSamples") < 2),
        "allocation.minSamples",
        "<allocation.minSamples> is too low for pilotReuse fixed, because <algorithm.name|this algorithm> compares the "
        "samples of each stage",
        "set minSamples: 2",
    ),
    Rule(
        _FITS_BASELINE & _TWO_STAGES,
        "algorithm.baseline",
        "weighted is biased with allocation.policy gvm_paper, where the pilot's own "
        "results decide its estimates and sizes",
        "set policy: gvm_auto or uniform, or baseline: group",
    ),
    Rule(
        equals("allocation.gradNorm.parameters", "adapter") & ~has("model.lora"),
        "allocation.gradNorm.parameters",
        "adapter needs model.lora",
        "add lora: {}, or set parameters: embeddings",
    ),
)
