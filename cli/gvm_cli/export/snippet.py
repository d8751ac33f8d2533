"""The model card's program, which asks an exported model one question as it was asked in training."""

import re
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from gvm_api import resolved
from gvm_api.spec import DatasetSpec, JobSpec
from gvm_cli.export.serving import sampling_of
from gvm_host.model_folder import is_adapter, read_settings
from gvm_runs.inputs import PromptFrame, RunInputs

_COLUMN = re.compile(r"(?<![\w^}]){[^\W\d]\w+(?::[A01])?}")
"""Looks like a placeholder for a column, and not like an argument in LaTeX."""
_PARTS = {
    "system": "system message",
    "history": "earlier turns",
    "prefill": "prefill",
    "tools": "tools",
    "variables": "chat_template_kwargs",
}
"""The fields of `PromptFrame`, in words."""


def snippet(folder: Path, spec: JobSpec, *, name: str, inputs: RunInputs | None = None) -> str:
    """Python source for the model in `folder`, which users load as `name`. A mixture gets its first source's form.

    Empty for jobs with images or episodes, whose questions are more than a text.
    """
    if spec.has_images or spec.environment is not None:
        return ""
    dataset = spec.dataset.sets[0]
    frame, placeholders = (inputs.frame, inputs.placeholders) if inputs else (None, None)
    settings = read_settings(folder / "tokenizer_config.json")
    file = folder / "chat_template.jinja"
    chat_template = file.read_text(encoding="utf-8") if file.exists() else str(settings.get("chat_template") or "")
    bos = settings.get("bos_token") or ""
    bos = bos["content"] if isinstance(bos, dict) else bos
    loading = f"{name!r}, trust_remote_code=True" if spec.model.trust_remote_code else repr(name)
    if dataset.use_chat_template and chat_template:
        writes_bos = "bos_token" in chat_template or chat_template.startswith(bos)
        encoding = _as_chat(spec, frame, placeholders, repeated=bos if writes_bos else "")
    else:
        encoding = _as_plain_text(dataset, placeholders, bos=bos)
    # For some types of model, AutoTokenizer would put the rules of their usual class in place of the file's.
    is_generic = settings.get("tokenizer_class") in ("PreTrainedTokenizerFast", "TokenizersBackend")
    loader = "PreTrainedTokenizerFast" if is_generic else "AutoTokenizer"
    has_adapter = is_adapter(str(folder))
    dtype = resolved.dtype(spec.model, on_gpu=spec.learner.resources.num_gpus > 0)
    imported = f"{loader}, GenerationConfig  # needs peft" if has_adapter else loader
    lines = [
        "import torch",
        f"from transformers import AutoModelForCausalLM, {imported}",
        "",
        f"tokenizer = {loader}.from_pretrained({loading})",
        f"model = AutoModelForCausalLM.from_pretrained({loading}, dtype=torch.{dtype})",
        *(_adapter_defaults(folder, spec) if has_adapter else ()),
        "",
        *encoding,
        "output = model.generate(",
        "    torch.tensor([ids]),",
        "    attention_mask=torch.ones(1, len(ids), dtype=torch.long),",
        *(f"    {option}," for option in _generation(spec)),
        ")",
        "print(tokenizer.decode(output[0, len(ids) :], skip_special_tokens=True))",
    ]
    return "\n".join(lines) + "\n"


def frame_notes(spec: JobSpec, frame: PromptFrame | None) -> list[str]:
    """What the training rows had besides their question, in sentences."""
    if frame is None:
        return []
    system_prompt = spec.dataset.sets[0].system_prompt or ""
    is_jobs = all(system_prompt.endswith(message["content"]) for message in frame.system)  # a BOS may be missing
    common = [words for name, words in _PARTS.items() if getattr(frame, name) and not (name == "system" and is_jobs)]
    varying = [words for name, words in _PARTS.items() if name in frame.varying]
    notes = []
    if common:
        notes.append(f"Use the training rows' {' and '.join(common)} in each request, as the card's program does.")
    if varying:
        notes.append(f"The training rows differed in their {' and '.join(varying)}, so add your own.")
    return notes


