import numpy as np
import pytest
import torch
from benchmarks.pool.projections import Projector

PROMPT, RESPONSES = [3, 4, 5, 6], [[7, 8, 9, 4, 2], [5, 5, 2]]


@pytest.fixture(scope="module")
def projector():
    made = Projector("examples/sorting/policy", None)
    made.calibrate([(PROMPT, response) for response in RESPONSES])
    return made


def test_a_projection_is_the_derivative_that_autograd_gives_for_the_response_alone(projector):
    _, projected = projector.project(PROMPT, RESPONSES, num_directions=1, seed=5)
    generator = torch.Generator().manual_seed(5)
    moved = [each.requires_grad_(True) for each in projector._moved]
    direction = [
        s * torch.randn(each.shape, generator=generator) for each, s in zip(moved, projector._scales, strict=True)
    ]
    head = projector._model.get_output_embeddings()
    head.weight = torch.nn.Parameter(head.weight.clone())  # no longer tied to the embeddings
    for response, found in zip(RESPONSES, projected, strict=True):
        logits = projector._model(torch.tensor([PROMPT + response])).logits[0, len(PROMPT) - 1 : -1]
        logprobs = logits.log_softmax(-1)[range(len(response)), response]
        *gradients, of_head = torch.autograd.grad(logprobs.sum(), [*moved, head.weight])
        exact = sum(float((g * d).sum()) for g, d in zip(gradients, direction, strict=True))
        assert found.logprobs == pytest.approx(logprobs.detach().numpy(), abs=1e-4)
        assert found.scores.sum() == pytest.approx(exact, abs=0.02 * float(np.abs(found.scores).sum()))
        assert found.head_norm == pytest.approx(float(of_head.square().sum()), rel=1e-3)
        assert np.abs(found.by_bin.sum(-1)).max() < 1e-3 * np.abs(found.by_bin).max()
