"""A PEFT adapter in `model.path`: it is trained further if the job has `model.lora`, and otherwise merged."""

import re
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self

import torch
from deepspeed import zero
from peft import LoraConfig
from peft.tuners.tuners_utils import check_target_module_exists
from safetensors.torch import load_file
from torch import Tensor, nn
from transformers import PreTrainedModel
from transformers.pytorch_utils import Conv1D

from gvm_api.errors import SpecError
from gvm_api.spec import LoraSpec
from gvm_host.adapter_fields import TARGETS, check_fields, effective_alpha, plain_name, refusal
from gvm_host.model_folder import ADAPTER_CONFIG, MERGE_BY_HAND, read_adapter_config
from gvm_trainer.engine.model.adapter import adapter_layers, add_adapter, merged_weight
from gvm_trainer.engine.model.language_part import is_other_part

_OTHER_NAMES = {"model.": "model.language_model.", "language_model.model.": "model.language_model."}
"""Maps layer prefixes of a vision-language model, from its language part alone or transformers 4, to current ones."""


@dataclass(frozen=True, slots=True)
class StartingAdapter:
    """An adapter that adds alpha / rank · B A to linear layers."""

    rank: int
    alpha: float
    saved_alpha: float
    """As in the file. With rsLoRA, it differs from `alpha`."""
    matrices: dict[str, tuple[Tensor, Tensor]]
    """A [r, in] and B [out, r], by the layer's name in the model."""

    @classmethod
    def read(cls, folder: str, model: PreTrainedModel) -> Self:
        """Read the adapter of a model. A new run calls `check_adapter` first.

        Raises:
            ValueError: it contains more than such matrices, or they do not fit the model.
        """
        config, tensors = read_adapter_config(folder), _tensors(Path(folder))
        head = model.get_output_embeddings()  # type: ignore[no-untyped-call]  # transformers
        layers = {n: m for n, m in model.named_modules() if isinstance(m, nn.Linear | Conv1D) and m is not head}
        matrices = {}
        for key in [key for key in tensors if key.endswith(".lora_A.weight")]:
            name = _layer_name_in_model(key.removeprefix("base_model.model.").removesuffix(".lora_A.weight"), layers)
            b_key = key.replace(".lora_A.", ".lora_B.")
            if name in layers and b_key in tensors and _fits(layers[name], tensors[key], tensors[b_key], config["r"]):
                matrices[name] = tensors.pop(key), tensors.pop(b_key)
        # An adapter for all linear layers also has matrices in the vision encoder. Text alone leaves their B at 0.
        unused = [name for name, (_, B) in matrices.items() if is_other_part(model, name) and not B.any()]
        matrices = {name: pair for name, pair in matrices.items() if name not in unused}
        reason = (
            f"the adapter has {min(tensors, default='no matrix')}, which is not a low-rank matrix that fits a linear "
            f"layer of {type(model).__name__} with r: {config['r']}"
        )
        if tensors and not matrices:  # PEFT would skip them too, so merging would give the base model
            raise SpecError(
                "spec.model.path",
                f"{reason}, and neither is any other",
                f"check r and base_model_name_or_path in {ADAPTER_CONFIG}, or rename the matrices like "
                f"base_model.model.{next(iter(layers), 'LAYER')}.lora_A.weight",
            )
        if tensors or not matrices:
            raise SpecError("spec.model.path", reason, MERGE_BY_HAND)
        return cls(config["r"], effective_alpha(config), config["lora_alpha"], matrices)

    @torch.no_grad()
    def merge_into(self, model: PreTrainedModel) -> None:
        """Add the adapter to the model's weights."""
        for name, (A, B) in self.matrices.items():
            layer = model.get_submodule(name)
            weight = layer.get_parameter("weight")
            with zero.GatheredParameters([weight], modifier_rank=0):
                left, right = B.to(weight.device).float() * (self.alpha / self.rank), A.to(weight.device)
                left, right = (right.T, left.T) if isinstance(layer, Conv1D) else (left, right)
                weight.copy_(merged_weight(f"{name}.weight", weight, left, right))

    @torch.no_grad()
    def add_to(self, model: PreTrainedModel, spec: LoraSpec) -> None:
        """Install this adapter for further training, with its own rank, alpha and layers."""
        self.check_trainable(model, spec)
        settings = {"rank": self.rank, "alpha": self.alpha, "target_modules": tuple(self.matrices)}
        add_adapter(model, spec.model_copy(update=settings))
        for name, pair in self.matrices.items():
            for layer, matrix in zip(adapter_layers(model.get_submodule(name)), pair, strict=True):
                layer.weight.copy_(matrix)

    def check_trainable(self, model: PreTrainedModel, spec: LoraSpec) -> None:
        """Raise ValueError if the job asks for other settings, or the adapter changes a part that is not trained."""
        if frozen := [name for name in self.matrices if is_other_part(model, name)]:
            raise SpecError("spec.model.path", f"the adapter changes {frozen[0]}, which is not trained", MERGE_BY_HAND)

        def is_named(layer: str) -> bool:
            return any(f".{layer}".endswith(f".{name}") for name in spec.target_modules)

        kinds = sorted({name.rpartition(".")[2] for name in self.matrices})
        requested_kinds = sorted({name.rpartition(".")[2] for name in spec.target_modules})
        has_layers = all(map(is_named, self.matrices)) and requested_kinds == kinds
        for field, requested, actual, agrees in (
            ("rank", spec.rank, self.rank, spec.rank in (self.rank, LoraSpec().rank)),
            ("alpha", spec.alpha, self.saved_alpha, spec.alpha in (self.alpha, self.saved_alpha, LoraSpec().alpha)),
            ("targetModules", list(spec.target_modules), kinds, has_layers or not spec.target_modules),
        ):
            if not agrees:
                raise SpecError(
                    f"spec.model.lora.{field}",
                    f"is {requested}, but the adapter in model.path has {actual}",
                    "remove the field",
                )


