"""Loading new weights into a model that vLLM has quantised."""

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import torch
from safetensors.torch import save_file
from vllm.model_executor.layers.quantization.base_config import QuantizeMethodBase
from vllm.model_executor.model_loader.reload import record_metadata_for_reloading
from vllm.model_executor.model_loader.weight_utils import default_weight_loader
from vllm.model_executor.utils import replace_parameter

from gvm_vllm.engines import HttpWeightEngine, WeightsUndefinedError
from gvm_vllm.shards import Shard


class OnlineFp8(QuantizeMethodBase):  # type: ignore[misc]  # vLLM has no type hints
    """Changes a layer's parameters as vLLM's own method does when it quantises weights while loading them."""

    def create_weights(self, layer: torch.nn.Module, *args: Any, **kwargs: Any) -> None:
        """Nothing to do."""

    def apply(self, layer: torch.nn.Module, *args: Any, **kwargs: Any) -> None:
        """Not used."""

    def process_weights_after_loading(self, layer: torch.nn.Module) -> None:
        weight = layer.weight
        scale = weight.abs().max().reshape(1) / 448
        replace_parameter(layer, "weight", (weight / scale).to(torch.float8_e4m3fn).t().data)
        replace_parameter(layer, "weight_scale", scale.data)


class Model(torch.nn.Module):
    def __init__(self) -> None:
        super().__init__()
        for name in ("up", "down"):
            layer = torch.nn.Linear(4, 4, bias=False).requires_grad_(requires_grad=False)
            layer.quant_method = OnlineFp8()
            self.add_module(name, layer)
        record_metadata_for_reloading(self)
        for layer in self.children():
            layer.quant_method.process_weights_after_loading(layer)

    def load_weights(self, weights: Any) -> set[str]:
        parameters, loaded = dict(self.named_parameters()), set()
        for name, weight in weights:
            getattr(parameters[name], "weight_loader", default_weight_loader)(parameters[name], weight)
            loaded.add(name)
        return loaded


def load(model: Model, folder: Path, *names: str) -> None:
    file = folder / "0"
    save_file({name: torch.full((4, 4), 2.0) for name in names}, file)
    engine = HttpWeightEngine.__new__(HttpWeightEngine)
    engine.model, engine.model_config = model, SimpleNamespace(dtype=torch.float32)
    engine._paths, engine._shards = [file], [Shard(location="", num_bytes=0, blake3="", names=names)]
    engine._load()


def test_scales_that_vllm_computes_are_not_missed(tmp_path: Path) -> None:
    model = Model()
    load(model, tmp_path, "up.weight", "down.weight")
    weight = model.up.weight.float() * model.up.weight_scale
    assert torch.allclose(weight, torch.full((4, 4), 2.0))


def test_a_layer_without_new_weights_is_an_error(tmp_path: Path) -> None:
    with pytest.raises(WeightsUndefinedError, match=r"no weights came for down.weight \(1 in all\)"):
        load(Model(), tmp_path, "up.weight")
