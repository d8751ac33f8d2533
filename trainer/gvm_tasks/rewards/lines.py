"""Judges JSON lines and returns the results as JSON lines, for `gvm score`."""

import itertools
import json
import re
import reprlib
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import Future
from functools import partial
from typing import Any

from gvm_api.limits import parse_json
from gvm_api.spec import DatasetSpec
from gvm_api.spec.reward import RewardPart, is_verdict
from gvm_api.wording import counted
from gvm_runs.figures.unjudged import failure_advice
from gvm_tasks.datatypes.frame import Frame
from gvm_tasks.prompts.cells import WrittenFloat, WrittenInt, as_answer, plain, value_of
from gvm_tasks.prompts.template import filled_in
from gvm_tasks.rewards import thinking
from gvm_tasks.rewards.context import Context, Response
from gvm_tasks.rewards.math.counted_nouns import last_user_text
from gvm_tasks.rewards.stop_texts import final_stop
from gvm_tasks.rewards.verifier import Verdict, Verifier

_BATCH = 128  # lines or groups
_MOST_IN_FLIGHT = 8  # batches, so that endless input needs limited memory
_ONE_PER_LINE = 'write one object {"completion": ..., "answer": ...} per line'
_DECODER = json.JSONDecoder(
    parse_int=WrittenInt, parse_float=WrittenFloat.of, parse_constant=lambda _: None, strict=False
)


def score_lines(
    lines: Iterable[str],
    verifier: Verifier,
    dataset: DatasetSpec | None = None,
    warn: Callable[[str], None] = lambda _: None,
    stop: Sequence[str] = (),
) -> Iterator[str]:
    """Score lines {"completion": ..., "answer": ...} into {"reward": ..., "outcome": ...}, in their order.

    The other keys are the row, whose columns may have the names of `dataset`. "message", "parts" and "metrics" are only
    included if there are any. Blank lines are skipped. Lines before an invalid one are scored before the error.
    At the end, `warn` gets what the first lines show about the reward's settings. `stop` is `rollout.stop`.

    A user's reward without `acceptThreshold` has the outcome "scored", because a few lines cannot show that 1 means
    correct. Without a job, and so without `dataset`, it does mean that unless a value among the first or the
    earlier lines is neither 0 nor 1.

    With `scope: group`, consecutive lines with the same prompt are a group. One that an invalid line interrupts is not
    scored.

    Raises:
        ValueError: a line is invalid. The message names its number (from 1), the key and the fix.
    """
    waiting: deque[Future[list[Verdict]]] = deque()
    first: list[tuple[Sequence[list[Response]], Future[list[Verdict]]]] = []
    ahead = (verdict for _, future in first for verdict in future.result())
    as_line = _Lines(verifier.spec.deciding, ahead, has_job=dataset is not None).of
    invalid: list[ValueError] = []

    def valid_groups() -> Iterator[list[Response]]:
        try:
            yield from _groups(lines, verifier, dataset, stop)
        except ValueError as error:
            invalid.append(error)

    for batch in itertools.batched(valid_groups(), _BATCH, strict=False):
        waiting.append(verifier.submit_groups(batch))
        first += [(batch, waiting[-1])] if len(first) < _MOST_IN_FLIGHT else []
        if len(waiting) >= _MOST_IN_FLIGHT:
            yield from map(as_line, waiting.popleft().result())
    yield from (as_line(verdict) for future in waiting for verdict in future.result())
    if invalid:
        raise invalid[0]
    if verifier.spec.compares_groups and {len(group) for batch, _ in first for group in batch} == {1}:
        warn("scope group had nothing to compare; put the responses to a prompt on consecutive lines")
    results = [verdict for _, future in first for verdict in future.result()]
    if failed := [verdict for verdict in results if verdict.reward is None and verifier.spec.failure_reward is None]:
        advice = failure_advice(is_timeout=failed[0].outcome == "timeout")
        warn(f"{len(failed):,} of {counted(len(results), 'response')} could not be judged; in a run, {advice}")


def _groups(
    lines: Iterable[str], verifier: Verifier, dataset: DatasetSpec | None, stop: Sequence[str]
) -> Iterator[list[Response]]:
    numbered = (
        (number, _read(number, text, dataset, stop, verifier))
        for number, line in enumerate(lines, start=1)
        if (text := line.lstrip("\ufeff").strip())  # each of several joined files can start with a byte-order mark
    )
    if not verifier.spec.compares_groups:
        return ([response] for _, response in numbered)
    groups = itertools.groupby(numbered, partial(_prompt_of, dataset.prompt_template if dataset else ""))
    return ([response for _, response in group] for _, group in groups)


