"""The temperatures at which a CPU server checks drafted tokens."""

import torch

from gvm_vllm.cpu_kernels import expand


def test_each_drafted_token_gets_the_temperature_of_its_request() -> None:
    output = torch.full((4,), torch.nan)
    expand(output, torch.tensor([0.75, 0.5, 0.0]), torch.tensor([3, 3, 4], dtype=torch.int32), 0, 1)
    assert output.tolist() == [0.75, 0.75, 0.75, 1.0]
