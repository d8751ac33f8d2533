"""The model card's `vllm serve` command, with which an agent gets the prompts and the calls that it got in training."""

import json
import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from gvm_api import resolved
from gvm_api.spec import JobSpec
from gvm_api.spec.environment import EnvironmentSpec
from gvm_api.spec.values import SERVED_RANKS
from gvm_cli.export.base import Base
from gvm_cli.export.served_template import adapt_template
from gvm_cli.export.serving import sampling_of
from gvm_host.model_folder import is_adapter, read_adapter_config

if TYPE_CHECKING:
    from gvm_tasks.environments.turn_format import TurnFormat

_POLICY = "policy"

type _Option = list[str]
"""An option and its values."""


class ServeCommand(NamedTuple):
    """How to serve a model that was trained on episodes."""

    text: str
    """For a shell, with one option on each line."""
    notes: list[str]
    """What the command cannot do, in sentences."""


def prepare_for_episodes(folder: Path, spec: JobSpec, base: Base, *, name: str) -> ServeCommand | None:
    """Adapt the template in `folder`, and return the command for the model that users load as `name`.

    None for a job without episodes.
    """
    if spec.environment is None:
        return None
    names = _served_names(spec.environment)
    options = list(
        _adapter_options(folder, base, name, names) if is_adapter(str(folder)) else _model_options(name, names)
    )
    notes = list(_naming_notes(spec.environment, is_adapter=is_adapter(str(folder))))
    variables = dict(spec.model.chat_template_kwargs)
    try:
        turn_format = _turn_format(folder, spec)
    except ModuleNotFoundError as error:  # copying a model needs none of the learner's packages
        notes.append(
            f"The command lacks the parsers of calls and reasoning, as {error.name} was missing for the export."
        )
    else:
        adapt_template(folder, turn_format)
        options += _parser_options(turn_format)
        notes += _parser_notes(turn_format)
        if turn_format.reasoning_parser and turn_format.is_reasoning_off:
            variables.setdefault("enable_thinking", False)  # or the parser would take the whole reply for reasoning
    options += _prompt_options(variables)
    options += _generation_options(folder, spec)
    return ServeCommand(" \\\n  ".join(map(shlex.join, options)) + "\n", notes)


def _served_names(environment: EnvironmentSpec) -> list[str]:
    """The names under which the policy has answered, with or without a loss."""
    mapped = [name for name, role in environment.models.items() if role in ("policy", "untrained")]
    return mapped if _POLICY in environment.models else [_POLICY, *mapped]


def _model_options(name: str, served_names: list[str]) -> Iterator[_Option]:
    yield ["vllm", "serve", name]
    yield ["--served-model-name", *served_names]


def _adapter_options(folder: Path, base: Base, name: str, served_names: list[str]) -> Iterator[_Option]:
    """The adapter's tokenizer has the templates of training, which that of its base may lack."""
    yield ["vllm", "serve", base.path if base.is_on_hub else Path(base.path).name]
    if base.revision:
        yield ["--revision", base.revision, "--tokenizer-revision", "main"]
    yield ["--served-model-name", f"base-of-{served_names[0]}"]  # vLLM refuses a base with an adapter's name
    yield ["--tokenizer", name]
    rank = read_adapter_config(str(folder))["r"]
    room = next((served for served in SERVED_RANKS if served >= rank), rank)
    yield ["--enable-lora", "--max-lora-rank", str(room)]
    yield ["--lora-modules", *(f"{served_name}={name}" for served_name in served_names)]


def _naming_notes(environment: EnvironmentSpec, *, is_adapter: bool) -> Iterator[str]:
    if environment.agent is not None and "policy" not in environment.models.values():
        option = "--lora-modules" if is_adapter else "--served-model-name"
        yield f"If the agent asks for another model than `{_POLICY}`, add that name to `{option}`."


def _turn_format(folder: Path, spec: JobSpec) -> TurnFormat:
    from gvm_tasks.environments.turn_format import recognise  # both need transformers
    from gvm_tasks.prompts.tokenizer import load_tokenizer

    as_saved = spec.model.model_copy(update={"path": str(folder), "chat_template": None})
    return recognise(load_tokenizer(as_saved), as_saved)


def _parser_options(turn_format: TurnFormat) -> Iterator[_Option]:
    if turn_format.tool_call_parser:
        yield ["--enable-auto-tool-choice", "--tool-call-parser", turn_format.tool_call_parser]
    if turn_format.reasoning_parser:
        yield ["--reasoning-parser", turn_format.reasoning_parser]


def _parser_notes(turn_format: TurnFormat) -> Iterator[str]:
    if turn_format.tool_call_parser is None:
        yield "vLLM has no parser for this model's calls of tools, so it refuses requests that let the model call one."
    elif turn_format.uses_template_parser:
        yield (
            "This parser follows the tokenizer's response template. It refuses strict tools, a forced `tool_choice`, "
            "and `parallel_tool_calls: false`."
        )
    if turn_format.reasoning_key and turn_format.reasoning_parser is None:
        yield "If the model reasons, vLLM leaves that in its reply, whereas training separated the two."


def _prompt_options(variables: dict[str, Any]) -> Iterator[_Option]:
    yield ["--chat-template-content-format", "string"]  # vLLM would give some templates lists of parts
    if variables:
        yield ["--default-chat-template-kwargs", json.dumps(variables, ensure_ascii=False)]


def _generation_options(folder: Path, spec: JobSpec) -> Iterator[_Option]:
    temperature, top_p, top_k = sampling_of(spec)
    if is_adapter(str(folder)) or not temperature:  # otherwise generation_config.json has them
        sampling = {"temperature": temperature, "top_p": top_p, "top_k": top_k, "repetition_penalty": 1.0}
        yield ["--override-generation-config", json.dumps(sampling)]
    yield ["--dtype", resolved.dtype(spec.model, on_gpu=spec.learner.resources.num_gpus > 0)]
    if spec.model.trust_remote_code:
        yield ["--trust-remote-code"]
