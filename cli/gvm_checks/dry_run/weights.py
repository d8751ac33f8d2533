"""Checks that the local models of a job have all weights, and fit their adapters. A run leaves this to the learner."""

import json
from contextlib import suppress
from importlib.util import find_spec
from pathlib import Path

from gvm_api.errors import SpecError, SpecProblem
from gvm_api.spec import ModelSpec
from gvm_checks.dry_run.findings import STEP_SECONDS, Note, Request, Say, not_installed_warning
from gvm_host.adapter_fields import check_fields
from gvm_host.model_folder import ADAPTER_CONFIG, base_of, is_hub_id, read_adapter_config
from gvm_tasks.prompts.files.formats import one_line

_LLAMA_LAYER = [
    *(f"self_attn.{name}_proj.weight" for name in "qkvo"),
    *(f"mlp.{name}_proj.weight" for name in ("gate", "up", "down")),
    *(f"{name}_layernorm.weight" for name in ("input", "post_attention")),
]
_LAYERS = {
    "llama": _LLAMA_LAYER,
    "mistral": _LLAMA_LAYER,
    "qwen2": [*_LLAMA_LAYER, *(f"self_attn.{name}_proj.bias" for name in "qkv")],
    "qwen3": [*_LLAMA_LAYER, *(f"self_attn.{name}_norm.weight" for name in "qk")],
}
"""The weights in each layer of the most common model types."""


def try_weights(request: Request, say: Say) -> None:
    """Load each model that may be incomplete as the learner does, but without allocating its weights."""
    _try_hub_adapters(request, say)
    for field, model in models_to_load(request).items():
        say(Note("step", f"checking the weights of {field}", 3 * STEP_SECONDS))
        try:
            _load(model)
        except ModuleNotFoundError as error:
            say(not_installed_warning(f"the weights of {field} were", error.name))
        except SpecError as error:
            say(error if error.field.startswith("spec.model.lora") else error.at(field))
        except Exception as error:  # noqa: BLE001 - each format has its own errors, and the learner's image may differ
            say(SpecProblem(field, f"its weights cannot be loaded here ({one_line(error)[:200]})"))


def _load(model: ModelSpec) -> None:
    import torch

    from gvm_trainer.engine.model.pretrained import load_pretrained

    if (base := base_of(model.path)) is None:
        load_pretrained(model, model.path, dtype=torch.bfloat16, device="meta")
        return
    from gvm_trainer.engine.model.starting_adapter import StartingAdapter, check_adapter

    check_adapter(model.path)
    if Path(base[0]).is_dir():
        loaded = load_pretrained(
            model.model_copy(update={"path": base[0]}), base[0], dtype=torch.bfloat16, device="meta"
        )
        adapter = StartingAdapter.read(model.path, loaded)
        if model.lora is not None:
            adapter.check_trainable(loaded, model.lora)


def _try_hub_adapters(request: Request, say: Say) -> None:
    """Check the settings of adapters on the hub, which are downloaded with their tokenizer."""
    if not request.pins.is_new or (request.runs_here and request.spec.storage.mirror):
        return  # only the learner can tell whether the mirror has a run
    for field, model in request.spec.models.items():
        if not is_hub_id(model.path):
            continue
        try:
            from huggingface_hub import try_to_load_from_cache

            if isinstance(file := try_to_load_from_cache(model.path, ADAPTER_CONFIG, revision=model.revision), str):
                for warning in check_fields(model.path, read_adapter_config(str(Path(file).parent)), ()):
                    say(warning.at(field))
        except ModuleNotFoundError:
            return  # nothing has been downloaded
        except SpecError as error:
            say(error.at(field))


def models_to_load(request: Request) -> dict[str, ModelSpec]:
    """By field, the models and adapters whose check needs torch, which takes seconds to import."""
    return {
        field: model
        for field, model in request.spec.models.items()
        if not (request.runs_here or model.trust_remote_code)
        if base_of(model.path)
        or (Path(model.path, "config.json").is_file() and not is_known_complete(Path(model.path)))
    }


def is_known_complete(folder: Path) -> bool:
    """Whether it is a common type of model, and the headers of its files name all of its weights."""
    if find_spec("safetensors") is None:
        return False
    from safetensors import SafetensorError, safe_open

    with suppress(OSError, ValueError, LookupError, TypeError, SafetensorError):  # loading it then reports the cause
        config = json.loads((folder / "config.json").read_bytes())
        layers, names = range(config["num_hidden_layers"]), _LAYERS[config["model_type"]]
        missing = {f"model.layers.{layer}.{name}" for layer in layers for name in names}
        missing |= {"model.embed_tokens.weight", "model.norm.weight"}
        if not config.get("tie_word_embeddings"):
            missing.add("lm_head.weight")
        for file in folder.glob("model*.safetensors"):
            missing -= set(safe_open(file, "numpy").keys())  # type: ignore[no-untyped-call]  # safetensors
        return not (missing or config.get("attention_bias") or config.get("mlp_bias"))
    return False
