"""One rank of tests/integration/test_saved_state.py. Writes to FOLDER/differences.json how far resumed runs differ."""

import json
import sys
from pathlib import Path
from unittest import mock

import deepspeed
import torch

from gvm_trainer.engine import optimizer_state
from gvm_trainer.engine.gang import Gang
from gvm_trainer.engine.random_states import random_states
from gvm_trainer.engine.saved_state import load_state, save_state

ZERO = {
    "0": {"stage": 0},
    "2": {"stage": 2},
    "round-robin": {"stage": 2, "round_robin_gradients": True},
    "3": {"stage": 3},
}


def new_engine(zero, seed):
    deepspeed.ops.__compatible_ops__ = {}  # as in Engine: otherwise it compiles collectives for minutes
    torch.manual_seed(seed)
    model = torch.nn.Sequential(*(torch.nn.Linear(a, b) for a, b in ((3, 5), (5, 7), (7, 5), (5, 1))))
    groups = [{"params": [p for p in model.parameters() if p.dim() == dim]} for dim in (2, 1)]
    config = {"train_micro_batch_size_per_gpu": 1, "zero_optimization": ZERO[zero]}
    return deepspeed.initialize(model=model, optimizer=torch.optim.AdamW(groups, lr=0.01), config=config)[0]


def step(engine):
    engine.backward(engine(torch.tensor([[1.0, -2.0, 0.5]])).square().sum())
    engine.step()


def weights(engine):
    with deepspeed.zero.GatheredParameters(list(engine.parameters())):
        return torch.cat([p.detach().flatten() for p in engine.parameters()])


def save_as_0_1_0(engine, gang, directory):
    engine.save_checkpoint(str(directory), tag="state", save_latest=False)
    if gang.is_leader:
        torch.save([{"num_updates": 2, "random": random_states(gang.device)}] * gang.size, directory / "ranks.pt")


def save_as_0_2_0(engine, gang, directory):
    with mock.patch.object(optimizer_state, "_link_round_robin"):
        save_state(engine, gang, directory, num_updates=2)
    own = directory / f"state/{gang.rank:04}.pt"
    torch.save({key: value for key, value in torch.load(own).items() if key != "is_linked"}, own)


def save_as_today(engine, gang, directory):
    save_state(engine, gang, directory, num_updates=2)


def main(folder):
    gang = Gang(collective_timeout_seconds=300)
    differences = {}
    for save, before, after in (
        (save_as_0_1_0, "0", "2"),
        (save_as_0_1_0, "2", "0"),
        (save_as_0_1_0, "round-robin", "round-robin"),
        (save_as_0_2_0, "round-robin", "round-robin"),
        (save_as_today, "round-robin", "2"),
        (save_as_today, "2", "round-robin"),
        (save_as_0_1_0, "3", "2"),
        (save_as_0_1_0, "2", "3"),
    ):
        name = f"{save.__name__} from {before} to {after}"
        first = new_engine(before, seed=0)
        step(first)
        step(first)
        save(first, gang, folder / name)
        gang.wait()
        saved = weights(first)
        step(first)
        resumed = new_engine(after, seed=1)
        assert load_state(resumed, gang, folder / name) == 2
        loaded = weights(resumed)
        step(resumed)
        differences[name] = [float(d.abs().max()) for d in (loaded - saved, weights(resumed) - weights(first))]
    if gang.is_leader:
        (folder / "differences.json").write_text(json.dumps(differences))
    gang.close()


if __name__ == "__main__":
    main(Path(sys.argv[1]))
