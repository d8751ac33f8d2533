"""`GET /gvm/v1/fingerprints`: what a server's weights are, and what it has made them from.

The learner compares them with its own after every sync; see `gvm_trainer.weight_sync.fingerprints`.
"""

from collections.abc import Iterator
from typing import Any
from weakref import WeakKeyDictionary

from torch import Tensor

from gvm_vllm.fingerprints import AdapterInputs, Fingerprints, are_experts, fingerprint, fingerprints_of, unquantised
from gvm_vllm.original_weights import OriginalWeights

PATH = "/gvm/v1/fingerprints"
WORKER_METHOD = "gvm_fingerprints"
"""The name under which vLLM's workers have `of_worker`."""
_ORIGINALS: WeakKeyDictionary[Any, OriginalWeights] = WeakKeyDictionary()
"""By model."""


async def of_server(engine: Any) -> list[list[dict[str, Fingerprints]]]:
    """`of_worker` for each worker of each copy of the model. vLLM's `collective_rpc` answers for the first alone."""
    return list(await engine.engine_core.call_utility_all_async("collective_rpc", WORKER_METHOD))


def of_worker(worker: Any) -> dict[str, Fingerprints]:
    """The fingerprints of one of vLLM's workers: those of `of_model`, and the fields of `AdapterInputs`."""
    from gvm_vllm.engines import StagedEngine  # it loads vLLM's layers, which only workers need

    engine = worker.weight_transfer_engine
    inputs = engine.adapter_inputs if isinstance(engine, StagedEngine) else AdapterInputs()
    served = engine.served if isinstance(engine, StagedEngine) else None
    adapter = served.in_use(worker, inputs.adapter) if served and inputs.adapter else inputs.adapter
    # Some quantised parameters pose as ordinary ones, but keep their numbers elsewhere.
    is_quantised = worker.model_config.quantization
    held = {"parameters": {}} if is_quantised else of_model(worker.get_model(), worker.parallel_config)
    return held | {"base": inputs.base, "adapter": adapter, "merged": inputs.merged}


def of_model(model: Any, parallel: Any) -> dict[str, Fingerprints]:
    """Its `parameters` and `buffers`, the same at the first call (`original`), and those `zeroed` or `changed` since.

    The learner makes the first call before it changes any weight.
    """
    buffers = dict(_stored_buffers(model))
    held = {"parameters": _of_model(model, parallel), "buffers": {n: fingerprint(b) for n, b in buffers.items()}}
    weights = dict(unquantised(model.named_parameters())) | buffers
    if model not in _ORIGINALS:
        _ORIGINALS[model] = OriginalWeights(weights, held["parameters"] | held["buffers"])
    original = _ORIGINALS[model]
    staying = {name: weight for name, weight in weights.items() if not (parallel.enable_eplb and ".experts." in name)}
    return held | {
        "original": original.fingerprints,
        "zeroed": original.zeroed(weights),
        "changed": original.changed(staying),
    }


def _stored_buffers(model: Any) -> Iterator[tuple[str, Tensor]]:
    """The constants that a model's files can have. The scales of a KV cache are vLLM's own."""
    from vllm.model_executor.layers.attention import is_deferred_attention_layer  # as above

    for name, buffer in unquantised(model.named_buffers()):
        layer_name, _, key = name.rpartition(".")
        layer = model.get_submodule(layer_name)
        if key not in layer._non_persistent_buffers_set and not is_deferred_attention_layer(layer):
            yield name, buffer


def _of_model(model: Any, parallel: Any) -> Fingerprints:
    parameters: Fingerprints = {}
    for name, weight in unquantised(model.named_parameters()):
        if not are_experts(name, weight) or parallel.enable_eplb:  # load balancing moves experts at any time
            parameters[name] = fingerprint(weight)
        elif parallel.enable_expert_parallel:
            parameters |= fingerprints_of(name, weight, _local_experts(model.get_submodule(name.rpartition(".")[0])))
        else:
            parameters |= fingerprints_of(name, weight)
    return parameters


def _local_experts(layer: Any) -> list[int] | None:
    """The numbers of a worker's experts, in the order in which it keeps them. None if it has all."""
    if layer._expert_map is None:
        return None
    places = layer._expert_map.tolist()  # -1 for those of other workers
    return sorted((expert for expert, place in enumerate(places) if place >= 0), key=places.__getitem__)
