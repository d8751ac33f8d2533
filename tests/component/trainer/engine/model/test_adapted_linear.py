"""An adapted layer computes what PEFT's does, but keeps a small adapter's effect in bfloat16."""

from collections.abc import Callable
from copy import deepcopy
from functools import partial

import pytest
import torch
from peft import LoraConfig, inject_adapter_in_model
from peft.tuners.lora import Linear
from torch import Tensor, nn
from torch.multiprocessing.reductions import StorageWeakRef
from transformers import Qwen2Config, Qwen2ForCausalLM
from transformers.models.falcon.modeling_falcon import FalconLinear
from transformers.pytorch_utils import Conv1D

from gvm_api.spec import LoraSpec
from gvm_trainer.engine.model.adapted_linear import round_once
from gvm_trainer.engine.model.adapter import adapter_parameters, add_adapter, without_adapter

KINDS = {
    "plain": partial(nn.Linear, 64, 256, bias=False),
    "with a bias": partial(nn.Linear, 64, 256),
    "GPT-2": partial(Conv1D, 256, 64),
    "Falcon": partial(FalconLinear, 64, 256),
}
each_kind = pytest.mark.parametrize("kind", KINDS.values(), ids=KINDS)
NEEDS_GPU = [pytest.mark.gpu, pytest.mark.skipif(not torch.cuda.is_available(), reason="no NVIDIA GPU")]
each_device = pytest.mark.parametrize("device", ["cpu", pytest.param("cuda", marks=NEEDS_GPU)])


def layers(kind: Callable[[], nn.Module], size: float) -> tuple[Linear, Linear]:
    """Our layer and PEFT's, with the same weights."""
    torch.manual_seed(0)
    model = nn.ModuleDict({"layer": kind()})
    nn.init.normal_(model.layer.weight, std=0.125)
    if model.layer.bias is not None:
        nn.init.normal_(model.layer.bias)
    config = LoraConfig(r=4, lora_alpha=6, target_modules=["layer"], fan_in_fan_out=isinstance(model.layer, Conv1D))
    theirs = inject_adapter_in_model(config, model).layer
    nn.init.normal_(theirs.lora_B.default.weight, std=size)
    round_once(ours := deepcopy(theirs))
    return ours, theirs


@torch.no_grad()
def effect(module: nn.Module, x: Tensor) -> Tensor:
    return module(x).float() - without_adapter(module)(x).float()


def share(kept: Tensor, whole: Tensor) -> float:
    return float((kept * whole).sum() / whole.square().sum())


@each_kind
@each_device
def test_bfloat16_keeps_the_effect_of_a_small_adapter(kind: Callable[[], nn.Module], device: str) -> None:
    ours, theirs = (layer.to(device) for layer in layers(kind, 3e-4))
    x = torch.randn(4, 1024, 64, device=device)
    whole = effect(theirs, x)
    assert share(effect(ours.bfloat16(), x.bfloat16()), whole) == pytest.approx(1, abs=0.02)
    assert share(effect(theirs.bfloat16(), x.bfloat16()), whole) < 0.7


@each_device
def test_a_whole_model_keeps_it_too(device: str) -> None:
    torch.manual_seed(0)
    sizes = {"hidden_size": 64, "intermediate_size": 128, "num_attention_heads": 2, "num_key_value_heads": 1}
    model = Qwen2ForCausalLM(Qwen2Config(vocab_size=256, num_hidden_layers=2, initializer_range=0.1, **sizes))
    add_adapter(model, LoraSpec(rank=4))
    for B in adapter_parameters(model)[1::2]:
        nn.init.normal_(B, std=3e-4)
    model.register_forward_hook(lambda _model, _inputs, output: output.logits)
    ids = torch.randint(256, (1024, 16), device=device)
    whole = effect(model.to(device), ids)
    assert share(effect(model.bfloat16(), ids), whole) == pytest.approx(1, abs=0.02)


@each_kind
@each_device
def test_a_new_adapter_equals_its_reference_to_the_bit(kind: Callable[[], nn.Module], device: str) -> None:
    layer = layers(kind, 0.0)[0].to(device, torch.bfloat16)
    assert not effect(layer, torch.randn(2, 32, 64).to(device, torch.bfloat16)).any()


@each_kind
@pytest.mark.parametrize("shape", [(64,), (5, 64), (2, 5, 64), (0, 64)])
def test_outputs_and_gradients_are_those_of_peft(kind: Callable[[], nn.Module], shape: tuple[int, ...]) -> None:
    both = layers(kind, 0.1)
    x = torch.randn(shape, requires_grad=True)
    results = []
    for layer in both:
        output = layer(x).mul_(0.5)  # some models change it in place
        results.append([output, *torch.autograd.grad(output.sin().sum(), [x, *adapter_parameters(layer)])])
    torch.testing.assert_close(*results)


def test_a_weight_can_be_freed_between_the_forward_and_the_backward_pass() -> None:
    layer, _ = layers(KINDS["plain"], 0.1)
    output = layer(torch.randn(5, 64, requires_grad=True))
    gathered = StorageWeakRef(layer.weight.untyped_storage())
    layer.weight.data = torch.empty(0)  # as ZeRO 3 does
    assert output.requires_grad
    assert gathered.expired()


def test_a_layer_with_arithmetic_of_its_own_keeps_it() -> None:
    class Doubling(nn.Linear):
        def forward(self, x: Tensor) -> Tensor:
            return 2 * super().forward(x)

    ours, theirs = layers(partial(Doubling, 64, 256), 0.1)
    x = torch.randn(5, 64)
    assert torch.equal(ours(x), theirs(x))
