"""Reads the examples of `sft` as the learner does, shows one, and has the reward judge their responses."""

import itertools
import time
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from importlib.util import find_spec

from gvm_api.errors import SpecProblem
from gvm_api.spec import JobSpec
from gvm_api.wording import counted
from gvm_checks.dry_run.findings import STEP_SECONDS, Note, Request, Say
from gvm_checks.dry_run.prompts import READING_SECONDS, unseen_columns
from gvm_checks.dry_run.rendered import lost_text, shown_example
from gvm_checks.dry_run.rewards import with_only_part
from gvm_checks.dry_run.tokenizer import Tokenizer, num_embeddings, weights_folder
from gvm_checks.dry_run.writer import Writer
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.datatypes.samples import Rollout
from gvm_tasks.environments.hosted import EpisodeTools
from gvm_tasks.prompts.file_checks import is_here
from gvm_tasks.prompts.job_problems import read_problems
from gvm_tasks.rewards import Verifier
from gvm_tasks.rewards.stop_texts import through_stop
from gvm_trainer.sft.columns import WorkedRow
from gvm_trainer.sft.rows import NUMBER, OnProgress, WorkedRows, rows_warning, worked_rows

_JUDGING_SECONDS = 20.0
_MOST_JUDGED, _MOST_SENT = 10_000, 8
_MOST_TOKENS = 2_000_000
"""Tokenising these takes seconds. The learner checks all examples."""

_Response = tuple[WorkedRow, Prompt, Rollout]


async def try_sft(request: Request, tokenizer: Tokenizer | None, loaded: Iterable[str], say: Say) -> None:
    """Name the rows that are left out or rejected. `loaded` names the reward's parts that work on this machine."""
    spec = request.spec
    assert spec.sft is not None
    if spec.sft.dataset is not None and not is_here(spec.sft.dataset):
        return  # reported with the other data sets
    if request.resumes:
        return  # the run keeps its examples

    def renew_deadline(*_: object) -> None:
        say(Note("step", "reading the examples of spec.sft", READING_SECONDS))

    renew_deadline()
    tools = None if tokenizer is None else await _episode_tools(request, tokenizer)
    try:
        if tokenizer is None or tools is None:
            summary, rest = _untokenised(spec, say, renew_deadline)
        else:
            summary, rest = _tokenised(spec, tokenizer, tools, say, renew_deadline)
        responses = list(itertools.islice(rest, _MOST_JUDGED))
    except ValueError as error:
        say(error)
        return
    num_judged, num_rejected = await _judge(spec, responses, loaded, say)
    if num_judged:
        summary += f"; the reward accepts {num_judged - num_rejected:,} of the {num_judged:,} that it judged"
    say(Note("shown", f"spec.sft trains on {summary}"))
    if not num_judged:
        say(Note("untried", "the reward on the examples of spec.sft, of which it could judge none"))


async def _episode_tools(request: Request, tokenizer: Tokenizer) -> EpisodeTools | None:
    """None if the environment cannot be loaded here, for which `try_episodes` has given the reason."""
    if request.spec.environment is None:
        return {}
    if not request.has_code or find_spec("trl") is None:
        return None
    from gvm_tasks.environments.choice import episode_tools  # needs transformers

    try:
        return await episode_tools(request.spec, tokenizer)
    except ValueError:
        return None


async def _judge(spec: JobSpec, responses: Sequence[_Response], loaded: Iterable[str], say: Say) -> tuple[int, int]:
    """Returns how many responses were judged, and how many of those were rejected."""
    num_judged, rejected, failed, failure = 0, [], [], ""
    for at, part in enumerate(spec.reward.resolved_parts):
        asked = [
            (row, prompt, rollout)
            for row, prompt, rollout in responses
            if (prompt.rewards or spec.reward.deciding_first)[0] == part.name
            and (prompt.answer != "" or not spec.dataset.sets[row.source].answer_field)
        ]
        # Other rewards may read an episode's state, which no example has.
        if not asked or part.name not in loaded or (spec.environment and not part.is_built_in):
            continue
        if part.scope == "group":
            say(Note("untried", f"{part.function} on the examples of spec.sft, because it compares a group"))
            continue
        say(Note("step", "judging the examples of spec.sft", _JUDGING_SECONDS + STEP_SECONDS))
        with Verifier(with_only_part(spec.reward, at), spec) as reward:
            deadline = time.monotonic() + _JUDGING_SECONDS
            for row, prompt, rollout in asked[: _MOST_SENT if part.type == "http" else None]:
                verdict = await reward.score(replace(prompt, rewards=(part.name,)), rollout)
                num_judged += verdict.reward is not None
                if verdict.outcome == "rejected":
                    rejected.append(row.where)
                elif verdict.outcome in ("timeout", "error"):
                    failed.append(row.where)
                    failure = failure or verdict.message
                if time.monotonic() > deadline:
                    break
    fix = "correct or remove them, or the model learns them too"
    for warning in rows_warning(rejected, "rejected by the reward", fix) + rows_warning(failed, "not judged", failure):
        say(warning)
    return num_judged, len(rejected)


