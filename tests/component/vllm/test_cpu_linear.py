"""The product of CPU servers against torch's linear layer."""

from types import SimpleNamespace

import pytest
import torch

from gvm_vllm import cpu_kernels
from gvm_vllm.cpu_kernels import distinct_rows, linear


@pytest.mark.parametrize("has_bias", [False, True])
@pytest.mark.parametrize("num_tokens", [0, 1, 5, 11, 300])
@pytest.mark.parametrize("num_copies", [1, 3])
def test_the_product_and_its_layout_are_those_of_torch(num_tokens, num_copies, has_bias):
    x, weight, bias = torch.randn(num_tokens, 256), torch.randn(512, 256), torch.randn(512) if has_bias else None
    x = x.repeat(num_copies, 1)[torch.randperm(num_copies * num_tokens)]
    product = linear(None, x, weight, bias)
    torch.testing.assert_close(product, torch.nn.functional.linear(x, weight, bias), atol=1e-4, rtol=1e-5)
    assert product.is_contiguous()


def test_equal_rows_are_multiplied_once():
    x = torch.randn(3, 512)[[0, 1, 0, 2, 1], :256]
    rows, positions = distinct_rows(x)
    assert len(rows) == 3
    assert torch.equal(rows[positions], x)


def test_rows_with_the_same_numbers_in_another_order_are_not_confused():
    row, weight = torch.randn(256), torch.randn(512, 256)
    x = torch.stack([row, row.roll(2), row])
    torch.testing.assert_close(linear(None, x, weight), x @ weight.T, atol=1e-4, rtol=1e-5)


def test_a_layer_that_vllm_has_packed_keeps_its_own_kernel():
    assert linear(SimpleNamespace(cpu_linear=lambda *_: "packed"), torch.ones(1, 256), torch.empty(0)) == "packed"


@pytest.mark.parametrize("is_emulated", [False, True])
@pytest.mark.parametrize("num_tokens", [0, 3, 20])
def test_a_product_in_bfloat16_is_rounded_once(monkeypatch, is_emulated, num_tokens):
    monkeypatch.setattr(cpu_kernels, "_emulates_bfloat16", lambda: is_emulated)
    x, weight, bias = (torch.randn(shape).bfloat16() for shape in [(num_tokens, 256), (9000, 256), (9000,)])
    product = linear(SimpleNamespace(cpu_linear=torch.nn.functional.linear), x.repeat(2, 1), weight, bias)
    exact = torch.nn.functional.linear(x.float(), weight.float(), bias.float()).repeat(2, 1)
    assert product.dtype == torch.bfloat16
    torch.testing.assert_close(product.float(), exact, rtol=2**-8, atol=1e-4)
