"""An example of a custom allocation policy: groups for the prompts with the fewest visits so far.

    n_i = groupSize, in the order of earlier visits, as far as the budget goes

Sound for both families: the choice of prompts only depends on earlier visits.
"""

import numpy as np

from gvm_allocator.allocation.policies import Block, Decision, Policy


class LeastSeen(Policy):
    """Samples all prompts in turn."""

    name = "least_seen"
    families = ("raft", "rloo")

    def decide(self, block: Block) -> Decision:
        """groupSize for each prompt, starting with the least visited one."""
        size = block.allocation.group_size
        order = np.argsort(block.num_visits, kind="stable")
        sizes = np.zeros(block.num_prompts, dtype=np.int64)
        sizes[order[: int(block.budget // size)]] = size
        return Decision.settled(sizes)
