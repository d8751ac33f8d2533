"""Saves master weights and Adam's moments by parameter name, for any number of ranks and any ZeRO stage.

All ranks must call these functions. DeepSpeed's universal checkpoint has the same purpose, but needs a conversion step
between saving and loading, and a second copy on the disk.
"""

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, cast

import torch
import torch.distributed as dist
from deepspeed import utils, zero
from deepspeed.runtime.bf16_optimizer import BF16_Optimizer
from deepspeed.runtime.zero.stage3 import DeepSpeedZeroOptimizer_Stage3
from deepspeed.runtime.zero.stage_1_and_2 import DeepSpeedZeroOptimizer
from safetensors import safe_open
from torch import Tensor, nn

from gvm_api.errors import InvalidInputError
from gvm_trainer.engine.model.language_part import is_other_part
from gvm_trainer.engine.sharding import whole_shape

STATE = "state"
"""The folder in a checkpoint."""
MASTER, MOMENTS = "weight", ("exp_avg", "exp_avg_sq")
Saved = tuple[str, str, Tensor]
"""A parameter's name, MASTER or one of the MOMENTS, and the whole tensor."""
_FILE_BYTES = 2 * 1024**3
"""A rank writes a file when it has collected more than this."""


Write = Callable[[Path, dict[str, Tensor]], None]


def save_optimizer(engine: Any, directory: Path, write: Write) -> None:
    """Write master weights and moments. Each rank passes copies of a share of the parameters to `write`."""
    link_round_robin(engine)
    _create_moments(engine, num_steps=None)
    gathered = (
        {f"{name}/{kind}": _gather_tensor(engine, parameter, kind) for kind in (MASTER, *MOMENTS)}
        for name, parameter in _trained_parameters(engine.module)
    )
    write_share(gathered, directory, write)


def write_share(gathered: Iterator[dict[str, Tensor]], directory: Path, write: Write) -> None:
    """All ranks gather the tensors of each parameter, and one of them passes copies to `write`."""
    rank, number = dist.get_rank(), 0
    share: dict[str, Tensor] = {}
    for place, tensors in enumerate(gathered):
        if place % dist.get_world_size() != rank:
            continue
        share |= {key: tensor.to("cpu", copy=True) for key, tensor in tensors.items()}
        if sum(tensor.nbytes for tensor in share.values()) > _FILE_BYTES:
            write(directory / f"{rank:04}-{number:04}.safetensors", share)
            share, number = {}, number + 1
    if share:
        write(directory / f"{rank:04}-{number:04}.safetensors", share)


def load_optimizer(engine: Any, directory: Path, *, num_steps: int, saved: Iterator[Saved] | None = None) -> None:
    """Restore master weights, moments after `num_steps` steps, and the weights in the model's type.

    `saved` replaces `read_tensors`.

    Raises:
        InvalidInputError: the files do not contain everything, or are those of another model.
    """
    link_round_robin(engine)
    restore_tensors(engine, saved or read_tensors(directory), directory, num_steps=num_steps)


def take_master_weights(engine: Any) -> None:
    """Set the model's own weights from the optimiser's."""
    _create_moments(engine, num_steps=None)
    for _, parameter in _trained_parameters(engine.module):
        _set_weight(parameter, _gather_tensor(engine, parameter, MASTER), place=0)


def reset_moments(engine: Any) -> None:
    """Make Adam start anew from the current weights."""
    for partition in _partitions(engine):
        for value in _base_optimizer(engine).state[partition].values():
            value.zero_()


def read_tensors(directory: Path) -> Iterator[Saved]:
    """The saved tensors. They are memory-mapped, so a rank reads only the parts that it uses."""
    for file in sorted(directory.glob("*.safetensors")):
        with safe_open(file, framework="pt") as tensors:
            for key in tensors.keys():  # noqa: SIM118 (not a dictionary)
                name, _, kind = key.rpartition("/")
                yield name, kind, tensors.get_tensor(key)


def restore_tensors(engine: Any, saved: Iterator[Saved], directory: Path, *, num_steps: int) -> None:
    """`load_optimizer` with the links that the parameters have."""
    _create_moments(engine, num_steps=num_steps)
    parameters = dict(_trained_parameters(engine.module))
    missing = {f"{name}/{kind}" for name in parameters for kind in (MASTER, *MOMENTS)}
    places = {name: place for place, name in enumerate(parameters)}
    for name, kind, value in saved:
        if name not in parameters and is_other_part(engine.module.model, name.removeprefix("model.")):
            continue  # a stored checkpoint may have these too
        if name not in parameters or whole_shape(parameters[name]) != tuple(value.shape):
            raise InvalidInputError(
                "spec.model.path",
                f"the model has no parameter {name} of shape {list(value.shape)}, which {directory} contains",
                "restore the model with which the run started, or start a new run",
            )
        _set_partition(engine, parameters[name], kind, value)
        if kind == MASTER:
            _set_weight(parameters[name], value, place=places[name])
        missing.remove(f"{name}/{kind}")
    if missing:
        raise InvalidInputError(
            "",
            f"{directory}: {min(missing)} is missing, perhaps because it was only copied in part",
            "copy the whole checkpoint again, or remove it to resume from the one before",
        )


