"""Adds an adapter to its model's weights, as the learner does for `model.lora.export: merged`."""

from pathlib import Path

import torch

from gvm_api import resolved
from gvm_api.spec import JobSpec
from gvm_host.model_source import locate
from gvm_tasks.prompts.tokenizer import end_of_turn, load_tokenizer
from gvm_trainer.checkpoints import model_files
from gvm_trainer.engine.model.pretrained import load_pretrained, save_pretrained
from gvm_trainer.engine.model.starting_adapter import StartingAdapter


def merge_adapter(adapter: Path, directory: Path, spec: JobSpec) -> None:
    """Write a complete model, in the type in which the job trained. The host's memory must hold it once.

    Raises:
        ValueError: the model that the adapter names does not exist, or does not fit it.
        OutageError: the hub does not deliver that model.
    """
    adapter_spec = spec.model.model_copy(update={"path": str(adapter), "revision": None})
    is_bfloat16 = resolved.dtype(adapter_spec, on_gpu=spec.learner.resources.num_gpus > 0) == "bfloat16"
    model = load_pretrained(
        adapter_spec, locate(adapter_spec).weights, dtype=torch.bfloat16 if is_bfloat16 else torch.float32
    )
    StartingAdapter.read(str(adapter), model).merge_into(model)
    save_pretrained(model, directory, model.state_dict())
    tokenizer = load_tokenizer(adapter_spec)
    tokenizer.save_pretrained(directory)
    model_files.complete(directory, turn_end=end_of_turn(tokenizer, spec.dataset))
    model_files.set_processor(directory, spec.model.processor_kwargs or {})
