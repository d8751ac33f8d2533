"""The studies' products with frozen weights, against torch's own."""

from unittest import mock

import pytest
import torch
from benchmarks.studies.frozen_linear import multiply_faster
from benchmarks.studies.int16_product import Int16Matrix
from peft import LoraConfig, inject_adapter_in_model
from torch import nn

from gvm_trainer.engine.model.adapted_linear import round_once

pytestmark = [pytest.mark.slow, pytest.mark.skipif(not torch.backends.mkldnn.is_available(), reason="needs oneDNN")]


@pytest.mark.parametrize(("dtype", "least", "most"), [(torch.float32, 0, 1e-5), (torch.bfloat16, 1e-4, 1e-2)])
def test_outputs_and_gradients_differ_by_rounding_only_also_after_a_weight_has_changed(dtype, least, most):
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
        multiply_faster(dtype)
        results()
        model[1].weight.mul_(2)
        ours = results()
    finally:
        mock.patch.stopall()
    errors = [float((a - b).norm() / b.norm()) for a, b in zip(ours, results(), strict=True)]
    assert least <= max(errors) < most


@pytest.mark.skipif(torch.backends.cpu.get_cpu_capability() not in ("AVX2", "AVX512"), reason="needs AVX2")
@pytest.mark.parametrize("num_rows", [4, 7, 301])
def test_a_product_in_int16_is_more_precise_than_in_bfloat16_and_cannot_overflow(num_rows):
    torch.manual_seed(0)
    weight, rows = torch.randn(48, 2560), torch.randn(num_rows, 2560)
    weight[0], rows[0], rows[1], rows[2, 5] = 1, 1e6, 0, 300  # the largest sum, no values, and an outlier
    exact = rows.double() @ weight.double().T
    ours, usual = Int16Matrix(weight)(rows), rows.bfloat16() @ weight.bfloat16().T
    assert ((ours - exact).norm(dim=1) <= (usual - exact).norm(dim=1)).all()
