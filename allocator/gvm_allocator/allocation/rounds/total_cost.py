"""The total cost of a prompt's next sample, by its result: prefill, generation and training, in generated tokens."""

import numpy as np
from numpy.typing import ArrayLike

from gvm_allocator.allocation.arrays import FloatArray
from gvm_allocator.allocation.estimates.lengths import Lengths
from gvm_api.spec.policies import EstimatorKind
from gvm_api.wire import SampleCosts


def total_cost(
    lengths: Lengths, costs: SampleCosts, a: FloatArray, b: FloatArray, *, estimator: EstimatorKind, first_round: int
) -> Lengths:
    """The costs in place of the lengths of m prompts' responses.

    RAFT trains on accepted responses, a fitted baseline on some rejected ones too, and a group is only trained on if
    it has both results.

    Args:
        a: with b, the Beta estimate of each prompt's acceptance rate, shape (m,).
        b: see a.
        first_round: number of samples that share a prompt, and that a group has.
    """
    columns: tuple[ArrayLike, ...] = (costs.prompt_tokens, 0, 0, costs.prompt_tokens)
    if (work := costs.prompt_work) is not None:
        columns = (work.prefilled_once, work.prefilled_each, work.trained_once, work.trained_each)
    prefilled_once, prefilled_each, trained_once, trained_each = (np.array(c, dtype=np.float64) for c in columns)
    trained = _both_results(a, b, first_round) if estimator == "rloo" else 1.0
    rejected = {"raft": 0.0, "rloo": trained, "baseline": costs.rejected_share}[estimator]
    # The first response of a round that is trained on pays for the prompt.
    p_untrained = 0.0 if estimator == "rloo" else (1.0 - rejected) * b / (a + b)
    prompt = trained_each + trained_once * sum(p_untrained**before for before in range(first_round)) / first_round
    prefill = costs.prefilled * (prefilled_once + first_round * prefilled_each) / first_round

    def cost(tokens: FloatArray, share_trained: FloatArray | float) -> FloatArray:
        return np.asarray(tokens + prefill + share_trained * costs.trained * (prompt + tokens))

    return Lengths(accepted=cost(lengths.accepted, trained), rejected=cost(lengths.rejected, rejected))


def _both_results(a: FloatArray, b: FloatArray, n: int) -> FloatArray:
    """1 − E pⁿ − E qⁿ."""
    steps = np.arange(n)[:, None]
    alike: FloatArray = sum(np.prod((count + steps) / (a + b + steps), axis=0) for count in (a, b))
    return 1.0 - alike
