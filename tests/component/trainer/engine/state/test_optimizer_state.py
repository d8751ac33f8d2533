"""What a checkpoint must contain. tests/integration/test_engine.py saves and loads whole ones."""

from pathlib import Path
from types import SimpleNamespace

import pytest
import torch
from safetensors.torch import save_file

from gvm_api.errors import InvalidInputError
from gvm_trainer.engine.state.optimizer_state import load_optimizer


def test_a_checkpoint_that_was_copied_in_part_is_refused(tmp_path: Path) -> None:
    """Otherwise the run would go on from the initial weights, without a word."""
    module = torch.nn.Linear(2, 2)
    engine = SimpleNamespace(module=module, optimizer=torch.optim.AdamW(module.parameters()))
    whole = {f"weight/{kind}": torch.ones(2, 2) for kind in ("weight", "exp_avg", "exp_avg_sq")}
    save_file(whole, tmp_path / "0000-0000.safetensors")
    with pytest.raises(InvalidInputError, match=r"bias/exp_avg is missing, perhaps because it was only copied in part"):
        load_optimizer(engine, tmp_path, num_steps=3)
    save_file({f"bias/{key[7:]}": torch.ones(2) for key in whole}, tmp_path / "0001-0000.safetensors")
    load_optimizer(engine, tmp_path, num_steps=3)
    assert torch.equal(module.bias, torch.ones(2))
