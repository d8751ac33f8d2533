"""Rewards: judge responses in worker processes that can be killed.

Responses are untrusted text, and judging one may hang, crash or use up memory. Loads neither torch nor vLLM, so that
workers start quickly and stay small.
"""

from gvm_tasks.rewards.lines import score_lines
from gvm_tasks.rewards.verifier import Verdict, Verifier

__all__ = ["Verdict", "Verifier", "score_lines"]
