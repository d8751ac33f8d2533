"""The model's tokenizer: loaded as its files define it, and which token ends an answer."""

import json
from pathlib import Path

from transformers import AutoTokenizer, PreTrainedTokenizerBase, PreTrainedTokenizerFast

from gvm_api.spec import DatasetSpec, ModelSpec
from gvm_host.model_folder import has_tokenizer
from gvm_host.model_source import locate
from gvm_host.tokenizer_file import read_tokenizer
from gvm_host.user_code import mounted_path
from gvm_runs.pins import NEW_RUN, RunPins
from gvm_tasks.prompts import turn_end


def load_tokenizer(model: ModelSpec, pins: RunPins = NEW_RUN) -> PreTrainedTokenizerBase:
    """The model's tokenizer with the job's chat template, so that it is saved with the trained model."""
    path = mounted_path(model.path)
    is_here = Path(path).is_dir() and has_tokenizer(path)  # so that checking a job needs no hub
    folder = path if is_here else locate(model, with_weights=False).tokenizer
    tokenizer: PreTrainedTokenizerBase = read_tokenizer(
        pins.tokenizer or folder,
        auto=AutoTokenizer,
        generic=PreTrainedTokenizerFast,
        trust_remote_code=model.trust_remote_code,
    )
    tokenizer.name_or_path = folder  # a checkpoint is deleted in time
    tokenizer.chat_template = model.chat_template or tokenizer.chat_template
    return tokenizer


def response_ending(tokenizer: PreTrainedTokenizerBase, dataset: DatasetSpec) -> list[int]:
    """The tokens with which a worked example ends: the chat template's, or the EOS. The servers stop at the last."""
    if dataset.use_chat_template and tokenizer.chat_template and (closing := turn_end.closing_tokens(tokenizer)):
        return closing
    return [] if tokenizer.eos_token_id is None else [tokenizer.eos_token_id]


def end_of_response(tokenizer: PreTrainedTokenizerBase, dataset: DatasetSpec) -> int | None:
    """The last token of `response_ending`."""
    return next(reversed(response_ending(tokenizer, dataset)), None)


def end_of_turn(tokenizer: PreTrainedTokenizerBase, dataset: DatasetSpec) -> int | None:
    """The token with which the chat template ends an answer, if it is not the tokenizer's EOS.

    Base models often have a chat template that ends answers with <|im_end|>, but end texts with <|endoftext|>.
    """
    end = end_of_response(tokenizer, dataset)
    return None if end == tokenizer.eos_token_id else end


def stop_tokens(tokenizer: PreTrainedTokenizerBase, folder: str | None = None) -> set[int]:
    """The tokens at which vLLM stops: the tokenizer's, and those of the model's defaults for generation.

    `folder` has the model's configuration. By default it is the tokenizer's.
    """
    folder = folder or tokenizer.name_or_path
    configured = configured_end_tokens(folder, "generation_config.json") or configured_end_tokens(folder, "config.json")
    return {token for token in (tokenizer.eos_token_id, *configured) if token is not None}


def configured_end_tokens(folder: str, name: str) -> set[int]:
    """The `eos_token_id` in one of a model's files."""
    file = Path(folder, name)
    settings = json.loads(file.read_text(encoding="utf-8-sig")) if file.is_file() else {}
    ends = (settings.get("text_config", {}) | settings).get("eos_token_id")
    return {end for end in (ends if isinstance(ends, list) else [ends]) if end is not None}
