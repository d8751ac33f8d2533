"""Asks a policy for a decision, and rejects one that makes no sense before anything is sampled."""

import sys
import traceback
from collections.abc import Sequence
from concurrent.futures import Future
from contextlib import redirect_stdout
from pathlib import Path
from threading import Thread
from typing import Any

import numpy as np
import numpy.typing as npt

from gvm_allocator.allocation.arrays import BoolArray, IntArray
from gvm_allocator.allocation.interface import Block, Decision, Policy
from gvm_api.spec import BUILT_IN
from gvm_api.wording import quoted

_MOST_MEMORY = 64
_LONGEST_SECONDS = 30.0
"""Time limit for an installed policy. The allocator answers no other request meanwhile, and the learner waits for twice
as long."""
_CEILING = 8.0
"""An iteration never draws more than this multiple of its budget. This protects memory."""
_FAR_OFF = 1.5
"""Factor between samples and budget that is no longer due to rounding or caps."""


def decide(policy: Policy, block: Block) -> Decision:
    """The policy's decision, after checking it.

    Raises:
        ValueError: the policy raised an exception, took too long, or decided something invalid. The message names the
            policy, and the prompt if one is to blame.
    """
    decided = f"policy {policy.name} decided"
    try:
        decision = policy.decide(block) if policy.name in BUILT_IN else _in_time(policy, block)
    except (Exception, SystemExit) as error:  # a policy that exits must not end the allocator
        cause = f"{type(error).__name__}: {error}{_place(error)}"
        raise ValueError(f"policy {policy.name} could not decide on {block.num_prompts} prompts: {cause}") from error
    if not isinstance(decision, Decision):
        raise ValueError(f"{decided} {quoted(decision, 80)}; return a Decision")
    _check_sizes(decided, block, decision.first_rounds)
    if policy.name not in BUILT_IN:
        _check_groups(decided, block, decision.first_rounds)
    _check_remarks(decided, block, decision)
    return decision


def budget_warning(policy: Policy, block: Block, decision: Decision) -> str:
    """A warning about an installed policy that misses its budget. Usually empty."""
    spent, asked = int(decision.first_rounds.sum()), block.asked
    if policy.name in BUILT_IN or asked / _FAR_OFF <= spent <= asked * _FAR_OFF:
        return ""
    return f"policy {policy.name} expects to spend {spent} where the budget is {asked:.0f}"


def _in_time(policy: Policy, block: Block) -> Decision:
    answer: Future[Decision] = Future()

    def ask() -> None:
        try:
            answer.set_result(policy.decide(block))
        except BaseException as error:  # noqa: BLE001  # the waiting thread must learn of every exception
            answer.set_exception(error)

    try:
        with redirect_stdout(sys.stderr):  # a command's results go to standard output
            Thread(target=ask, name=f"policy {policy.name}", daemon=True).start()  # a thread cannot be stopped
            return answer.result(_LONGEST_SECONDS)
    except TimeoutError as error:
        if answer.done():  # the policy itself raised TimeoutError
            raise
        raise TimeoutError(f"it took longer than {_LONGEST_SECONDS:g} s") from error


def _check_sizes(decided: str, block: Block, sizes: npt.NDArray[Any]) -> None:
    m = block.num_prompts
    if not isinstance(sizes, np.ndarray) or sizes.shape != (m,):
        shape = getattr(sizes, "shape", type(sizes).__name__)
        raise ValueError(f"{decided} sizes of shape {shape}; give whole numbers of ({m},)")
    if sizes.dtype.kind == "f":
        _refuse(decided, block, sizes, np.isnan(sizes) | (np.floor(sizes) != sizes))
    if sizes.dtype.kind in "if":
        _refuse(decided, block, sizes, (sizes < 0) | (sizes > block.allocation.max_samples))
    if sizes.dtype.kind != "i":
        raise ValueError(f"{decided} sizes of type {sizes.dtype}; give whole numbers (astype(np.int64))")
    if sizes.sum() > (most := max(_CEILING * block.asked, m)):  # one sample of each prompt is always allowed
        raise ValueError(
            f"{decided} on {sizes.sum()} samples where the block's budget is {block.asked:.0f}; let it decide on no "
            f"more than {most:.0f}"
        )


def _check_groups(decided: str, block: Block, sizes: IntArray) -> None:
    if block.family == "rloo" and not block.fits_baseline and sizes.max(initial=0) == 1:
        raise ValueError(
            f"{decided} a single sample for every prompt, but algorithms that compare accepted with rejected responses "
            "need 2 or more, and would learn nothing; give fewer prompts more samples"
        )


def _check_remarks(decided: str, block: Block, decision: Decision) -> None:
    explored, m = decision.is_explored, block.num_prompts
    if explored is not None and (np.shape(explored) != (m,) or np.asarray(explored).dtype != np.bool_):
        raise ValueError(f"{decided} is_explored of {np.shape(explored)}; give booleans of shape ({m},)")
    if not isinstance(decision.bound, str):
        raise ValueError(f"{decided} bound {quoted(decision.bound, 80)}; use a string, which may be empty")
    memory = decision.memory
    if not isinstance(memory, Sequence) or len(memory) > _MOST_MEMORY or not all(map(_is_finite, memory)):
        fix = f"give a tuple of at most {_MOST_MEMORY} finite numbers"
        raise ValueError(f"{decided} memory {quoted(memory, 80)}; {fix}")


def _is_finite(number: Any) -> bool:
    return isinstance(number, int | float | np.number) and bool(np.isfinite(number))


def _refuse(decided: str, block: Block, sizes: npt.NDArray[Any], wrong: BoolArray) -> None:
    if wrong.any():
        at = int(wrong.argmax())
        raise ValueError(
            f"{decided} the size of prompt {block.prompt_ids[at]!r} to be {sizes[at]}; give whole numbers from 0 to "
            f"maxSamples {block.allocation.max_samples}"
        )


def _place(error: BaseException) -> str:
    """Where a policy raised an error. Empty if it only took too long."""
    last = traceback.extract_tb(error.__traceback__)[-1]
    return "" if last.filename == __file__ else f" ({Path(last.filename).name}, line {last.lineno})"
