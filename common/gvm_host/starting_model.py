"""Checks from a folder's files that the learner and the servers will both load the model that it means."""

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from gvm_api.errors import SpecProblem
from gvm_api.spec import JobSpec
from gvm_host.adapter_fields import check_fields
from gvm_host.model_fingerprint import tensor_names, tensors_differ, weights_fingerprint
from gvm_host.model_folder import ADAPTER_CONFIG, VERL_ADAPTER, is_adapter, model_error, read_adapter_config

_FIELD = "spec.model.path"


def check_start(folder: str, *, is_teacher: bool = False) -> list[SpecProblem]:
    """Check that no adapter in a folder is misread or overlooked, and return the warnings.

    Raises:
        SpecError: one would be.
    """
    path = Path(folder)
    if is_adapter(folder):
        config = read_adapter_config(folder)
        _check_unmixed(Path(config["base_model_name_or_path"]))
        return check_fields(folder, config, tensor_names(path / "adapter_model.safetensors"))
    if not is_teacher:  # which only transformers loads, with such an adapter
        _check_unmixed(path)
    places = (path / VERL_ADAPTER, path / "actor" / VERL_ADAPTER)
    if adapter := next((place for place in places if (place / ADAPTER_CONFIG).is_file()), None):
        reason, fix = f"the adapter in {str(adapter)!r} would be left out", "give that folder to start from it"
        if not (path / "config.json").is_file() or _belongs_to(adapter, path):
            raise model_error(reason, f"{fix}, or move it away")
        return [SpecProblem(_FIELD, f"unless it is already merged, {reason}", fix)]
    has_shards = any(any(place.parent.glob("model_world_size_*.pt")) for place in places)
    if has_shards and not (path / "config.json").is_file():
        raise model_error(f"{folder!r} is a checkpoint of verl", "convert it with verl.model_merger")
    return []


def _check_unmixed(folder: Path) -> None:
    """transformers would add an adapter that lies among a model's files, and vLLM would not."""
    if (folder / ADAPTER_CONFIG).is_file() and (folder / "config.json").is_file():
        raise model_error(
            f"{str(folder)!r} has both a model and an adapter ({ADAPTER_CONFIG})",
            "move the files adapter_* to another folder, and give that one unless the adapter is already merged",
        )


def _belongs_to(adapter: Path, model: Path) -> bool:
    """Whether the adapter names these very weights as its base, so that they cannot contain it."""
    base = Path(read_adapter_config(str(adapter))["base_model_name_or_path"])
    return base.is_dir() and (base.samefile(model) or weights_fingerprint(base) == weights_fingerprint(model))


def server_differences(spec: JobSpec, configuration: Mapping[str, Any], folder: str) -> Iterator[SpecProblem]:
    """Warnings about what vLLM computes differently from the learner, for the model with this config.json."""
    text = configuration.get("text_config")
    text = text if isinstance(text, dict) else configuration
    rope, limit = text.get("rope_scaling") or text.get("rope_parameters"), text.get("max_position_embeddings")
    is_dynamic = isinstance(rope, dict) and rope.get("rope_type", rope.get("type")) == "dynamic"
    if is_dynamic and isinstance(limit, int) and spec.longest_sequence > limit:
        yield SpecProblem(
            _FIELD,
            f"sequences can have {spec.longest_sequence} tokens, and beyond {limit} the model's dynamic RoPE makes "
            "the learner's results depend on the longest sequence in a micro-batch",
            "lower rollout.maxResponseTokens, or use a fixed scaling such as yarn",
        )
    is_tied = configuration.get("tie_word_embeddings", text.get("tie_word_embeddings"))
    if is_tied and tensors_differ(Path(folder), "lm_head.weight", "model.embed_tokens.weight"):
        yield SpecProblem(
            _FIELD,
            "its config.json ties lm_head to the embeddings, but its files have two different matrices, so other "
            "programs may ignore lm_head, also in the trained model",
            "set tie_word_embeddings to false there",
        )
