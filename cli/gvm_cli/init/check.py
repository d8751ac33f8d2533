"""Gives a new job the check of `gvm validate` on its prompts, answers and reward, in this process."""

from collections.abc import Iterator
from dataclasses import replace
from typing import TYPE_CHECKING

from gvm_api.errors import SpecWarning
from gvm_api.figures.wording import quoted
from gvm_api.spec import JobSpec
from gvm_api.spec.reward import RewardPart
from gvm_cli.init.plan import RewardPlan
from gvm_trainer.dry_run.episodes import Attempt, made_up_attempts
from gvm_trainer.dry_run.findings import Finding
from gvm_trainer.dry_run.prompts import Example, example_of
from gvm_trainer.dry_run.rendered import lost_text, shown_messages, shown_prompt
from gvm_trainer.dry_run.response_limit import ResponseLimit
from gvm_trainer.dry_run.rewards import verdict_findings
from gvm_trainer.dry_run.task import Task, task_warnings
from gvm_trainer.dry_run.task.answers import judgeable_rows
from gvm_trainer.dry_run.task.kind_warnings import alternatives_remarks
from gvm_trainer.dry_run.task.sample import TaskRow
from gvm_trainer.rewards import Verdict, thinking
from gvm_trainer.rewards.score import as_number
from gvm_trainer.rewards.worker import build_reward

if TYPE_CHECKING:
    from transformers import PreTrainedTokenizerBase


def check_new_job(
    spec: JobSpec, task: Task, reward: RewardPlan, tokenizer: "PreTrainedTokenizerBase | None"
) -> Iterator[Finding]:
    """One prompt as the model reads it, the verdicts on responses to it, and the warnings."""
    task = Task(replace(task.problems, template=spec.dataset.prompt_template), spec.dataset.system_prompt)
    part = spec.reward.deciding
    usable = judgeable_rows(part, [row for row in task.rows if row.kind.is_comparable]) if part.is_built_in else []
    row = (usable or task.rows)[0]
    example = example_of(task, row.problem, part)
    yield from _prompt_findings(spec, task, row, tokenizer)
    limit = None if tokenizer is None else ResponseLimit(spec, tokenizer)
    yield from verdict_findings(spec.reward, {part.name: _judge_in_process(example, part) if usable else ()}, limit)
    yield from map(Finding.of, limit.long_answers(task, part, None) if limit else ())
    yield from (Finding("shown", remark) for remark in alternatives_remarks(task, [part]))
    yield from map(Finding.of, task_warnings(task, [part]))
    if sentence := reward.unread_sentence:
        doubt = f"cannot tell which form of the answer the prompts ask for, if any, with {quoted(sentence, 160)}"
        yield Finding.of(SpecWarning("spec.reward", doubt, "if it asks for one, set reward.pattern"))


def _prompt_findings(
    spec: JobSpec, task: Task, row: TaskRow, tokenizer: "PreTrainedTokenizerBase | None"
) -> Iterator[Finding]:
    problems, where = task.problems, task.problems.rows.where(row.problem.number)
    if tokenizer is None or spec.has_images:
        yield shown_messages(where, row.messages)
        return
    from gvm_trainer.prompts.rendering import PromptRenderer  # it needs transformers

    try:
        renderer = PromptRenderer(spec, tokenizer, problems.placeholders)
        renderer.check_chat_template(row.problem)
        text = renderer.text(row.problem)
    except ValueError as error:  # the fix is in the job file, so that is written all the same
        yield shown_messages(where, row.messages)
        yield Finding.of(error)._replace(kind="warning")
        return
    (token_ids,) = renderer.prompt_tokens([row.problem], [text])
    yield shown_prompt(where, token_ids, tokenizer)
    if tag := thinking.opened_by(renderer.special.unmarked(text)):
        yield Finding(
            "shown", f"The prompt opens the reasoning, so these responses are what follows {thinking.TAGS[tag]}."
        )
    prompt = replace(problems.prompt(row.problem, source=""), text=renderer.special.unmarked(text), token_ids=token_ids)
    yield from map(Finding.of, lost_text(problems, [(row.problem, prompt)], tokenizer))


def _judge_in_process(example: Example, part: RewardPart) -> list[tuple[Attempt, Verdict]]:
    """The right, the wrong and the evasive response. A built-in reward needs no worker for them."""
    reward, judged = build_reward(part), []
    for attempt in made_up_attempts([example]):
        if attempt.kind in ("wrong", "evasive") or attempt.rollout.text == example.right_response:
            value = as_number(reward(attempt.rollout.text, example.prompt.answer))
            judged.append((attempt, Verdict(reward=value, outcome="accepted" if value else "rejected")))
    return judged
