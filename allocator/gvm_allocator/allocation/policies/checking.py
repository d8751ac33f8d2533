"""Asks a policy for a decision, and rejects one that makes no sense before anything is sampled."""

import sys
import traceback
from collections.abc import Sequence
from concurrent.futures import Future
from contextlib import redirect_stdout
from itertools import pairwise
from pathlib import Path
from threading import Thread
from typing import Any

import numpy as np
import numpy.typing as npt

from gvm_allocator.allocation.arrays import BoolArray
from gvm_allocator.allocation.interface import Block, Decision, Policy
from gvm_api.figures.wording import quoted
from gvm_api.spec import BUILT_IN

_MOST_MEMORY = 64
_LONGEST_SECONDS = 30.0
"""Time limit for an installed policy. The allocator answers no other request meanwhile, and the learner waits for twice
as long."""


def decide(policy: Policy, block: Block, *, longest_seconds: float = _LONGEST_SECONDS) -> Decision:
    """The policy's decision, after checking it.

    Raises:
        ValueError: the policy raised an exception, took too long, or decided something invalid. The message names the
            policy, and the prompt if one is to blame.
    """
    decided = f"policy {policy.name} decided"
    try:
        decision = policy.decide(block) if policy.name in BUILT_IN else _in_time(policy, block, longest_seconds)
    except (Exception, SystemExit) as error:  # a policy that exits must not end the allocator
        cause = f"{type(error).__name__}: {error}{_place(error)}"
        raise ValueError(f"policy {policy.name} could not decide on {block.num_prompts} prompts: {cause}") from error
    if not isinstance(decision, Decision):
        raise ValueError(f"{decided} {quoted(decision, 80)}; return a Decision")
    _check_arrays(decided, block, decision)
    _check_rules(decided, policy, block, decision)
    _check_numbers(decided, decision)
    _check_reach(decided, block, decision)
    return decision


def _in_time(policy: Policy, block: Block, longest_seconds: float) -> Decision:
    answer: Future[Decision] = Future()

    def ask() -> None:
        try:
            answer.set_result(policy.decide(block))
        except BaseException as error:  # noqa: BLE001  # the waiting thread must learn of every exception
            answer.set_exception(error)

    try:
        with redirect_stdout(sys.stderr):  # a command's results go to standard output
            Thread(target=ask, name=f"policy {policy.name}", daemon=True).start()  # a thread cannot be stopped
            return answer.result(longest_seconds)
    except TimeoutError as error:
        if answer.done():  # the policy itself raised TimeoutError
            raise
        raise TimeoutError(f"it took longer than {longest_seconds:g} s") from error


def _check_arrays(decided: str, block: Block, decision: Decision) -> None:
    m, most = block.num_prompts, block.allocation.max_samples
    for name, array, num_dimensions, wanted in (
        ("first_rounds", decision.first_rounds, 1, f"({m},)"),
        ("limits", decision.limits, 2, f"({m}, levels)"),
    ):
        if not isinstance(array, np.ndarray) or array.ndim != num_dimensions or array.shape[0] != m:
            shape = getattr(array, "shape", type(array).__name__)
            raise ValueError(f"{decided} {name} of shape {shape}; give whole numbers of {wanted}")
        numbers: npt.NDArray[Any] = array  # of any type
        if numbers.dtype.kind == "f":
            _refuse(decided, block, name, numbers, np.isnan(numbers) | (np.floor(numbers) != numbers))
        if numbers.dtype.kind in "if":
            _refuse(decided, block, name, numbers, (numbers < 0) | (numbers > most))
        if numbers.dtype.kind != "i":
            raise ValueError(f"{decided} {name} of type {numbers.dtype}; give whole numbers (astype(np.int64))")
    explored = decision.is_explored
    if explored is not None and (np.shape(explored) != (m,) or np.asarray(explored).dtype != np.bool_):
        raise ValueError(f"{decided} is_explored of {np.shape(explored)}; give booleans of shape ({m},)")


