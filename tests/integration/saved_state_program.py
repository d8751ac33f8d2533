"""One rank of tests/integration/test_saved_state.py. Writes what it has found to FOLDER/RANK.json."""

import errno
import json
import sys
import threading
from contextlib import nullcontext
from itertools import pairwise
from pathlib import Path
from unittest import mock

import deepspeed
import psutil
import torch
from safetensors import safe_open

from gvm_runs.disk.checksums import sha256
from gvm_trainer.engine.gang import Gang
from gvm_trainer.engine.state import file_writer, optimizer_state
from gvm_trainer.engine.state.random_states import random_states
from gvm_trainer.engine.state.saved_state import load_state, save_state

ZERO = {
    "0": {"stage": 0},
    "2": {"stage": 2},
    "round-robin": {"stage": 2, "round_robin_gradients": True},
    "3": {"stage": 3},
}


def new_engine(zero, seed, widths=(3, 5, 7, 5, 1)):
    deepspeed.ops.__compatible_ops__ = {}  # as in Engine: otherwise it compiles collectives for minutes
    torch.manual_seed(seed)
    model = torch.nn.Sequential(*(torch.nn.Linear(a, b) for a, b in pairwise(widths)))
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
    with mock.patch.object(optimizer_state, "link_round_robin"):
        save_state(engine, gang, directory, num_updates=2).result()
    rank_file = directory / f"state/{gang.rank:04}.pt"
    torch.save({key: value for key, value in torch.load(rank_file).items() if key != "is_linked"}, rank_file)


def save_as_today(engine, gang, directory):
    save_state(engine, gang, directory, num_updates=2).result()


def save_while_training(engine, gang, directory):
    """The files are only written after the next step, and must have the state before it."""
    may_write = threading.Event()
    gang.background.submit(may_write.wait, 60)
    written = save_state(engine, gang, directory, num_updates=2)

    def finish():
        assert not list(directory.rglob(f"{gang.rank:04}-*"))
        may_write.set()
        assert written.result() == {path: sha256(path) for path in (directory / "state").iterdir()}
        assert len(written.result()) == 2 * gang.size  # of each rank, its tensors and its random states

    return finish


def share_read(zero, gang, directory):
    """The share of a state's bytes that this rank brings into its memory when it resumes."""
    engine = new_engine(zero, seed=0, widths=(2048,) * 5)
    save_state(engine, gang, directory, num_updates=0).result()
    opened = []

    def keep_open(*arguments, **options):
        opened.append(safe_open(*arguments, **options))
        return nullcontext(opened[-1])

    with mock.patch.object(optimizer_state, "safe_open", keep_open):
        load_state(engine, gang, directory)
    maps = [each for each in psutil.Process().memory_maps() if each.path.startswith(str(directory))]
    return sum(each.rss for each in maps) / sum(path.stat().st_size for path in directory.rglob("*.safetensors"))


def error_of_a_full_disk(gang, directory):
    """What every rank learns if the last one cannot write."""
    full = OSError(errno.ENOSPC, "full") if gang.rank == gang.size - 1 else None
    with mock.patch.object(file_writer, "flush", side_effect=full):
        return str(save_state(new_engine("2", seed=0), gang, directory, num_updates=0).exception())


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
        (save_while_training, "3", "3"),
        (save_while_training, "2", "0"),
        (save_as_0_1_0, "3", "2"),
        (save_as_0_1_0, "2", "3"),
    ):
        name = f"{save.__name__} from {before} to {after}"
        first = new_engine(before, seed=0)
        step(first)
        step(first)
        finish = save(first, gang, folder / name)
        gang.wait()
        saved = weights(first)
        step(first)
        if finish:
            finish()
        resumed = new_engine(after, seed=1)
        assert load_state(resumed, gang, folder / name) == 2
        loaded = weights(resumed)
        step(resumed)
        differences[name] = [float(d.abs().max()) for d in (loaded - saved, weights(resumed) - weights(first))]
    report = {
        "differences": differences,
        "shares": [share_read(zero, gang, folder / f"large-{zero}") for zero in ("2", "3")],
        "error": error_of_a_full_disk(gang, folder / "full"),
    }
    (folder / f"{gang.rank}.json").write_text(json.dumps(report))
    gang.close()


if __name__ == "__main__":
    main(Path(sys.argv[1]))
