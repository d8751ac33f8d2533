"""The bytes that the model of time counts between matrix products, against those that transformers' layers move."""

import pytest
import torch
from tests.support.public_configs import CONFIGS
from torch.utils._python_dispatch import TorchDispatchMode
from torch.utils._pytree import tree_leaves
from transformers import AutoConfig, AutoModel

from gvm_api.gpu_time.passes import elementwise_bytes
from gvm_api.model_size import ModelSize

TOKENS = 64


class Traffic(TorchDispatchMode):
    """Adds up the inputs and outputs of all kernels but matrix products and attention."""

    num_bytes = 0

    def __torch_dispatch__(self, operation, _types, args=(), kwargs=None):
        result = operation(*args, **(kwargs or {}))
        is_product = any(word in operation.__name__ for word in ("mm.", "attention", "_unsafe_view"))
        if not (operation.is_view or is_product):
            self.num_bytes += sum(each.nbytes for each in tree_leaves((args, result)) if torch.is_tensor(each))
        return result


@pytest.mark.parametrize("name", ["Qwen2.5-0.5B", "Qwen3-0.6B"])
def test_a_layer_moves_the_counted_bytes(name):
    config = CONFIGS[name] | {"num_hidden_layers": 1, "vocab_size": 1}
    model = AutoModel.from_config(AutoConfig.for_model(**config), dtype=torch.bfloat16)
    hidden = torch.zeros(1, TOKENS, config["hidden_size"], dtype=torch.bfloat16)
    angles = model.rotary_emb(hidden, torch.arange(TOKENS)[None])
    with torch.no_grad(), Traffic() as traffic:
        model.layers[0](hidden, position_embeddings=angles)
    counted = elementwise_bytes(ModelSize.of(config), 2, has_adapter=False)
    assert counted == pytest.approx(traffic.num_bytes / TOKENS, rel=0.05)
