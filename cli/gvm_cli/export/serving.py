"""Makes an exported model respond in transformers and vLLM as it did in its evaluation."""

import json
from collections.abc import Iterator
from pathlib import Path

from gvm_api.spec import JobSpec
from gvm_host.model_folder import is_adapter, read_settings

_KEPT = ("bos_token_id", "eos_token_id", "pad_token_id", "cache_implementation", "use_cache", "transformers_version")
"""The model's defaults for generation that are kept. A run ignores the others, such as penalties and top_k."""


def adapt_for_serving(folder: Path, spec: JobSpec) -> list[str]:
    """Change the files in `folder`, and return what the user must still set or know, in sentences."""
    temperature, top_p, top_k = sampling_of(spec)
    others = f"with top_k {top_k} and without penalties" if top_k else "without top_k or penalties"
    sampling = f"temperature {temperature:g} and top_p {top_p:g}, {others}"
    notes = [f"Its run {'evaluated' if spec.evaluation.datasets else 'trained'} with {sampling}."]
    if is_adapter(str(folder)):
        notes.append("Set these in each request, because an adapter gets the defaults of its base model.")
        notes += ["Give the processor the job's processorKwargs."] if spec.model.processor_kwargs else []
    else:
        notes += _set_defaults(folder, spec)
        try:
            notes += _adapt_model(folder, spec)
        except ModuleNotFoundError as error:  # copying a model needs none of the learner's packages
            notes.append(f"Use transformers 5: it was not adapted to other programs, as {error.name} was missing.")
    per_request = {
        "systemPrompt": any(data.system_prompt for data in spec.dataset.sets),
        "promptTemplate": any(data.prompt_template != "{prompt}" for data in spec.dataset.sets),
        "chatTemplateKwargs": spec.model.chat_template_kwargs,
        "stop texts": spec.rollout.stop,
    }
    if needed := [name for name, is_set in per_request.items() if is_set]:
        notes.append(f"Use the job's {' and '.join(needed)} in each request.")
    return notes


def sampling_of(spec: JobSpec) -> tuple[float, float, int]:
    """Temperature, top_p and top_k of the first evaluation set, or else of training."""
    first = next(iter(spec.evaluation.datasets), None)
    return (first.temperature, first.top_p, first.top_k or 0) if first else (spec.rollout.temperature, 1.0, 0)


def _adapt_model(folder: Path, spec: JobSpec) -> Iterator[str]:
    config = read_settings(folder / "config.json")
    text = config.get("text_config", {})
    if "torch_dtype" not in config or ("rope_parameters" in text and "rope_theta" not in text):
        from gvm_trainer.checkpoints import model_files

        model_files.complete(folder, turn_end=None)  # a stored model may lack names that transformers 4 needs
    if config.get("model_type") == "gemma3":
        from gvm_trainer.export.encoders import restore_gemma_names

        restore_gemma_names(folder)
    tile = (spec.model.processor_kwargs or {}).get("max_image_size")
    if config.get("model_type") == "idefics3" and isinstance(tile, dict):
        from gvm_trainer.export.encoders import fit_encoder

        if not fit_encoder(folder, int(str(tile["longest_edge"]))):
            yield "vLLM only accepts its size of image tiles if the package gvm-operator is installed beside it."


def _set_defaults(folder: Path, spec: JobSpec) -> Iterator[str]:
    temperature, top_p, top_k = sampling_of(spec)
    inherited = read_settings(file := folder / "generation_config.json")
    defaults = {name: inherited[name] for name in _KEPT if name in inherited}
    if temperature:
        defaults |= {"do_sample": True, "temperature": temperature, "top_p": top_p, "top_k": top_k}
    else:  # transformers could not save the model again with a temperature of 0
        yield "Ask vLLM for temperature 0; transformers is greedy by default."
    named = inherited.get("eos_token_id")
    ends = [*(named if isinstance(named, list) else [named]), _tokenizer_end(folder), *spec.rollout.stop_token_ids]
    defaults["eos_token_id"] = [end for end in dict.fromkeys(ends) if end is not None] or None
    file.write_text(json.dumps(defaults, indent=2) + "\n")


def _tokenizer_end(folder: Path) -> int | None:
    """The tokenizer's EOS token. vLLM stops at it too, but transformers only at those in generation_config.json."""
    end = read_settings(folder / "tokenizer_config.json").get("eos_token")
    added = read_settings(folder / "tokenizer.json").get("added_tokens", ())
    return next((token["id"] for token in added if token["content"] == end), None)
