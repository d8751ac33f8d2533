"""The names of the built-in allocation policies, and the terms that validation, learner and allocator share.

The policies themselves are in `gvm_allocator.allocation`. Policies of installed packages are unknown here; the
allocator checks them.
"""

from typing import Final, Literal

Family = Literal["raft", "rloo"]
"""How samples become a gradient: raft averages accepted scores (raft, raftpp), rloo contrasts them with the rejected
ones (all other algorithms)."""


EstimatorKind = Family | Literal["baseline"]
"""The family, with rloo told apart by what a reward is compared with: other samples (rloo), or a fitted baseline."""

REJECTED_NOISE: Final = 2.4
"""Squared gradient of a rejected response, relative to that of an accepted one, as measured on SmolLM2-135M."""


def estimator_kind(family: Family, *, fits_baseline: bool) -> EstimatorKind:
    """The kind of gradient estimator, which determines a sample's value."""
    return "baseline" if fits_baseline and family == "rloo" else family


GROUP: Final = 4
"""Samples of a prompt for algorithms that compare them with each other. Fewer would too often all be alike."""

CHOSEN_SHARE: Final = 1 / 8
"""The share of the considered prompts that we recommend sampling."""

BUILT_IN: Final = ("gvm_auto", "uniform", "gvm_paper")
"""The values of `allocation.policy` that need no package."""

USUAL_SIZE: Final = 8.0
"""The default of `allocation.samplesPerPrompt` under every policy but gvm_auto."""

POLICY_NAME = r"^[A-Za-z][A-Za-z0-9_.-]*$"
"""Valid names for policies."""
