"""Explanations of the terms in a report, for readers who did not run the job."""

from gvm_api.spec import AllocationSpec
from gvm_runs.display.traits import Trait, policy_traits

_TERMS = (
    (
        "accuracy",
        "Share of accepted responses on a held-out set. Responses that could not be judged count as wrong. Measured "
        "every few iterations, at the end, and by default before training. A reward of your own has one if the job "
        "sets reward.acceptThreshold, or as long as all its values are 0 or 1.",
    ),
    (
        "mean reward",
        "The mean over a held-out set. It is shown unless it equals the accuracy, as it does if all rewards are 0 or "
        "1. A response that could not be judged counts as 0, or as the lowest reward if that is negative.",
    ),
    (
        "prompts with a gradient",
        "A prompt gives no gradient if all samples of its group had the same reward (GRPO), or if none was accepted "
        "(RAFT). A fitted baseline skips most responses whose gradient is small. A KL penalty does not count.",
    ),
    (
        "cost",
        "Every token that went through the model, weighted by its price in generated tokens. Prefill is reading "
        "prompts and tool results, on the servers and for the predictor. Training includes the prompts' tokens, and "
        "any passes for log-probabilities and gradient norms. GPU-like prices are the median of published GPU runs.",
    ),
    (
        "tokens without gradient",
        "Generated tokens of responses that moved no weight: not judged, rejected under RAFT, with an advantage of 0 "
        "as in a GRPO group with equal rewards, masked, or in a skipped update. With a fitted baseline and cost: "
        "total, they are mostly responses with a small gradient, left out at random to save training.",
    ),
    (
        "replayed responses",
        "Accepted responses from earlier iterations that were trained on again. They cost training, but no generation.",
    ),
    (
        "log loss of the estimates",
        "How well acceptance rates were estimated before sampling, in nats per judged sample. Lower is better; a coin "
        "toss has 0.69.",
    ),
    (
        "acceptance rate",
        "Probability that the reward accepts a response to a prompt as correct.",
    ),
    (
        "share of high rewards",
        "A prompt's acceptance rate. Where prompts are chosen by a graded reward, it is the share of its responses "
        "that have the higher rewards of their group.",
    ),
    (
        "KL to old policy",
        "How far the model had moved from the policy that drew the samples when it trained on them, in nats per token. "
        "With one update per iteration on fresh samples it is only rounding noise, and is not shown.",
    ),
    ("KL to reference", "The divergence from iteration 0, which TRL logs as kl. It needs a klCoefficient."),
    ("entropy", "How undecided the policy is about the next token, in nats. Near 0 it stops exploring."),
    ("clip fraction", "Share of tokens whose importance ratio left the clip range, so that they are not trained on."),
    ("idle", "Share of the time in which the servers or the learner waited for the other."),
    ("unused", "Estimated share of the servers' time beyond what the same samples take on servers that are full."),
    (
        "stages of the loop",
        "Scoring computes hidden states, old log-probabilities and the realised variance. Allocation is the time that "
        "the allocator takes. Gradient norms are those of accepted pilot samples. Weight sync sends the new weights "
        "to the servers.",
    ),
)
"""Pairs of a term and its explanation."""

_VARIANCE_TERMS = (
    (
        "uniform sampling",
        "Equally many samples for every prompt at the same cost. The allocation is compared with this.",
    ),
    (
        "variance ratio",
        "Variance of the gradient divided by that of uniform sampling, each summed over the last 10 iterations. Lower "
        "is better. It is not a saving of tokens or time.",
    ),
    (
        "predicted, realised",
        "What the allocator expects, and what is measured from the samples. The measurement is biased low.",
    ),
)

_TERMS_BY_TRAIT: dict[Trait, tuple[str, str]] = {
    "skips_prompts": (
        "considered and sampled prompts",
        "Each iteration considers many prompts, and the allocation policy decides which of them to sample. "
        "Exploration samples a few that it would otherwise skip.",
    ),
    "varies_sizes": ("Gini coefficient", "0 if all prompts get equally many samples, near 1 if one gets them all."),
    "has_pilot": (
        "pilot, main",
        "Stages of sampling. The pilot draws a few samples of new prompts to estimate their difficulty, and main is "
        "the rest of the budget. Samples and tokens count both stages unless stated otherwise.",
    ),
}


def glossary(allocation: AllocationSpec) -> list[tuple[str, str]]:
    """The terms that the report of a job with this allocation uses, with their explanations, in alphabetical order."""
    traits = policy_traits(allocation)
    terms = [*_TERMS, *(_TERMS_BY_TRAIT[trait] for trait in traits)]
    terms += _VARIANCE_TERMS if "has_pilot" in traits else ()
    return sorted(terms, key=lambda pair: pair[0].lower())