def _untokenised(spec: JobSpec, say: Say, on_progress: OnProgress) -> tuple[str, Iterator[_Response]]:
    problems = read_problems(spec, is_wanted=is_here)
    rows = worked_rows(spec, problems.training, problems.evaluation, on_progress=on_progress)
    _report_rows(spec, rows, rows.warnings, say)
    lacking = "the tokenizer or the environment is not here" if spec.environment else "there is no tokenizer"
    say(Note("untried", f"the lengths of the examples of spec.sft, because {lacking}"))
    used, writer = rows.places[: rows.sft.steps * rows.sft.batch_size], Writer(spec)

    def as_sampled(row: WorkedRow) -> _Response:
        text = through_stop(row.turns[-1].message["content"], writer.stops)
        return row, row.prompt, writer.verbatim(row.prompt, text)

    summary = _share(len(used), len(rows.places) - len(used))
    return summary, map(as_sampled, filter(_ends_with_reply, rows.at(used)))


def _tokenised(
    spec: JobSpec, tokenizer: Tokenizer, tools: EpisodeTools, say: Say, on_progress: OnProgress
) -> tuple[str, Iterator[_Response]]:
    # These need transformers.
    from gvm_tasks.prompts.loading import prompts_of
    from gvm_tasks.prompts.prompt_set import by_source
    from gvm_trainer.sft.end_token import end_token_warnings
    from gvm_trainer.sft.examples import choose_examples, example_tokenizer, read_examples
    from gvm_trainer.sft.tokens import Example, parts_of

    training, held_out = prompts_of(read_problems(spec, is_wanted=is_here), tokenizer)
    examples = choose_examples(
        read_examples(spec, training, held_out, on_progress=on_progress),
        example_tokenizer(spec, tokenizer, training, tools),
        num_vocab=num_embeddings(spec.model, tokenizer),
        max_tokens=_MOST_TOKENS,
        on_progress=on_progress,
    )
    writer = Writer(spec, tokenizer)

    def prompt_of(row: WorkedRow) -> Prompt:
        return by_source(training)[row.source].renderer.rendered([row.prompt], [row.problem])[0]

    def as_sampled(example: Example) -> _Response:
        prompt = prompt_of(example.row)
        return example.row, prompt, writer.sampled(prompt, example.responses[-1].tolist())

    (first,) = examples.at(examples.used[[examples.used[:, NUMBER].argmin()]])
    warnings = [*examples.warnings, *end_token_warnings(examples.tokenizer, weights_folder(spec.model, tokenizer))]
    warnings += lost_text(first.row.problems, [(first.row.problem, prompt_of(first.row))], tokenizer)
    say(shown_example(first.row.where, [list(parts_of(sequence)) for sequence in first.sequences], tokenizer))
    _report_rows(spec, examples.rows, warnings, say)
    summary = _share(len(examples.used) + examples.num_unchecked, examples.num_spare)
    if examples.num_unchecked:
        unchecked = counted(examples.num_unchecked, "further example")
        say(Note("untried", f"the tokens of {unchecked} of spec.sft, which the learner checks when it starts"))
        summary = f"at most {summary}"
    return summary, (as_sampled(example) for example in examples if _ends_with_reply(example.row))


def _share(num_used: int, num_spare: int) -> str:
    return counted(num_used, "example") + (" (limited by steps × batchSize)" if num_spare else "")


def _ends_with_reply(row: WorkedRow) -> bool:
    """Whether the row's answer judges its last turn: not a tool call, nor the response to a later question."""
    is_asked_again = any(turn.message["role"] == "user" for turn in row.turns)
    return not is_asked_again and "tool_calls" not in row.turns[-1].message


def _report_rows(spec: JobSpec, rows: WorkedRows, warnings: Iterable[SpecProblem], say: Say) -> None:
    for warning in warnings:
        say(warning)
    if rows.sft.dataset is not None:  # the columns of the training set have been named
        has_tools = spec.dataset.show_tools is not False and any(
            row.problem.tools for row in rows.at(rows.places[:100])
        )
        in_examples = (*rows.columns, *rows.sft.columns, *(rows.schema_columns if has_tools else ()))
        for note in unseen_columns(rows.sets[0], in_examples, has_tools=has_tools):
            say(note)
