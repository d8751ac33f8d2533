"""`GET /gvm/v1/fingerprints`: what a server's weights are, and what it has made them from.

The learner compares them with its own after every sync; see `gvm_trainer.weight_sync.fingerprints`. They take one pass
over the weights on their own device, whereas vLLM's /weight_checker copies all of them to the host and hashes them.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any

import torch
from torch import Tensor

PATH = "/gvm/v1/fingerprints"
WORKER_METHOD = "gvm_fingerprints"
"""The name under which vLLM's workers have `of_worker`."""

Fingerprints = dict[str, tuple[str, int, int]]


@dataclass(slots=True)
class AdapterInputs:
    """Fingerprints of what a server has combined into its policy. Empty unless the learner sends an adapter."""

    base: Fingerprints = field(default_factory=dict)
    """The weights in the model's files."""
    adapter: Fingerprints = field(default_factory=dict)
    merged: Fingerprints = field(default_factory=dict)
    """The weights to which the adapter was added."""


def fingerprint(tensor: Tensor) -> tuple[str, int, int]:
    """Type, size and sum of the bits, as in `gvm_trainer.engine.fingerprint`."""
    bits = tensor.data.flatten().view(torch.int16)
    return str(tensor.dtype), tensor.numel(), int(bits.sum(dtype=torch.int16)) % 2**16


def unquantised(weights: Iterable[tuple[str, Tensor]]) -> Iterator[tuple[str, Tensor]]:
    """The weights that the learner can have in the same form."""
    return ((name, weight) for name, weight in weights if weight.is_floating_point() and weight.itemsize > 1)


def of_worker(worker: Any) -> dict[str, Fingerprints]:
    """The fingerprints of one of vLLM's workers: its `parameters`, and the fields of `AdapterInputs`."""
    from gvm_vllm.engines import StagedEngine

    engine = worker.weight_transfer_engine
    inputs = engine.adapter_inputs if isinstance(engine, StagedEngine) else AdapterInputs()
    # Some quantised parameters pose as ordinary ones, but keep their numbers elsewhere.
    parameters = () if worker.model_config.quantization else worker.get_model().named_parameters()
    return {
        "parameters": {name: fingerprint(weight) for name, weight in unquantised(parameters)},
        "base": inputs.base,
        "adapter": inputs.adapter,
        "merged": inputs.merged,
    }


async def of_server(engine: Any) -> list[list[dict[str, Fingerprints]]]:
    """`of_worker` for each worker of each copy of the model. vLLM's `collective_rpc` answers for the first alone."""
    return list(await engine.engine_core.call_utility_all_async("collective_rpc", WORKER_METHOD))