def _prompt_of(template: str, line: tuple[int, Response]) -> object:
    """The question, and the other columns that the template shows."""
    number, (_, _, context) = line
    names = re.findall(r"\{([^{}:]+)[:}]", template)
    cells = [value_of(dict(context.row), name) for name in names]
    if not context.question and all(cell is None for cell in cells):
        raise ValueError(f'line {number}: key "prompt" is missing; add it, because scope group compares lines by it')
    return context.question, cells


def _opened(question: Any) -> str:
    """The tag of reasoning that a prefill has opened."""
    match question:
        case [*_, {"role": "assistant", "content": str(content)}]:
            return thinking.opening(content, question).by_row
        case _:
            return thinking.opened_by(question) if isinstance(question, str) else ""


def _read(number: int, line: str, dataset: DatasetSpec | None, stop: Sequence[str], verifier: Verifier) -> Response:
    try:
        record = parse_json(line, line=number, decoder=_DECODER)
    except json.JSONDecodeError as error:
        is_spread = line in ("[", "{") or line.startswith("[{")
        cause = "a list or object goes on in the next line" if is_spread else f"{error.msg}: column {error.colno}"
        raise ValueError(f"line {number}: not JSON ({cause}); {_ONE_PER_LINE}") from error
    if not isinstance(record, dict):
        raise ValueError(f"line {number}: {line[:40]!r} is not an object; {_ONE_PER_LINE}")
    completion = value_of(record, "completion")
    answer = _first_value(record, dataset.answer_field if dataset else None, "answer", "reward_model.ground_truth")
    if not isinstance(completion, str):
        raise ValueError(f'line {number}: key "completion" {_describe_value(completion)}; write it as a string')
    if answer is None and verifier.needs_answer(record):
        raise ValueError(f'line {number}: key "answer" is missing; write the correct answer')
    try:
        expected = as_answer(answer)  # as in a data set
    except ValueError as error:
        raise ValueError(f'line {number}: key "answer" {error}') from error
    row = plain({name: value for name, value in record.items() if name not in ("completion", "completion_ids")})
    question = _first_value(row, dataset.prompt_field if dataset else None, "prompt") or ""
    token_ids = plain(record.get("completion_ids") or [])
    if not isinstance(token_ids, list):
        raise ValueError(f'line {number}: key "completion_ids" {_describe_value(token_ids)}; write a list of token IDs')
    opened = _opened(question)  # a run's records have the rendered prompt, and its template's tag in the completion
    frame = Frame("" if completion.startswith(opened) else opened, final_stop(completion, stop))
    question = question if isinstance(question, list) else str(question)
    answer_column = dataset.answer_field if dataset else "answer"
    verifier.check_columns(row, answer_column, source=f"line {number}")
    try:
        shown = filled_in(dataset.prompt_template, last_user_text(question), row) if dataset else ""
    except ValueError as error:
        raise ValueError(f"line {number}: a column of promptTemplate {error}") from error
    context = Context(
        question=question, shown=shown, row=row, answer_column=answer_column, token_ids=token_ids, frame=frame
    )
    return Response(str(completion), "" if expected is None else expected, context)


def _first_value(record: dict[str, Any], *columns: str | None) -> Any:
    return next((value for column in columns if column and (value := value_of(record, column)) is not None), None)


def _describe_value(value: Any) -> str:
    return "is missing" if value is None else f"is {reprlib.repr(value)}"


class _Lines:
    """Writes the verdicts in their order, and remembers whether the deciding part has had only 0 and 1.

    The verdicts `ahead` are read before the first is written.
    """

    def __init__(self, part: RewardPart, ahead: Iterator[Verdict], *, has_job: bool) -> None:
        self._part, self._ahead, self._has_verdicts = part, ahead, part.defines_correct or not has_job

    def of(self, verdict: Verdict) -> str:
        if self._has_verdicts and not self._part.defines_correct:
            values = [each.parts.get(self._part.name, each.reward) for each in (verdict, *self._ahead)]
            self._has_verdicts = all(value is None or is_verdict(value) for value in values)
        outcome = verdict.outcome if self._has_verdicts or verdict.reward is None else "scored"
        record = {"reward": verdict.reward, "outcome": outcome}
        optional = {"message": verdict.message, "parts": verdict.parts, "metrics": verdict.metrics}
        return json.dumps(record | {name: value for name, value in optional.items() if value}, ensure_ascii=False)
