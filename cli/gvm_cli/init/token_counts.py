"""Counts the tokens of a new job's prompts, rendered as the learner will render them."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

from gvm_api.paths import with_value
from gvm_checks.dry_run.tokenizer import Tokenizer
from gvm_cli.init.job_text import job_of
from gvm_cli.init.lengths import CHARACTERS_PER_TOKEN, longest_prompt
from gvm_cli.init.plan import DataPlan
from gvm_cli.init.recipe import Recipe, recipe_fields
from gvm_tasks.prompts.problems import Problem

_TEMPLATE_TOKENS = 48
"""Allowance for a chat template that cannot be applied here."""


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