def _check_rules(decided: str, policy: Policy, block: Block, decision: Decision) -> None:
    first, limits = decision.first_rounds, decision.limits
    goes_on = (limits > first[:, None]).any(axis=1)
    if policy.is_settled and goes_on.any():
        raise ValueError(
            f"policy {policy.name} has is_settled True, but prompt {block.prompt_ids[int(goes_on.argmax())]!r} "
            "can continue after its first round; set its limits to 0, or is_settled to False"
        )
    alone, needs_groups = first == 1, block.family == "rloo" and not block.fits_baseline
    if not policy.is_settled and needs_groups and alone.any():
        raise ValueError(
            f"{decided} a first round of 1 for prompt {block.prompt_ids[int(alone.argmax())]!r}; algorithms that "
            "compare accepted with rejected responses need 2 or more"
        )
    if needs_groups and policy.name not in BUILT_IN and first.max(initial=0) == 1:
        raise ValueError(
            f"{decided} a single sample for every prompt, but algorithms that compare accepted with rejected responses "
            "need 2 or more, and would learn nothing; give fewer prompts larger first rounds"
        )


def _check_numbers(decided: str, decision: Decision) -> None:
    for name, amount in (("price", decision.price), ("noise", 0.0 if decision.noise is None else decision.noise)):
        if not _are_finite([amount]) or amount < 0:
            raise ValueError(f"{decided} {name} {quoted(amount, 80)}; give a finite number of at least 0")
    if not isinstance(decision.bound, str):
        raise ValueError(f"{decided} bound {quoted(decision.bound, 80)}; use a string, which may be empty")
    if (
        not isinstance(decision.memory, Sequence)
        or len(decision.memory) > _MOST_MEMORY
        or not _are_finite(decision.memory)
    ):
        raise ValueError(
            f"{decided} memory {quoted(decision.memory, 80)}; give a tuple of at most {_MOST_MEMORY} finite numbers"
        )


def _check_reach(decided: str, block: Block, decision: Decision) -> None:
    """Looks must ascend up to maxSamples, and no limit may let a prompt continue beyond the last look."""
    looks, most = decision.looks, block.allocation.max_samples
    are_sizes = isinstance(looks, tuple) and all(isinstance(size, int | np.integer) for size in looks)
    if not are_sizes or any(later <= size for size, later in pairwise((0, *looks))) or max(looks, default=0) > most:
        raise ValueError(
            f"{decided} looks {quoted(looks, 80)}; give a tuple of ascending whole numbers from 1 to maxSamples {most}"
        )
    beyond = np.where(decision.first_rounds > 0, decision.limits.max(axis=1, initial=0), 0)
    if (beyond > decision.max_samples).any():
        at = int(beyond.argmax())
        raise ValueError(
            f"{decided} that prompt {block.prompt_ids[at]!r} continues below {beyond[at]} samples, but the last look "
            f"is at {decision.max_samples}; lower its limits or add a look"
        )


def _are_finite(numbers: Sequence[Any]) -> bool:
    return all(isinstance(number, int | float | np.number) and np.isfinite(number) for number in numbers)


def _refuse(decided: str, block: Block, name: str, numbers: npt.NDArray[Any], wrong: BoolArray) -> None:
    if wrong.any():
        at = tuple(np.argwhere(wrong)[0].tolist())
        raise ValueError(
            f"{decided} {name} of prompt {block.prompt_ids[at[0]]!r} to be {numbers[at]}; give whole numbers from 0 to "
            f"maxSamples {block.allocation.max_samples}"
        )


def _place(error: BaseException) -> str:
    """Where a policy raised an error. Empty if it only took too long."""
    last = traceback.extract_tb(error.__traceback__)[-1]
    return "" if last.filename == __file__ else f" ({Path(last.filename).name}, line {last.lineno})"
