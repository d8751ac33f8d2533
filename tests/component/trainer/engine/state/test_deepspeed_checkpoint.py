"""Checkpoints that the engine of release 0.1.0 wrote on three ranks, with each way in which it could use DeepSpeed.

Next to each is what DeepSpeed's own functions returned for the running engine when it was saved.
"""

import os
import shutil
from pathlib import Path

import pytest
import torch
from deepspeed.runtime.zero.config import ZeroStageEnum
from earlier_releases import FIRST, unpack
from safetensors.torch import load_file

from gvm_api.errors import InvalidInputError
from gvm_trainer.checkpoints.migrations.checksums import damage
from gvm_trainer.checkpoints.migrations.deepspeed_checkpoint import read_optimizer, read_ranks
from gvm_trainer.engine.state.random_states import random_states, set_random_states

STATES = [
    "zero0", "zero0-bfloat16", "zero0-no-update", "zero1", "zero1-bfloat16-optimizer", "zero2-elastic",
    "zero2-no-update", "zero2-offload", "zero2-round-robin", "zero3", "zero3-no-update", "zero3-sub-groups",
]  # fmt: skip
LAYER = [
    *(f"self_attn.{letter}_proj" for letter in "qkvo"),
    *(f"mlp.{name}_proj" for name in ("gate", "up", "down")),
    "input_layernorm",
    "post_attention_layernorm",
]
NAMES = [f"model.model.{name}.weight" for name in ("embed_tokens", *(f"layers.0.{part}" for part in LAYER), "norm")]
CPU = torch.device("cpu")


@pytest.fixture(scope="module")
def states(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return unpack(FIRST, tmp_path_factory.mktemp("release")) / "states"


@pytest.mark.parametrize("state", STATES)
def test_weights_and_moments_are_those_of_the_engine_that_saved_them(states: Path, state: str) -> None:
    expected = load_file(states / state / "expected.safetensors")
    shapes = {name: expected[f"{name}/weight"].shape for name in NAMES}
    tensors = {f"{name}/{kind}": value for name, kind, value in read_optimizer(states / state, shapes)}
    torch.testing.assert_close(tensors, expected, rtol=0, atol=0)
    num_updates = 0 if state.endswith("no-update") else 2
    assert [rank["num_updates"] for rank in read_ranks(states / state)] == [num_updates] * 3
    assert bool(tensors[f"{NAMES[0]}/exp_avg"].any()) == bool(num_updates)
    assert damage(states / state) is None


def test_the_random_states_can_be_continued(states: Path) -> None:
    saved, before = read_ranks(states / "zero1")[2]["random"], random_states(CPU)
    set_random_states(saved, CPU)
    after = random_states(CPU)
    set_random_states(before, CPU)
    assert (after["python"], after["numpy"][1]) == (saved["python"], saved["numpy"][1].tolist())
    assert torch.equal(after["torch"], saved["torch"])


@pytest.mark.parametrize("state", ["zero0", "zero1", "zero3"])
@pytest.mark.parametrize("how", ["missing", "empty", "cut", "one bit"])
def test_damage_to_any_file_is_found(states: Path, tmp_path: Path, state: str, how: str) -> None:
    checkpoint = shutil.copytree(states / state, tmp_path / "checkpoint")
    # Of ZeRO 3's files with the model's description, any one will do.
    files = [path for path in checkpoint.rglob("*.pt") if not (state == "zero3" and "model" in path.name)]
    assert len(files) == {"zero0": 2, "zero1": 5, "zero3": 4}[state]
    for file in files:
        whole = file.read_bytes()
        file.unlink()
        if how != "missing":
            flipped = whole[:200] + bytes([whole[200] ^ 1]) + whole[201:]
            file.write_bytes({"empty": b"", "cut": whole[: len(whole) // 2], "one bit": flipped}[how])
        assert str(damage(checkpoint)).endswith("is missing" if how == "missing" else "since it was written"), file
        file.write_bytes(whole)


class MakesAFolder:
    def __init__(self, path: Path) -> None:
        self.path = path

    def __reduce__(self):
        return os.mkdir, (str(self.path),)


def test_code_in_a_checkpoint_is_not_run(states: Path, tmp_path: Path) -> None:
    checkpoint = shutil.copytree(states / "zero1", tmp_path / "checkpoint")
    torch.save([MakesAFolder(tmp_path / "made")], checkpoint / "ranks.pt")
    damage(checkpoint)
    with pytest.raises(InvalidInputError, match=r"ranks\.pt is missing, damaged, or not what release 0\.1\.0 wrote"):
        read_ranks(checkpoint)
    assert not (tmp_path / "made").exists()


class Attribute:
    """Pickled as Python 3.11.2 pickles a member of an enum."""

    def __init__(self, owner, name):
        self.arguments = owner, name

    def __reduce__(self):
        return getattr, self.arguments


def test_an_enum_that_was_pickled_by_name_is_read_without_looking_up_any_attribute(tmp_path: Path) -> None:
    saved = {"num_updates": 2, "stage": Attribute(ZeroStageEnum, "gradients"), "other": Attribute(3, "real")}
    torch.save([saved], tmp_path / "ranks.pt")
    (rank_state,) = read_ranks(tmp_path)
    assert rank_state["num_updates"] == 2
    assert rank_state["other"] != 3
