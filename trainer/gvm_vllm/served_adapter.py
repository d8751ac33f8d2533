"""Samples with the learner's low-rank adapter through vLLM's own LoRA support (`--enable-lora`).

The model's weights never change, so a weight sync only pauses the server for as long as it takes to read the adapter.

All requests for the served model name the same adapter, from the start of the server on, when it adds nothing yet. A
request that waits during a weight sync therefore uses the weights whose version it reports. The sync drops vLLM's copy
of the adapter, and vLLM loads the current one from its folder when it is next needed.
"""

import json
import os
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

import torch
from safetensors.torch import save
from starlette.types import ASGIApp, Receive, Scope, Send
from torch import Tensor
from vllm.lora.request import LoRARequest

from gvm_api import env
from gvm_vllm.fingerprints import Fingerprints, fingerprint
from gvm_vllm.shards import WeightsRejectedError

_ID = 1_000_000
"""vLLM counts from 1 for the adapters of its warm-up, and for those that users load."""


def _folder() -> Path:
    """The adapter's folder, which is the same in all processes of a server."""
    return env.weights_dir() / f"gvm-adapter-{os.environ.get(env.PORT, '')}"


def _request(name: str) -> LoRARequest:
    return LoRARequest(lora_name=name, lora_int_id=_ID, lora_path=str(_folder()))


class AdapterAsPolicy:
    """Makes the served model's name mean the model with its adapter. ASGI middleware for `--middleware`."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Register the adapter when the server starts, and pass all requests through (ASGI)."""
        if scope["type"] == "lifespan":
            models = scope["app"].state.openai_serving_models
            name = models.model_name()
            models.lora_requests[name] = _request(name)
        await self._app(scope, receive, send)


def policy_adapter(state: Any) -> LoRARequest | None:
    """The adapter that requests for the policy have to name, if there is one. `state` is that of vLLM's app."""
    models = state.openai_serving_models
    return models.lora_requests.get(models.model_name())


class ServedAdapter:
    """Keeps the adapter's folder up to date. Each worker of a server writes the same files."""

    def __init__(self, model: Any) -> None:
        self._model, manager = model, model.lora_manager
        self._converted: Fingerprints = {}
        """The last adapter that was received, in vLLM's layers and precision."""
        # vLLM needs at least one layer of a known kind in an adapter, and ignores those that the model does not have.
        kind = min(manager.supported_lora_modules)
        layer = f"no_layer.{manager.packed_modules_mapping.get(kind, [kind])[0]}"
        _write({f"{layer}.lora_{matrix}.weight": torch.zeros(1, 1) for matrix in "AB"})

    def replace(self, adapter: Iterable[tuple[str, Tensor]]) -> None:
        """Use these matrices, LAYER.lora_A [r, in] and LAYER.lora_B [out, r], after the current weight update.

        Raises:
            WeightsRejectedError: vLLM cannot use them. The previous adapter stays.
        """
        from vllm.model_executor.models.utils import is_pp_missing_parameter

        matrices = {f"{name}.weight": matrix.clone() for name, matrix in self._split_fused_layers(adapter)}
        try:
            loaded = self._as_lora_model(matrices)
        except ValueError as error:
            raise WeightsRejectedError(f"a server with --enable-lora needs an adapter that fits it: {error}") from error
        manager = self._model.lora_manager
        supported = (manager.modules.keys() - manager.packed_modules.keys()).union(*manager.packed_modules.values())
        # vLLM would ignore them, and sample from another policy than the one being trained.
        if unknown := [
            n for n in loaded.loras if n not in supported and not is_pp_missing_parameter(f"{n}.", self._model)
        ]:
            raise WeightsRejectedError(
                f"vLLM has no LoRA layer for {unknown[0]}; set model.lora.serving: merged, or leave this layer out of "
                "model.lora.targetModules"
            )
        _write(matrices)
        manager.remove_all_adapters()  # vLLM never reads an adapter again that it has loaded
        self._converted = _fingerprints(loaded)

    def in_use(self, worker: Any, received: Fingerprints) -> Fingerprints:
        """The fingerprints of the adapter that the next request gets.

        vLLM converts and renames the matrices. So these are the `received` ones if it holds exactly their conversion.
        """
        worker.add_lora(_request("policy"))  # as each step does
        held = _fingerprints(self._model.lora_manager.get_adapter(_ID))
        return received if sorted(held.values()) == sorted(self._converted.values()) else held

    def _split_fused_layers(self, adapter: Iterable[tuple[str, Tensor]]) -> Iterator[tuple[str, Tensor]]:
        """vLLM's loader only knows the parts of a fused layer, even if the model's files have it whole, as GLM-4's."""
        manager = self._model.lora_manager
        for name, matrix in adapter:
            layer, _, kind = name.rpartition(".")
            if parts := manager.packed_modules.get(layer):
                sizes = manager.modules[layer].base_layer.output_sizes
                pieces = matrix.split_with_sizes(sizes) if kind == "lora_B" else [matrix] * len(parts)
                yield from ((f"{part}.{kind}", piece) for part, piece in zip(parts, pieces, strict=True))
            else:
                yield name, matrix

    def _as_lora_model(self, matrices: dict[str, Tensor]) -> Any:
        """The matrices as a LoRAModel."""
        from vllm.lora.lora_model import LoRAModel
        from vllm.lora.peft_helper import PEFTHelper

        config = self._model.lora_manager.lora_config
        settings = PEFTHelper(**_settings(matrices))
        settings.validate_legal(config)
        names = getattr(self._model, "hf_to_vllm_mapper", None)
        return LoRAModel.from_lora_tensors(
            _ID,
            matrices,
            settings,
            device="cpu",
            dtype=config.lora_dtype,
            weights_mapper=None if names is None else names.get_rename_mapper(),
        )


def _fingerprints(adapter: Any) -> Fingerprints:
    """`adapter` is a LoRAModel. Once it is registered, a fused layer has lists with a matrix or None for each part."""
    return {
        f"{name}.{part}.{kind}": fingerprint(matrix)
        for name, layer in adapter.loras.items()
        for kind, matrices in (("lora_A", layer.lora_a), ("lora_B", layer.lora_b))
        for part, matrix in enumerate(matrices if isinstance(matrices, list) else [matrices])
        if matrix is not None
    }


def _settings(matrices: dict[str, Tensor]) -> dict[str, Any]:
    rank = max((len(matrix) for name, matrix in matrices.items() if ".lora_A." in name), default=1)
    return {"r": rank, "lora_alpha": rank, "target_modules": []}  # the learner has already scaled B


def _write(matrices: dict[str, Tensor]) -> None:
    _folder().mkdir(mode=0o700, exist_ok=True)
    files = {
        "adapter_config.json": json.dumps(_settings(matrices)).encode(),
        "adapter_model.safetensors": save(matrices),
    }
    for name, content in files.items():
        temporary = _folder() / f".{os.getpid()}"
        temporary.write_bytes(content)
        temporary.replace(_folder() / name)
