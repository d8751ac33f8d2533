"""Every metric of the operator, the allocators and the learners.

docs/metrics.md is generated from this table, and dashboards and alerts use no other names, apart from vLLM's own.
"""

from gvm_metrics.allocator import ALLOCATOR
from gvm_metrics.learner import LEARNER
from gvm_metrics.operator import OPERATOR

BY_PROCESS = {"learner": LEARNER, "allocator": ALLOCATOR, "operator": OPERATOR}
