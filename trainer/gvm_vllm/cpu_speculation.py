"""Gives drafted tokens their temperature on CPUs without Triton.

vLLM's replacement for the kernel that repeats each request's temperature writes into an integer copy of its output.
Drafts would be checked at whatever temperature the memory held, and at 1 the log-probabilities would not even show it.
"""

from importlib.util import find_spec

import torch

from gvm_vllm.private_names import replace


def expand(
    output: torch.Tensor,
    input_val: torch.Tensor,
    cu_num_tokens: torch.Tensor,
    replace_from: float,
    replace_to: float,
    MAX_NUM_TOKENS: int | None = None,  # noqa: ARG001 (vLLM's signature)
) -> None:
    """Repeat each request's value for its tokens. `cu_num_tokens` is the running sum of their numbers."""
    counts = torch.diff(cu_num_tokens, prepend=cu_num_tokens.new_zeros(1))
    output.copy_(input_val.masked_fill(input_val == replace_from, replace_to).repeat_interleave(counts))


def keep_temperatures() -> None:
    """Replace the kernel, which releases before 0.34 have. Call this before a worker registers it."""
    if find_spec("vllm.utils.cpu_triton_utils") is None:
        return
    from vllm.utils import cpu_triton_utils

    replace(cpu_triton_utils, "_expand_kernel_impl", expand)