def _trained_parameters(module: nn.Module) -> Iterator[tuple[str, nn.Parameter]]:
    return ((name, parameter) for name, parameter in module.named_parameters() if parameter.requires_grad)


def _partitions(engine: Any) -> list[Tensor]:
    """The tensors that the optimiser updates: this rank's parts of the master weights, or the parameters."""
    sharding = engine.optimizer
    if isinstance(sharding, DeepSpeedZeroOptimizer_Stage3):
        return list(sharding.fp32_partitioned_groups_flat)
    if isinstance(sharding, DeepSpeedZeroOptimizer):
        return list(sharding.single_partition_of_fp32_groups)
    return [parameter for _, parameter in _trained_parameters(engine.module)]


def _base_optimizer(engine: Any) -> torch.optim.Optimizer:
    return getattr(engine.optimizer, "optimizer", engine.optimizer)  # type: ignore[no-any-return]  # no type hints


def link_round_robin(engine: Any) -> bool:
    """Link parameters to their own parts of the partitions. Returns whether DeepSpeed's links needed that.

    With round_robin_gradients, DeepSpeed reorders the parameters in its partitions but links them in the first order.
    """
    sharding = engine.optimizer
    if not (isinstance(sharding, DeepSpeedZeroOptimizer) and sharding.round_robin_gradients):
        return False
    groups, sharding.bit16_groups = sharding.bit16_groups, sharding.round_robin_bit16_groups
    sharding._link_all_hp_params()
    sharding.bit16_groups = groups
    return True


def _create_moments(engine: Any, *, num_steps: int | None) -> None:
    """Create the moments, which otherwise appear with the first step, and set the number of steps unless it is None."""
    for partition in _partitions(engine):
        state = _base_optimizer(engine).state[partition]
        if not state:
            state |= {"step": torch.zeros((), device=partition.device)}
            state |= {kind: torch.zeros_like(partition) for kind in MOMENTS}
        if num_steps is not None:
            state["step"].fill_(num_steps)
    if isinstance(engine.optimizer, DeepSpeedZeroOptimizer | BF16_Optimizer):
        # DeepSpeed links moments to parameters only once, after the first group's first step, when the others have
        # none.
        engine.optimizer._hp_optimizer_states_linked = False
        engine.optimizer._lazy_init_hp_params_optimizer_state()


def _is_sharded(parameter: Tensor) -> bool:
    return hasattr(parameter, "ds_id") or hasattr(parameter, "_hp_mapping")


def _gather_tensor(engine: Any, parameter: Any, kind: str) -> Tensor:
    if not _is_sharded(parameter):
        return cast(Tensor, parameter.detach() if kind == MASTER else _base_optimizer(engine).state[parameter][kind])
    if kind == MASTER:
        return cast(Tensor, utils.safe_get_full_fp32_param(parameter))
    return cast(Tensor, utils.safe_get_full_optimizer_state(parameter, kind))


def _set_partition(engine: Any, parameter: Any, kind: str, value: Tensor) -> None:
    """Give the optimiser this rank's part of a tensor."""
    if hasattr(parameter, "ds_id"):
        size = parameter.ds_tensor.numel()
        shard = value.flatten()[size * dist.get_rank() :][:size]
        shard = nn.functional.pad(shard, (0, size - len(shard)))
        if kind == MASTER:
            utils.safe_set_local_fp32_param(parameter, shard)
        else:
            utils.safe_set_local_optimizer_state(parameter, shard, kind)
    elif hasattr(parameter, "_hp_mapping"):
        if kind == MASTER:
            utils.safe_set_full_fp32_param(parameter, value)
        else:
            utils.safe_set_full_optimizer_state(parameter, value, kind)
    elif kind != MASTER:
        _base_optimizer(engine).state[parameter][kind].copy_(value)


@torch.no_grad()
def _set_weight(parameter: Tensor, value: Tensor, *, place: int) -> None:
    """Set a weight of the model itself. If the optimiser is sharded, ranks take turns to read one for all of them."""
    if not _is_sharded(parameter):
        parameter.copy_(value)
        return
    reader = place % dist.get_world_size()
    with zero.GatheredParameters([parameter], modifier_rank=reader):
        if dist.get_rank() == reader:
            parameter.copy_(value)
    if not hasattr(parameter, "ds_id"):
        dist.broadcast(parameter.data, reader)
