"""Chooses a model's chat template and response template for episodes."""

import copy
from contextlib import suppress
from typing import Any

from transformers import PreTrainedTokenizerBase
from transformers.utils.chat_parsing.response_templates import load_response_template
from trl import chat_template_utils as trl_templates

from gvm_api.errors import SpecError
from gvm_api.spec import JobSpec


def trl_response_template(tokenizer: PreTrainedTokenizerBase) -> dict[str, Any] | None:
    """TRL's response template for the chat template, also if the tokenizer has one of its own."""
    with suppress(ValueError):  # TRL does not know the chat template
        trl_templates.add_response_schema(tokenizer_copy := copy.copy(tokenizer))
        template: dict[str, Any] = tokenizer_copy.response_template
        return template
    return None


def prepare(spec: JobSpec, tokenizer: PreTrainedTokenizerBase, trl_template: dict[str, Any] | None) -> SpecError | None:
    """Give the tokenizer its two templates. Returns why the model cannot call tools, if it cannot."""
    if not (tokenizer.chat_template and spec.dataset.use_chat_template):
        raise SpecError(
            "spec.environment",
            f"episodes are chats, but no chat template is applied for {spec.model.path}",
            "set spec.model.chatTemplate, and leave spec.dataset.useChatTemplate on",
        )
    tokenizer.response_template = spec.model.response_template or tokenizer.response_template or trl_template
    if not trl_templates.supports_tool_calling(tokenizer):
        return SpecError(
            "spec.model.chatTemplate",
            f"the chat template of {spec.model.path} leaves out calls of tools or their results",
            "use a model that was trained with tools, or set a template that has them",
        )
    if not trl_templates.is_chat_template_prefix_preserving(tokenizer):
        with suppress(ValueError):  # TRL has no variant of it, so every turn begins a new sequence
            tokenizer.chat_template = trl_templates.get_training_chat_template(tokenizer) or tokenizer.chat_template
    if tokenizer.response_template is None:
        return SpecError(
            "spec.model.responseTemplate",
            f"is missing, and it is not known how {spec.model.path} writes calls of tools",
            "describe that with a `response_template` of transformers",
        )
    return None


def compile_response_template(template: dict[str, Any] | None) -> Any:
    """A response template, ready for parsing. Raises ValueError if it is invalid."""
    try:
        return template and load_response_template(template)
    except (ValueError, TypeError, AttributeError) as error:
        raise SpecError("spec.model.responseTemplate", f"transformers cannot use it ({error})", "correct it") from error
