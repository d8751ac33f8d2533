"""Reads the checkpoints of release 0.1.0, which DeepSpeed wrote, whatever their ZeRO stage and number of ranks.

They consist of ranks.pt, with each rank's number of updates and random states, and DeepSpeed's state/*_states.pt. The
files are mapped into memory, and one parameter at a time is put together from the ranks' partitions.
"""

import math
import pickle
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import numpy as np
import torch
from torch import Tensor

from gvm_api.errors import InvalidInputError
from gvm_api.migrations import first_release
from gvm_trainer.engine.gang import Gang
from gvm_trainer.engine.sharding import whole_shape
from gvm_trainer.engine.state.optimizer_state import MASTER, MOMENTS, Saved, load_optimizer
from gvm_trainer.engine.state.random_states import set_random_states


def load_deepspeed_state(engine: Any, gang: Gang, directory: Path) -> int | None:
    """`saved_state.load_state` for such a checkpoint. None if it is another kind."""
    if not (directory / first_release.RANKS).exists():
        return None
    ranks = read_ranks(directory)
    shapes = {name: whole_shape(weight) for name, weight in engine.module.named_parameters() if weight.requires_grad}
    load_optimizer(engine, directory, num_steps=ranks[0]["num_updates"], saved=read_optimizer(directory, shapes))
    if gang.rank < len(ranks):
        set_random_states(ranks[gang.rank]["random"], gang.device)
    return int(ranks[0]["num_updates"])


def read_ranks(directory: Path) -> list[dict[str, Any]]:
    """`num_updates` and `random` of each rank.

    Raises:
        InvalidInputError: the file cannot be read.
    """
    ranks: list[dict[str, Any]] = _load(directory / first_release.RANKS)
    return ranks


def read_optimizer(directory: Path, shapes: Mapping[str, Sequence[int]]) -> Iterator[Saved]:
    """Master weights and Adam's moments of the parameters with these `shapes`, in order. Raises like `read_ranks`."""
    model = _load(min((directory / "state").glob("*_model_states.pt")))
    if model["optimizer"] is not None:
        yield from _read_unsharded(model, shapes)
        return
    files = sorted((directory / "state").glob("*_optim_states.pt"), key=_rank)
    ranks = [_load(file)["optimizer_state_dict"] for file in files]
    is_stage_3 = "fp32_flat_groups" in ranks[0]
    for group, saved_shapes in enumerate(model["param_shapes"]):
        by_rank = [_partitions(rank, group) for rank in ranks]
        paddings = ranks[0].get("param_alignment_paddings")
        for kind in (MASTER, *MOMENTS):
            partitions = [rank_partitions[kind] for rank_partitions in by_rank]
            start = 0
            for place, (name, shape) in enumerate(saved_shapes.items()):
                size = math.prod(shape)
                if is_stage_3:  # every rank has an equal part of every parameter
                    share = math.ceil(size / len(ranks))
                    flat = torch.cat([partition[start : start + share] for partition in partitions])[:size]
                    start += share
                else:  # the group's parameters in a row, which the ranks divide
                    flat = _slice(partitions, start, start + size)
                    start += size + (paddings[group][place] if paddings else 0)
                yield name, kind, flat.view(tuple(shape))


def _read_unsharded(model: dict[str, Any], shapes: Mapping[str, Sequence[int]]) -> Iterator[Saved]:
    """Without ZeRO, the optimiser only numbers its parameters: first the matrices, then the rest."""
    names = sorted(shapes, key=lambda name: len(shapes[name]) < 2)
    for number, name in enumerate(names):
        if name in model["module"]:
            for kind, tensor in _with_moments(model["module"][name], model["optimizer"]["state"].get(number)).items():
                yield name, kind, tensor


def _partitions(rank: dict[str, Any], group: int) -> dict[str, Tensor]:
    """One rank's part of a group of parameters, by kind."""
    if "fp32_flat_groups" in rank:
        return _with_moments(rank["fp32_flat_groups"][group], rank["optimizer_state_dict"]["state"].get(group))
    base = rank["base_optimizer_state"]
    moments = base[group] if isinstance(base, list) else base["state"].get(group)  # a list with elastic_checkpoint
    return _with_moments(rank["single_partition_of_fp32_groups"][group], moments)


def _with_moments(weight: Tensor, moments: Mapping[str, Tensor] | None) -> dict[str, Tensor]:
    """A weight and its moments, which are zeros before the parameter's first step."""
    zeros = torch.zeros(()).expand(weight.shape)
    return {MASTER: weight.detach(), **{kind: moments[kind] if moments else zeros for kind in MOMENTS}}


def _slice(partitions: Sequence[Tensor], start: int, end: int) -> Tensor:
    """`torch.cat(partitions)[start:end]`, without reading the rest."""
    parts = []
    for partition in partitions:
        parts.append(partition[max(start, 0) : max(end, 0)])
        start, end = start - len(partition), end - len(partition)
    return torch.cat(parts)


def _rank(file: Path) -> int:
    return int(re.findall(r"pp_rank_(\d+)", file.name)[0])


class _Ignored:
    """Takes the place of DeepSpeed's own objects, such as its loss scaler."""

    def __init__(self, *_: object) -> None:
        pass

    def __setstate__(self, _: object) -> None:
        pass


def _load(file: Path) -> Any:
    rebuild = np.empty(0).__reduce__()[0]
    allowed: list[Any] = [np.ndarray, np.dtype, type(np.dtype(np.uint32))]  # of NumPy's random state
    allowed += [(rebuild, f"numpy.{core}.multiarray._reconstruct") for core in ("core", "_core")]
    allowed += [(_Ignored, "builtins.getattr")]  # early Python 3.11, as in Debian 12, pickles DeepSpeed's enums with it
    try:
        named = torch.serialization.get_unsafe_globals_in_checkpoint(file)
        with torch.serialization.safe_globals(allowed + [(_Ignored, n) for n in named if n.startswith("deepspeed.")]):
            # weights_only: whoever wrote the file cannot make this process run code.
            return torch.load(file, map_location="cpu", mmap=True, weights_only=True)
    except (FileNotFoundError, pickle.UnpicklingError, RuntimeError, ValueError) as error:
        raise InvalidInputError(
            "",
            f"{file} is missing, damaged, or not what release 0.1.0 wrote",
            "copy the checkpoint again, or remove it to resume from the one before",
        ) from error
