"""What the model's tokenizer tells about a new job: whether an instruction reaches it, and how long prompts are."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

from gvm_api.paths import with_value
from gvm_api.spec import ModelSpec
from gvm_checks.dry_run.task.sample import Task
from gvm_checks.dry_run.tokenizer import NoTokenizerError, Tokenizer, tokenizer_of
from gvm_cli.init.job_text import job_of
from gvm_cli.init.lengths import CHARACTERS_PER_TOKEN, longest_prompt
from gvm_cli.init.model import Model
from gvm_cli.init.plan import DataPlan
from gvm_cli.init.recipe import Recipe, recipe_fields
from gvm_tasks.prompts.problems import Problem

_TEMPLATE_TOKENS = 48
"""Allowance for a chat template that cannot be applied here."""


def read_tokenizer(model: Model) -> Tokenizer | None:
    """The model's tokenizer. None if it cannot be loaded here, in which case `gvm validate` says why."""
    try:
        return None if model.problem else tokenizer_of(ModelSpec(path=model.path))
    except NoTokenizerError:
        return None


def can_take_instruction(tokenizer: Tokenizer | None, task: Task | None, instruction: str) -> bool:
    """False for a tiny model whose tokenizer can spell the questions, but not the instruction."""
    if tokenizer is None or task is None:
        return True
    return _can_spell(tokenizer, instruction) or not _can_spell(tokenizer, task.rows[0].text)


def takes_system_prompt(tokenizer: Tokenizer | None, task: Task | None, instruction: str) -> bool:
    """False if rows have system messages of their own, or if the chat template does not pass this one on."""
    if task and any(row.messages[0]["role"] == "system" for row in task.rows):
        return False
    if tokenizer is None or not tokenizer.chat_template:
        return True
    from jinja2 import TemplateError

    messages = [{"role": "system", "content": instruction}, {"role": "user", "content": "1+1"}]
    try:
        return instruction in tokenizer.apply_chat_template(messages, tokenize=False)
    except TemplateError, TypeError, LookupError, ValueError:  # it refuses them
        return False


def _can_spell(tokenizer: Tokenizer, text: str) -> bool:
    spelt = str(tokenizer.decode(tokenizer.encode(text, add_special_tokens=False), skip_special_tokens=True))
    return {character for character in text.lower() if character.isalnum()} <= set(spelt.lower())


def with_token_counts(recipe: Recipe, tokenizer: Tokenizer | None) -> DataPlan:
    """The recipe's data with the lengths of its prompts in tokens, if both data and tokenizer could be read.

    Raises:
        ValueError: no prompt leaves room for a response.
    """
    data, longest = recipe.data, longest_prompt(recipe.model, recipe.data)
    if not data.sample:
        return data
    if tokenizer is None:
        note = f"Without the tokenizer, maxPromptTokens assumes {CHARACTERS_PER_TOKEN} characters per token."
        return replace(data, notes=[*data.notes, note])
    counts = _count(recipe, tokenizer, [*data.sample, *data.held_out])
    tokens, shortest_held_out = sorted(counts[: len(data.sample)]), min(counts[len(data.sample) :], default=0)
    if tokens[0] > longest:
        raise ValueError(
            f"--dataset: the prompts of {data.path!r} have {tokens[0]:,} tokens or more, and only {longest:,} leave "
            "this model room for a response; shorten them, or choose a model with a longer context"
        )
    if shortest_held_out > longest:
        note = "The held-out prompts are too long for the model, so accuracy is not measured; add spec.evaluation."
        return replace(data, tokens=tokens, num_held_out=0, evaluation_note=note)
    return replace(data, tokens=tokens, shortest_held_out=shortest_held_out)


def _count(recipe: Recipe, tokenizer: Tokenizer, problems: Sequence[Problem]) -> list[int]:
    """The tokens of each prompt, without those of its images."""
    from gvm_tasks.prompts.lengths import Lengths  # these need transformers
    from gvm_tasks.prompts.rendering import PromptRenderer

    spec, task = job_of(recipe_fields(recipe, 0)).spec, recipe.data.task
    assert task is not None

    def measure(*, as_chat: bool) -> list[int]:
        job = with_value(spec, "dataset.useChatTemplate", as_chat)
        renderer = PromptRenderer(job, tokenizer, task.problems.placeholders)
        lengths = Lengths(renderer, longest_prompt(recipe.model, recipe.data))
        return [count for problem in problems for count in lengths.measure([problem])]  # a batch could take gigabytes

    if not spec.has_images:
        with suppress(ValueError):  # the job's check reports a template that rejects the rows
            return measure(as_chat=True)
    return [count + _TEMPLATE_TOKENS for count in measure(as_chat=False)]
