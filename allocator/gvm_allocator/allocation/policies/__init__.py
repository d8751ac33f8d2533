"""The public names for allocation policies.

A policy of your own subclasses `Policy` and is found through the entry point group `gvm.policies`
(examples/own_policy).
"""

from gvm_allocator.allocation.interface import Block, Decision, Policy
from gvm_allocator.allocation.policies.catalogue import check_policy, get_policy, is_known

__all__ = ["Block", "Decision", "Policy", "check_policy", "get_policy", "is_known"]