def _as_chat(
    spec: JobSpec, frame: PromptFrame | None, placeholders: Sequence[str] | None, *, repeated: str
) -> list[str]:
    """`repeated` is the BOS that the chat template writes, and that training removes from the job's own texts."""
    remark = ["# If the training rows had a system message of their own, put it first."] if frame is None else []
    dataset, frame = spec.dataset.sets[0], frame or PromptFrame()
    system = frame.system
    if not system and dataset.system_prompt is not None:
        system = [{"role": "system", "content": dataset.system_prompt.removeprefix(repeated)}]
    messages = [*map(repr, system + frame.history), "{'role': 'user', 'content': prompt}", *map(repr, frame.prefill)]
    variables = ({"tools": frame.tools} if frame.tools else {}) | {**spec.model.chat_template_kwargs, **frame.variables}
    options = "continue_final_message=True" if frame.prefill else "add_generation_prompt=True"
    options += ", return_dict=False"
    if variables:
        options += f", **{variables!r}"
    return [
        *_prompt(dataset.prompt_template.removeprefix(repeated), dataset, placeholders),
        *remark,
        f"messages = [{', '.join(messages)}]",
        f"ids = tokenizer.apply_chat_template(messages, {options})",
    ]


def _as_plain_text(dataset: DatasetSpec, placeholders: Sequence[str] | None, *, bos: str) -> list[str]:
    text = dataset.prompt_template
    before = "" if dataset.system_prompt is None else f"{dataset.system_prompt}\n\n"
    has_bos = bool(bos) and (before or text).startswith(bos)
    return [
        *_prompt(text.removeprefix(bos) if before else text, dataset, placeholders, before=before),
        f"ids = tokenizer(prompt{', add_special_tokens=False' if has_bos else ''}).input_ids",
        "if ids[-1] == tokenizer.eos_token_id and not prompt.endswith(tokenizer.eos_token):",
        "    ids.pop()  # some tokenizers add it",
    ]


def _prompt(template: str, dataset: DatasetSpec, placeholders: Sequence[str] | None, *, before: str = "") -> list[str]:
    """The lines that put `question`, and the other columns of `row`, into the prompt template.

    `placeholders` is None if the run has not recorded which of the template's names are columns.
    """
    row = {name: _stand_in(name) for name in placeholders or () if name != dataset.prompt_field}
    variables = dict.fromkeys(("prompt", dataset.prompt_field), "question") | {name: f"row[{name!r}]" for name in row}
    pieces = re.split(f"{{({'|'.join(map(re.escape, variables))})}}", template)  # texts and names in turn
    unknown = dict.fromkeys(_COLUMN.findall(" ".join(pieces[::2]))) if placeholders is None else {}
    pieces[0] = before + pieces[0]
    terms = [variables[piece] if at % 2 else repr(piece) for at, piece in enumerate(pieces) if piece]
    lines = ['question = "Your question"']
    if row:
        lines = [f"{lines[0]}  # as in the column {dataset.prompt_field!r}", f"row = {row!r}"]
    if unknown:
        lines.append(f"# If these are columns, replace them with your values: {', '.join(unknown)}")
    return [*lines, f"prompt = {' + '.join(terms)}"]


def _stand_in(placeholder: str) -> str:
    """A value for the user to replace. That of a list with labels, as in {choices:A}, shows their form."""
    from gvm_tasks.prompts.template import LABELLED, OPTIONAL  # it loads pyarrow, which few exports need

    if labelled := LABELLED.fullmatch(placeholder):
        return f"{labelled[2]}. Your first item\n{chr(ord(labelled[2]) + 1)}. Your second item"
    return f"Your {placeholder.removesuffix(OPTIONAL)}"


def _generation(spec: JobSpec) -> list[str]:
    """The settings of the first evaluation set, or of training."""
    first = next(iter(spec.evaluation.datasets), None)
    temperature, top_p, top_k = sampling_of(spec)
    options = [f"max_new_tokens={(first and first.max_response_tokens) or spec.rollout.max_response_tokens}"]
    options += [f"do_sample=True, {temperature=}, {top_p=}, {top_k=}" if temperature else "do_sample=False"]
    if spec.rollout.stop:
        options.append(f"stop_strings={list(spec.rollout.stop)!r}, tokenizer=tokenizer")
    return options


def _adapter_defaults(folder: Path, spec: JobSpec) -> list[str]:
    others = "".join(f", {end}" for end in (_turn_end(folder, spec), *spec.rollout.stop_token_ids) if end is not None)
    return [
        "# Of the base model's defaults, training only used the end tokens.",
        "ends = model.generation_config.eos_token_id",
        f"ends = [*(ends if isinstance(ends, list) else [ends]), tokenizer.eos_token_id{others}]",
        "model.generation_config = GenerationConfig(eos_token_id=sorted(set(ends) - {None}) or None)",
    ]


def _turn_end(folder: Path, spec: JobSpec) -> int | None:
    with suppress(ModuleNotFoundError):  # copying an adapter needs none of the learner's packages
        from gvm_tasks.prompts.tokenizer import end_of_turn, load_tokenizer

        model = spec.model.model_copy(update={"path": str(folder)})
        return end_of_turn(load_tokenizer(model), spec.dataset)
    return None
