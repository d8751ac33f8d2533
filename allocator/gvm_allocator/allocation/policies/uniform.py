"""The same number of samples for every prompt.

    n_i = samplesPerPrompt

This is what RAFT (arXiv 2304.06767), GRPO (2402.03300) and similar algorithms do. Sound for both families, because the
number of samples depends on nothing.
"""

import numpy as np

from gvm_allocator.allocation.interface import Block, Decision, Policy


class Uniform(Policy):
    """The baseline."""

    name = "uniform"
    families = ("raft", "rloo")

    def decide(self, block: Block) -> Decision:
        """samplesPerPrompt for every prompt."""
        group_size = int(block.allocation.samples_per_prompt)
        return Decision.settled(np.full(block.num_prompts, group_size, dtype=np.int64))
