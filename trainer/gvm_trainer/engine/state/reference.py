"""The KL reference after supervised fine-tuning, which no model folder has. All ranks call every method."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager
from pathlib import Path

import torch
from deepspeed import zero
from torch import Tensor, nn

from gvm_trainer.engine.state.optimizer_state import MASTER, STATE, Write, read_tensors, write_share

_FOLDER = "reference"


class TunedReference:
    """The KL reference's copy of the trained weights: the adapter, or all weights."""

    def __init__(self, policy: nn.Module, frozen: nn.Module) -> None:
        self._frozen, module = frozen, getattr(frozen, "module", frozen)  # with ZeRO 3 it is a DeepSpeed engine
        self._trained = {name: weight for name, weight in policy.named_parameters() if weight.requires_grad}
        self._weights = {name: module.get_parameter(name) for name in self._trained}

    def copy_policy(self, gathered: Callable[[Sequence[Tensor]], AbstractContextManager[object]]) -> None:
        """Take the policy's current weights. `gathered` is `Engine.gathered`."""
        self._release()
        for name, weight in self._trained.items():
            with gathered([weight]):
                self._set(name, weight)

    def save(self, state: Path, write: Write) -> None:
        """Write the weights into the state of a checkpoint."""

        def each_weight() -> Iterator[dict[str, Tensor]]:
            for name, weight in self._weights.items():
                with zero.GatheredParameters([weight]):
                    yield {f"{name}/{MASTER}": weight.detach()}

        self._release()
        (state / _FOLDER).mkdir(exist_ok=True)
        write_share(each_weight(), state / _FOLDER, write)

    def load(self, checkpoint: Path) -> None:
        """Read what `save` wrote. A state without that has to be the result of `sft`, whose own weights are taken."""
        self._release()
        for name, kind, value in read_tensors(checkpoint / STATE / (_FOLDER if has_reference(checkpoint) else "")):
            if kind == MASTER and name in self._weights:
                self._set(name, value)

    @torch.no_grad()
    def _set(self, name: str, value: Tensor) -> None:
        with zero.GatheredParameters([self._weights[name]], modifier_rank=0):
            self._weights[name].copy_(value)

    def _release(self) -> None:
        """With ZeRO 3, a forward pass leaves some weights gathered, and others on their way."""
        if (sharding := getattr(self._frozen, "optimizer", None)) is not None:
            sharding.empty_partition_cache()


def has_reference(checkpoint: Path) -> bool:
    """Whether a checkpoint has the reference, which it lacks while `klCoefficient` is 0."""
    return (checkpoint / STATE / _FOLDER).is_dir()


def share_frozen_weights(policy: nn.Module, copy: nn.Module) -> None:
    """Let a copy of the policy use the weights that the policy does not train, instead of its own."""
    for name, weight in policy.named_parameters(remove_duplicate=False):
        if not weight.requires_grad:
            module, _, attribute = name.rpartition(".")
            setattr(copy.get_submodule(module), attribute, weight)
