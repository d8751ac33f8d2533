"""Samples with the learner's low-rank adapter through vLLM's own LoRA support (`--enable-lora`).

The model's weights never change, so a weight sync only pauses the server for as long as it takes to read the adapter.

All requests for the served model name the same adapter, from the start of the server on, when it adds nothing yet. A
request that waits during a weight sync therefore uses the weights whose version it reports. vLLM drops its copy of the
adapter at the end of each weight update, and loads the current one when the next request needs it.
"""

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any

import torch
from torch import Tensor
from vllm.lora.request import LoRARequest

from gvm_vllm.shards import WeightsRejectedError

if TYPE_CHECKING:
    from starlette.types import ASGIApp, Receive, Scope, Send

_ID = 1_000_000
"""vLLM counts from 1 for the adapters of its warm-up, and for those that users load."""

_NOTHING = {f"no_layer.lora_{matrix}.weight": torch.zeros(1, 1) for matrix in "AB"}
"""vLLM needs at least one layer in an adapter, and ignores those that the model does not have."""


class AdapterAsPolicy:
    """Makes the served model's name mean the model with its adapter. ASGI middleware for `--middleware`."""

    def __init__(self, app: "ASGIApp") -> None:
        self._app = app

    async def __call__(self, scope: "Scope", receive: "Receive", send: "Send") -> None:
        """Register the adapter when the server starts, and pass all requests through (ASGI)."""
        if scope["type"] == "lifespan":
            models = scope["app"].state.openai_serving_models
            name = models.model_name()
            models.lora_requests[name] = LoRARequest(lora_name=name, lora_int_id=_ID, lora_path="in-memory")
        await self._app(scope, receive, send)


def policy_adapter(state: Any) -> LoRARequest | None:
    """The adapter that requests for the policy have to name, if there is one. `state` is that of vLLM's app."""
    models = state.openai_serving_models
    return models.lora_requests.get(models.model_name())


class ServedAdapter:
    """The adapter of one worker, which vLLM loads from here instead of from a folder.

    Args:
        model: vLLM's model, with its LoRA layers.
    """

    def __init__(self, model: Any) -> None:
        from vllm.lora.worker_manager import WorkerLoRAManager

        self._model = model
        self._matrices = _NOTHING
        from_folder: Callable[[Any, LoRARequest], Any] = WorkerLoRAManager._load_adapter

        def load(manager: Any, request: LoRARequest) -> Any:
            return self._loaded(self._matrices) if request.lora_int_id == _ID else from_folder(manager, request)

        WorkerLoRAManager._load_adapter = load

    def replace(self, adapter: Iterable[tuple[str, Tensor]]) -> None:
        """Use these matrices, LAYER.lora_A [r, in] and LAYER.lora_B [out, r], after the current weight update.

        Raises:
            WeightsRejectedError: vLLM cannot use them. The previous adapter stays.
        """
        from vllm.model_executor.models.utils import is_pp_missing_parameter

        matrices = {f"{name}.weight": matrix.clone() for name, matrix in adapter}  # their file will be deleted
        try:
            loaded = self._loaded(matrices)
        except ValueError as error:
            raise WeightsRejectedError(f"a server with --enable-lora needs an adapter that fits it: {error}") from error
        manager = self._model.lora_manager
        known = set(manager.modules).union(*manager.packed_modules.values())
        # vLLM would ignore them, and sample from another policy than the one being trained.
        if unknown := [n for n in loaded.loras if n not in known and not is_pp_missing_parameter(f"{n}.", self._model)]:
            raise WeightsRejectedError(
                f"vLLM has no LoRA layer for {unknown[0]}; set model.lora.serving: merged, or leave this layer out of "
                "model.lora.targetModules"
            )
        self._matrices = matrices

    def _loaded(self, matrices: dict[str, Tensor]) -> Any:
        """The matrices as a new LoRAModel, which vLLM changes when it uses it."""
        from vllm.lora.lora_model import LoRAModel
        from vllm.lora.peft_helper import PEFTHelper

        config = self._model.lora_manager.lora_config
        rank = max((len(matrix) for name, matrix in matrices.items() if ".lora_A." in name), default=1)
        settings = PEFTHelper(r=rank, lora_alpha=rank, target_modules=[])  # the learner has already scaled B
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
