"""The transposed product of CPU servers against torch's linear layer."""

from types import SimpleNamespace

import pytest
import torch

from gvm_vllm.cpu_linear import linear


@pytest.mark.parametrize("has_bias", [False, True])
@pytest.mark.parametrize("num_tokens", [0, 1, 5])
def test_a_few_tokens_get_the_same_product_in_the_same_layout(num_tokens, has_bias):
    x, weight, bias = torch.randn(num_tokens, 256), torch.randn(512, 256), torch.randn(512) if has_bias else None
    product = linear(None, x, weight, bias)
    torch.testing.assert_close(product, torch.nn.functional.linear(x, weight, bias), atol=1e-4, rtol=1e-5)
    assert product.is_contiguous()


@pytest.mark.parametrize("weight", [torch.empty(0), torch.ones(512, 256, dtype=torch.bfloat16)])
def test_a_layer_that_vllm_has_packed_keeps_its_own_kernel(weight):
    assert linear(SimpleNamespace(cpu_linear=lambda *_: "packed"), torch.ones(1, 256), weight) == "packed"
