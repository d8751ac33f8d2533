"""The model card's program, which asks an exported model one question as it was asked in training."""

import re
from contextlib import suppress
from pathlib import Path

from gvm_api.spec import DatasetSpec, JobSpec
from gvm_cli.export.serving import read_settings, tokenizer_end
from gvm_host.model_folder import is_adapter

_COLUMN = re.compile(r"(?<![\w^}]){[^\W\d]\w+(?::[A01])?}")
"""Looks like a placeholder for a column, and not like an argument in LaTeX."""


def snippet(folder: Path, spec: JobSpec, *, name: str) -> str:
    """Python source for the model in `folder`, which users load as `name`. A mixture gets its first source's form.

    Empty for jobs with images or episodes, whose questions are more than a text.
    """
    if spec.has_images or spec.environment is not None:
        return ""
    dataset = spec.dataset.sets[0]
    settings = read_settings(folder / "tokenizer_config.json")
    file = folder / "chat_template.jinja"
    chat_template = file.read_text(encoding="utf-8") if file.exists() else str(settings.get("chat_template") or "")
    bos = settings.get("bos_token") or ""
    bos = bos["content"] if isinstance(bos, dict) else bos
    loading = repr(name) + ", trust_remote_code=True" * spec.model.trust_remote_code
    if dataset.use_chat_template and chat_template:
        writes_bos = "bos_token" in chat_template or chat_template.startswith(bos)
        encoding = _as_chat(spec, dataset, repeated=bos if writes_bos else "")
    else:
        encoding = _as_plain_text(dataset, bos=bos)
    lines = [
        "import torch",
        "from transformers import AutoModelForCausalLM, AutoTokenizer" + "  # needs peft" * is_adapter(str(folder)),
        "",
        f"tokenizer = AutoTokenizer.from_pretrained({loading})",
        f"model = AutoModelForCausalLM.from_pretrained({loading})",
        "",
        'question = "Your question"',
        *encoding,
        "output = model.generate(",
        "    torch.tensor([ids]),",
        *(f"    {option}," for option in _generation(folder, spec)),
        ")",
        "print(tokenizer.decode(output[0, len(ids) :], skip_special_tokens=True))",
    ]
    return "\n".join(lines) + "\n"


def _as_chat(spec: JobSpec, dataset: DatasetSpec, *, repeated: str) -> list[str]:
    """`repeated` is the BOS that the chat template writes, and that training removes from the job's own texts."""
    messages = ['{"role": "user", "content": prompt}']
    if dataset.system_prompt is not None:
        messages.insert(0, f'{{"role": "system", "content": {dataset.system_prompt.removeprefix(repeated)!r}}}')
    variables = f", **{spec.model.template_variables!r}" if spec.model.template_variables else ""
    return [
        *_prompt(dataset.prompt_template.removeprefix(repeated), dataset),
        f"messages = [{', '.join(messages)}]",
        f"ids = tokenizer.apply_chat_template(messages, add_generation_prompt=True, return_dict=False{variables})",
    ]


def _as_plain_text(dataset: DatasetSpec, *, bos: str) -> list[str]:
    text = dataset.prompt_template
    before = "" if dataset.system_prompt is None else f"{dataset.system_prompt}\n\n"
    has_bos = bool(bos) and (before or text).startswith(bos)
    return [
        *_prompt(text.removeprefix(bos) if before else text, dataset, before=before),
        f"ids = tokenizer(prompt{', add_special_tokens=False' * has_bos}).input_ids",
        "if ids[-1] == tokenizer.eos_token_id and not prompt.endswith(tokenizer.eos_token):",
        "    ids.pop()  # some tokenizers add it",
    ]


def _prompt(template: str, dataset: DatasetSpec, *, before: str = "") -> list[str]:
    """The lines that put `question` into the prompt template."""
    texts = re.split(rf"{{(?:prompt|{re.escape(dataset.prompt_field)})}}", template)
    columns = dict.fromkeys(_COLUMN.findall(" ".join(texts)))
    texts[0] = before + texts[0]
    terms = [term for text in texts for term in ("question", *([repr(text)] if text else []))][1:]
    remark = [f"# If these are columns, replace them with your values: {', '.join(columns)}"] if columns else []
    return [*remark, f"prompt = {' + '.join(terms)}"]


def _generation(folder: Path, spec: JobSpec) -> list[str]:
    """The settings of the first evaluation set, or of training. An adapter has the defaults of its base model."""
    first = next(iter(spec.evaluation.datasets), None)
    temperature, top_p = (first.temperature, first.top_p) if first else (spec.rollout.temperature, 1.0)
    options = [f"max_new_tokens={(first and first.max_response_tokens) or spec.rollout.max_response_tokens}"]
    options += [f"do_sample=True, {temperature=}, {top_p=}, top_k=0" if temperature else "do_sample=False"]
    if is_adapter(str(folder)):
        ends = dict.fromkeys([tokenizer_end(folder), _turn_end(folder, spec), *spec.rollout.stop_token_ids])
        options += ["repetition_penalty=1.0", f"eos_token_id={[end for end in ends if end is not None] or None}"]
    if spec.rollout.stop:
        options.append(f"stop_strings={list(spec.rollout.stop)!r}, tokenizer=tokenizer")
    return options


def _turn_end(folder: Path, spec: JobSpec) -> int | None:
    with suppress(ModuleNotFoundError):  # copying an adapter needs none of the learner's packages
        from transformers import AutoTokenizer

        from gvm_trainer.prompts.tokenizer import end_of_turn

        tokenizer = AutoTokenizer.from_pretrained(folder, trust_remote_code=spec.model.trust_remote_code)
        return end_of_turn(tokenizer, spec.dataset)
    return None