def check_adapter(folder: str) -> None:
    """Raise ValueError unless PEFT would use all of the adapter's tensors, as plain LoRA."""
    config, names = read_adapter_config(folder), list(_tensors(Path(folder)))
    check_fields(folder, config, names)
    layers = {name.removeprefix("base_model.model.").rpartition(".lora_")[0] for name in names}
    targets = {name: config[name] for name in TARGETS if config.get(name) is not None}
    is_any = str(targets.get("target_modules", "all-linear")).lower() == "all-linear"
    kinds: dict[str, Any] = {"target_modules": [layer.rpartition(".")[2] for layer in layers]} if is_any else {}
    fix = f"restore the values from its training in {ADAPTER_CONFIG}"
    try:
        peft = LoraConfig(**targets | kinds)
        ignored = [layer for layer in layers if not check_target_module_exists(peft, layer)]
    except (TypeError, ValueError, re.error) as error:
        raise refusal(folder, config, targets, f"which PEFT rejects ({error})", fix) from error
    if ignored:
        raise refusal(folder, config, targets, f"so PEFT would ignore its matrices for {min(ignored)}", fix)


def _tensors(folder: Path) -> dict[str, Tensor]:
    if (file := folder / "adapter_model.safetensors").exists():
        tensors = load_file(file)
    else:
        tensors = torch.load(folder / "adapter_model.bin", map_location="cpu", weights_only=True)
    return {plain_name(name): tensor for name, tensor in tensors.items()}


def _layer_name_in_model(name: str, layers: dict[str, nn.Linear | Conv1D]) -> str:
    renamed = [new + name.removeprefix(old) for old, new in _OTHER_NAMES.items() if name.startswith(old)]
    return next((candidate for candidate in (name, *renamed, f"model.{name}") if candidate in layers), name)


def _fits(layer: nn.Linear | Conv1D, A: Tensor, B: Tensor, rank: int) -> bool:
    num_in, num_out = (layer.nx, layer.nf) if isinstance(layer, Conv1D) else (layer.in_features, layer.out_features)
    return (A.shape, B.shape) == ((rank, num_in), (num_out, rank))
