"""Reads the examples of `sft` as the learner does, and has the reward judge their responses."""

import itertools
import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from typing import TYPE_CHECKING

from gvm_api.figures.wording import counted
from gvm_api.spec import JobSpec
from gvm_trainer.dry_run.findings import STEP_SECONDS, Finding, Request
from gvm_trainer.dry_run.prompts import READING_SECONDS
from gvm_trainer.dry_run.rendered import shown_prompt
from gvm_trainer.dry_run.rewards import with_only_part
from gvm_trainer.dry_run.writer import Writer
from gvm_trainer.prompt import Prompt
from gvm_trainer.prompts.file_checks import is_here
from gvm_trainer.prompts.job_problems import read_problems
from gvm_trainer.rewards import Verifier
from gvm_trainer.rewards.stop_texts import through_stop
from gvm_trainer.samples import Rollout
from gvm_trainer.sft.rows import WorkedRow, rows_warning, worked_rows

if TYPE_CHECKING:
    from transformers import PreTrainedTokenizerBase

_JUDGING_SECONDS = 20.0
_MOST_JUDGED, _MOST_SENT = 10_000, 8

_Response = tuple[WorkedRow, Prompt, Rollout]


async def try_sft(
    request: Request, tokenizer: "PreTrainedTokenizerBase | None", loaded: Iterable[str], say: Callable[[Finding], None]
) -> None:
    """Name the rows that are left out or rejected. `loaded` names the reward's parts that work on this machine."""
    spec = request.spec
    assert spec.sft is not None
    if spec.sft.dataset is not None and not is_here(spec.sft.dataset):
        return  # reported with the other data sets
    say(Finding("step", "reading the examples of spec.sft", READING_SECONDS))
    try:
        num_used, rest = _untokenised(spec, say) if tokenizer is None else _tokenised(spec, tokenizer, say)
        responses = list(itertools.islice(rest, _MOST_JUDGED))
    except ValueError as error:
        say(Finding.of(error))
        return
    num_judged, rejected, failed, failure = 0, [], [], ""
    for at, part in enumerate(spec.reward.resolved_parts):
        asked = [
            (row, prompt, rollout)
            for row, prompt, rollout in responses
            if (prompt.rewards or spec.reward.deciding_first)[0] == part.name
            and (prompt.answer != "" or not spec.dataset.sets[row.source].answer_field)
        ]
        if not asked or part.name not in loaded:
            continue
        if part.scope == "group":
            say(Finding("untried", f"{part.function} on the examples of spec.sft, because it compares a group"))
            continue
        say(Finding("step", "judging the examples of spec.sft", _JUDGING_SECONDS + STEP_SECONDS))
        with Verifier(with_only_part(spec.reward, at), spec) as reward:
            deadline = time.monotonic() + _JUDGING_SECONDS
            for row, prompt, rollout in asked[: _MOST_SENT if part.type == "http" else None]:
                verdict = await reward.score(replace(prompt, rewards=(part.name,)), rollout)
                num_judged += verdict.reward is not None
                rejected += [row.where] * (verdict.outcome == "rejected")
                if verdict.outcome in ("timeout", "error"):
                    failed.append(row.where)
                    failure = failure or verdict.message
                if time.monotonic() > deadline:
                    break
    fix = "correct or remove them, or the model learns them too"
    for warning in rows_warning(rejected, "rejected by the reward", fix) + rows_warning(failed, "not judged", failure):
        say(Finding.of(warning))
    accepted = f"; the reward accepts {num_judged - len(rejected):,} of the {num_judged:,} that it judged"
    say(Finding("shown", f"spec.sft trains on {counted(num_used, 'example')}{accepted * bool(num_judged)}"))
    if num_unanswered := sum(prompt.answer == "" for _, prompt, _ in responses) * (num_judged < len(responses)):
        say(Finding("untried", f"the reward on {counted(num_unanswered, 'example')} of spec.sft without an answer"))


def _untokenised(spec: JobSpec, say: Callable[[Finding], None]) -> tuple[int, Iterator[_Response]]:
    problems = read_problems(spec, is_wanted=is_here)
    rows = worked_rows(spec, problems.training, problems.evaluation.values())
    for warning in rows.warnings:
        say(Finding.of(warning))
    say(Finding("untried", "the lengths of the examples of spec.sft, because there is no tokenizer"))
    num_used = min(len(rows.places), rows.sft.steps * rows.sft.batch_size)
    used, writer = itertools.islice(rows, num_used), Writer(spec)
    return num_used, (
        (row, row.prompt, writer.verbatim(row.prompt, through_stop(row.response, writer.stops))) for row in used
    )


def _tokenised(
    spec: JobSpec, tokenizer: "PreTrainedTokenizerBase", say: Callable[[Finding], None]
) -> tuple[int, Iterator[_Response]]:
    # These need transformers.
    from gvm_trainer.prompts.prompt_set import by_source, prompts_of, rendered_prompt
    from gvm_trainer.sft.examples import Example, load_examples

    training, held_out = prompts_of(read_problems(spec, is_wanted=is_here), tokenizer)
    examples = load_examples(spec, tokenizer, training, held_out)
    for warning in examples.warnings:
        say(Finding.of(warning))
    first = min(examples.used, key=lambda example: example.row.problem.number)
    tokens = (*first.prompt_ids.tolist(), *first.response_ids.tolist())
    say(shown_prompt(f"{first.row.where} with its response", tokens, tokenizer))
    writer = Writer(spec, tokenizer)

    def as_sampled(example: Example) -> _Response:
        row = example.row
        prompt = rendered_prompt(row.prompt, row.problem, by_source(training)[row.source].renderer)
        return row, prompt, writer.sampled(prompt, example.response_ids.tolist())

    return len(examples.used), map(as_sampled, examples.used)
