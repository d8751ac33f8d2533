"""The exact accuracy of the study on a pretrained model, on a tiny one."""

import pytest
import torch
from benchmarks.pretrained.sampler import TreeSampler
from job_cases import ROOT
from transformers import AutoModelForCausalLM

POLICY = str(ROOT / "examples/arithmetic/policy")


def test_the_probability_of_a_response_is_summed_over_all_end_tokens():
    model, ends = AutoModelForCausalLM.from_pretrained(POLICY), {1, 5, 6}
    pairs = [((3, 4, 7), (8, 9)), ((3, 4, 7), (8,)), ((3, 9), (4, 7, 8))]

    def probability(prompt, response):
        logprobs = model(torch.tensor([prompt + response])).logits[0, len(prompt) - 1 : -1].log_softmax(-1)
        return logprobs[range(len(response)), response].sum().exp().item()

    expected = [sum(probability(prompt, (*response, end)) for end in ends) for prompt, response in pairs]
    assert TreeSampler(POLICY, ends).probabilities(pairs) == pytest.approx(expected, rel=1e-3, abs=0)
