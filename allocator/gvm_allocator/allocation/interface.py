"""The interface of an allocation policy: what is known about an iteration's prompts in, numbers of samples out.

A policy decides before sampling, so no result has a say in how often its own prompt is sampled. This keeps the
estimators unbiased. The caller prepares estimates and budget, and checks the decision.
"""

from abc import ABC, abstractmethod
from dataclasses import dataclass, field, fields
from typing import ClassVar, Self

import numpy as np

from gvm_allocator.allocation.arrays import BoolArray, FloatArray, IntArray
from gvm_api.spec import AllocationSpec, Family
from gvm_api.wire import SampleCosts


@dataclass(frozen=True, kw_only=True, slots=True)
class Block:
    """What is known about m prompts before any of them is sampled.

    Example: three prompts, of which the second is probably solved, and six samples to spend on them:
        Block(prompt_ids=("p0", "p1", "p2"), allocation=AllocationSpec(samples_per_prompt=2), family="rloo", asked=6.0,
              budget=6.0, a=np.array([1., 9., 1.]), b=np.array([1., 1., 3.]), num_observed=np.array([0, 8, 2]),
              num_visits=np.array([0, 2, 1]), seed=(0, 1, 0))

    The arrays cannot be changed; copy them first.
    """

    prompt_ids: tuple[str, ...]
    allocation: AllocationSpec
    """The job's settings: samplesPerPrompt, groupSize, maxSamples and so on."""

    family: Family
    """Whether the algorithm uses accepted responses only (raft) or compares them with rejected ones (rloo)."""

    asked: float
    """The iteration's budget as configured, in samples."""

    budget: float
    """What this iteration may draw: `asked`, corrected for what earlier ones overspent or left over."""

    a: FloatArray
    """Together with b, the Beta distribution that describes the estimate of each prompt's acceptance rate, shape
    (m,)."""

    b: FloatArray
    num_observed: IntArray
    """Number of judged samples from earlier visits, shape (m,)."""

    num_visits: IntArray
    """Number of earlier iterations in which each prompt was sampled, shape (m,)."""

    seed: tuple[int, ...]
    """Seed of this iteration; use `generator`."""

    judged_share: FloatArray | None = None
    """Share of each prompt's samples that the reward can be expected to judge, shape (m,), or None for all. It is low
    if it could not read the prompt's reference answer, for example."""

    memory: tuple[float, ...] = ()
    """`Decision.memory` of the previous iteration; empty at first."""

    fits_baseline: bool = False
    """Whether family rloo compares a reward with a fitted baseline, so that a single sample has a gradient."""

    costs: SampleCosts = field(default_factory=SampleCosts)
    """What the learner has concluded from the costs of prefill and training."""

    sources: IntArray | None = None
    """A number for each prompt's source, shape (m,), or None unless the data set is a mixture."""

    focus: float = 1.0
    """See `wire.RulesRequest.focus`."""

    is_broad: bool = False
    """See `wire.RulesRequest.is_broad`."""

    unpredicted: tuple[FloatArray, FloatArray] | None = None
    """a and b as they would be without predictions. None if there are no predictions."""

    def __post_init__(self) -> None:
        # What a policy changed here would also be missing from the record of its decision.
        for block_field in fields(self):
            if isinstance(value := getattr(self, block_field.name), np.ndarray):
                value.setflags(write=False)

    @property
    def num_prompts(self) -> int:
        """The number of prompts, m."""
        return len(self.prompt_ids)

    def generator(self, *stream: int) -> np.random.Generator:
        """A random generator that gives the same numbers if the iteration is repeated.

        Args:
            stream: a number from 1 for each further generator that a policy needs.
        """
        return np.random.default_rng((*self.seed, *stream))


@dataclass(frozen=True, kw_only=True, slots=True)
class Decision:
    """How often each of the m prompts is sampled, in their order. `settled` is the short way to make one."""

    first_rounds: IntArray
    """Number of samples of each prompt, shape (m,). 0 skips the prompt."""

    is_explored: BoolArray | None = None
    """Which prompts are sampled at random although they are not worth it, shape (m,). None if there are none."""

    bound: str = ""
    """Why the budget cannot be spent and what to do about it. Empty if it is spent on average."""

    memory: tuple[float, ...] = ()
    """Up to 64 numbers that the policy gets back in the next iteration."""

    chances: FloatArray | None = None
    """The probability that each prompt had of being chosen, shape (m,), if the policy knows it."""

    @classmethod
    def settled(cls, sizes: IntArray, *, bound: str = "", memory: tuple[float, ...] = ()) -> Self:
        """The given numbers of samples."""
        return cls(first_rounds=sizes, bound=bound, memory=memory)


class Policy(ABC):
    """An allocation policy. Subclasses are created without arguments."""

    name: ClassVar[str]
    """The value of `allocation.policy`."""

    families: ClassVar[tuple[Family, ...]]
    """The families of algorithms for which it is sound: raft (raft, raftpp), rloo (all that compare), or both."""

    @abstractmethod
    def decide(self, block: Block) -> Decision:
        """The numbers of samples for an iteration. The same input must always give the same decision.

        Raises:
            ValueError: these prompts cannot be decided on.
        """
