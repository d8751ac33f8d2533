"""The studies' products with frozen weights, against torch's own."""

from unittest import mock

import pytest
import torch
from benchmarks.studies.frozen_linear import use_onednn
from peft import LoraConfig, inject_adapter_in_model
from torch import nn

from gvm_trainer.engine.model.adapted_linear import round_once

pytestmark = [pytest.mark.slow, pytest.mark.skipif(not torch.backends.mkldnn.is_available(), reason="needs oneDNN")]


@pytest.mark.parametrize(("dtype", "least", "most"), [(torch.float32, 0, 1e-5), (torch.bfloat16, 1e-4, 1e-2)])
def test_outputs_and_gradients_differ_by_rounding_only_also_after_a_weight_has_changed(dtype, least, most):
    if dtype == torch.bfloat16 and not torch.ops.mkldnn._is_mkldnn_bf16_supported():
        pytest.skip("needs AVX-512")
    torch.manual_seed(0)
    layers = nn.Sequential(nn.Linear(256, 512), nn.Linear(512, 384))
    model = inject_adapter_in_model(LoraConfig(target_modules=["0"], lora_alpha=16, init_lora_weights=False), layers)
    round_once(model[0])
    inputs = torch.randn(2, 9, 256, requires_grad=True)

    def results():
        outputs = model(inputs)
        trained = [inputs, *(parameter for parameter in model.parameters() if parameter.requires_grad)]
        return [outputs.detach(), *torch.autograd.grad(outputs.square().sum(), trained)]

    try:
        use_onednn(dtype)
        results()
        model[1].weight.mul_(2)
        ours = results()
    finally:
        mock.patch.stopall()
    errors = [float((a - b).norm() / b.norm()) for a, b in zip(ours, results(), strict=True)]
    assert least <= max(errors) < most
