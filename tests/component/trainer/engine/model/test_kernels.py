"""The kernels for linear attention: the warning without them, and their memory on a GPU."""

import json
import sys

import pytest
import torch
from layer_costs import saved_by_layer
from planned_memory import kept_per_token
from tests.support.real_shapes import SHAPES
from transformers import AutoConfig, AutoModelForCausalLM

from gvm_checks.plan.model_shape import model_shape
from gvm_trainer.engine.model import kernels

GPU, CPU = torch.device("cuda"), torch.device("cpu")
QWEN3_5 = AutoConfig.for_model("qwen3_5")


@pytest.fixture
def install(tmp_path, monkeypatch):
    """Gives the kernels' package another name, and a function that writes its module."""
    name = tmp_path.name
    monkeypatch.setattr(kernels, "KERNELS", name)
    monkeypatch.syspath_prepend(tmp_path)

    def write(text):
        (tmp_path / name / "ops").mkdir(parents=True)
        (tmp_path / name / "ops/gated_delta_rule.py").write_text(text)

    yield write
    sys.modules.pop(name, None)


def test_only_linear_attention_on_a_gpu_gets_the_warning(install):
    assert "fla-core is not installed" in str(kernels.kernel_warning(QWEN3_5, GPU))
    assert kernels.kernel_warning(QWEN3_5, CPU) is None
    assert kernels.kernel_warning(AutoConfig.for_model("qwen3"), GPU) is None


def test_kernels_that_cannot_be_imported_count_as_missing(install):
    install("raise RuntimeError('no driver')")
    assert "cannot be imported (RuntimeError: no driver)" in str(kernels.kernel_warning(QWEN3_5, GPU))


def test_installed_kernels_get_no_warning(install):
    install("")
    assert kernels.kernel_warning(QWEN3_5, GPU) is None


def test_a_process_without_a_gpu_cannot_import_the_kernels(install, monkeypatch):
    install("")
    monkeypatch.setattr(torch.cuda, "is_available", lambda: False)
    kernels.hide_kernels_without_gpu()
    with pytest.raises(ImportError):
        __import__(kernels.KERNELS)


@pytest.mark.gpu
@pytest.mark.skipif(not torch.cuda.is_available(), reason="no NVIDIA GPU")
def test_with_the_kernels_a_layer_keeps_less_than_the_plan_allows_and_has_finite_gradients():
    config = AutoConfig.for_model(**{**SHAPES["Qwen3.5-4B"], "num_hidden_layers": 4, "vocab_size": 64})
    assert kernels.kernel_warning(config, GPU) is None
    model = AutoModelForCausalLM.from_config(config, dtype=torch.bfloat16).to(GPU).train()
    with saved_by_layer(model) as saved:
        logits = model(torch.randint(64, (1, 4096), device=GPU), use_cache=False).logits
    logits.float().square().mean().backward()
    assert all(parameter.grad.isfinite().all() for parameter in model.parameters())
    planned = kept_per_token(model_shape(json.loads(config.to_json_string())), value_bytes=2, length=4096)
    assert max(saved) / 4096 < 0.8 * planned
