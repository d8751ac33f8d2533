"""The order that is read from a graph is autograd's, so that gradients do not pile up while they wait."""

import pytest
import torch
from transformers import AutoConfig, AutoModelForCausalLM

from gvm_trainer.engine.gradient_order import arrival_order

SIZES = {"vocab_size": 50, "hidden_size": 16, "intermediate_size": 16, "num_hidden_layers": 2, "num_attention_heads": 2}


@pytest.mark.parametrize("is_tied", [False, True])
def test_the_order_is_that_of_the_backward_pass_and_leaves_out_unused_weights(is_tied):
    model = AutoModelForCausalLM.from_config(AutoConfig.for_model("llama", **SIZES, tie_word_embeddings=is_tied))
    model.gradient_checkpointing_enable({"use_reentrant": False})
    model.unused = torch.nn.Parameter(torch.ones(1))
    model.model.layers[1].used_first = torch.nn.Parameter(torch.ones(()))
    weights, arrived = list(model.parameters()), []
    for index, weight in enumerate(weights):
        weight.register_post_accumulate_grad_hook(lambda _, index=index: arrived.append(index))

    embeddings = model.get_input_embeddings()(torch.arange(5)[None]) * model.model.layers[1].used_first
    loss = model(inputs_embeds=embeddings, use_cache=False).logits.sum()
    expected = arrival_order(loss, weights)
    loss.backward()
    assert arrived == expected
    assert len(arrived) == len(weights) - 1
