"""Checks all rows as the learner does, and chooses a few of each data set for the later steps."""

import itertools
import re
import textwrap
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, NamedTuple

from gvm_api.errors import SpecWarning
from gvm_api.spec import JobSpec
from gvm_trainer.dry_run.answers import reward_warnings
from gvm_trainer.dry_run.findings import Finding, Request
from gvm_trainer.images.placement import ModelInput, placed_in
from gvm_trainer.prompt import Prompt
from gvm_trainer.prompts.cells import IMAGE_MARK
from gvm_trainer.prompts.file_checks import check_files, check_problems, is_here
from gvm_trainer.prompts.job_problems import read_problems
from gvm_trainer.prompts.problems import TOOLS_COLUMN, VARIABLES_COLUMN, Problem, Problems
from gvm_trainer.prompts.rows import by_field, is_missing
from gvm_trainer.rewards.math import is_mathematics, reference_remarks

if TYPE_CHECKING:
    from transformers import PreTrainedTokenizerBase

_READING_SECONDS = 240.0
"""Enough for several million rows."""
_NUM_EXAMPLES, _NUM_ANSWERS = 3, 500
_LONGEST_SHOWN = 3000


class Example(NamedTuple):
    """A row to try the job on. Without a tokenizer, its prompt has no text and no tokens."""

    prompt: Prompt
    where: str
    is_for_training: bool


def try_prompts(
    request: Request, tokenizer: "PreTrainedTokenizerBase | None", say: Callable[[Finding], None]
) -> list[Example]:
    """The first, middle and last row of each data set on this machine. None at all if a row is faulty."""
    spec = request.spec
    say(Finding("step", "reading the data sets", _READING_SECONDS))
    for field, data in by_field(spec).items():
        if not is_here(data) and not is_missing(data):
            say(Finding("untried", f"the rows of {field}.path {data.path!r}, because only a run downloads data sets"))
    try:
        if not all(map(is_here, spec.dataset.sets)):
            for remark in check_files(spec):
                say(Finding.of(remark))
            return []
        return _examples(request, tokenizer, say)
    except ValueError as error:
        say(Finding.of(error))
        return []


def _examples(
    request: Request, tokenizer: "PreTrainedTokenizerBase | None", say: Callable[[Finding], None]
) -> list[Example]:
    spec = request.spec
    problems = read_problems(spec, is_wanted=is_here)
    sets = [*problems.training, *problems.evaluation.values()]
    chosen: list[list[tuple[Problem, Prompt]]] = []
    if tokenizer is None:
        warnings = check_problems(problems)
        for each, source in zip(sets, [*(own.source for own in problems.training), *problems.evaluation], strict=True):
            found = filter(None, map(each.at, _spread(each.chosen or each.rows.numbers)))
            chosen.append([(problem, each.prompt(problem, source=source)) for problem in found])
    else:
        from gvm_trainer.prompts.prompt_set import by_source, other_prompts, prompts_of, remarks  # need transformers

        training, held_out = prompts_of(problems, tokenizer)
        # A set on the hub is not read here, and may hold out training prompts.
        is_complete = all(data.name in held_out for data in spec.evaluation.datasets if data.hold_out)
        if is_complete and not training.continues(request.recorded_prompts):
            raise other_prompts(spec)
        warnings = remarks(training, held_out)
        parts = [part for each in (training, *held_out.values()) for part in by_source(each)]
        chosen = [[(part.problem_at(at), part[at]) for at in _spread(range(len(part)))] for part in parts]
    examples: list[Example] = []
    for at, (each, pairs) in enumerate(zip(sets, chosen, strict=True)):
        examples += [Example(prompt, each.rows.where(one.number), at < len(problems.training)) for one, prompt in pairs]
        warnings += _remarks_on_answers(spec, each)
        if tokenizer is not None:
            warnings += itertools.islice(_lost_text(each, pairs, tokenizer), 1)
    for warning in warnings:
        say(Finding.of(warning))
    if tokenizer is not None and spec.environment is None:  # an episode's prompt also describes its tools
        say(shown_prompt(examples[0].where, examples[0].prompt.token_ids, tokenizer))
    shows_tools = spec.environment is None and spec.dataset.show_tools is not False
    for each, pairs in zip(problems.training, chosen, strict=False):
        if unseen := _unseen_columns(each, has_tools=shows_tools and any(one.tools for one, _ in pairs)):
            say(Finding("shown", f"columns of {each.rows.source} that the model does not see: {', '.join(unseen)}"))
    return examples


def shown_prompt(where: str, token_ids: ModelInput, tokenizer: "PreTrainedTokenizerBase") -> Finding:
    """A prompt as its tokens spell it, which also shows what the tokenizer has lost."""
    text = str(tokenizer.decode(list(token_ids), skip_special_tokens=False, clean_up_tokenization_spaces=False))
    if placed := placed_in(token_ids):
        placeholder = str(tokenizer.decode([tuple(token_ids)[placed[0].start]]))
        text = re.sub(
            f"({re.escape(placeholder)})+", lambda run: f"[{run[0].count(placeholder)} × {placeholder}]", text
        )
    if len(text) > _LONGEST_SHOWN:
        half = _LONGEST_SHOWN // 2
        text = f"{text[:half]}[… {len(text) - 2 * half} characters …]{text[-half:]}"
    lines = textwrap.indent(text.removesuffix("\n"), "  | ", lambda _: True)
    return Finding("shown", f"{where}, as the model reads it ({len(token_ids)} tokens):\n{lines}")


def _spread(numbers: Sequence[int], most: int = _NUM_EXAMPLES) -> list[int]:
    return sorted({numbers[(len(numbers) - 1) * step // (most - 1)] for step in range(most) if numbers})


def _lost_text(
    problems: Problems, pairs: Sequence[tuple[Problem, Prompt]], tokenizer: "PreTrainedTokenizerBase"
) -> Iterator[str]:
    """Columns that the chat template cuts or changes, and characters that the tokenizer does not know."""
    for problem, prompt in pairs:
        where, text = problems.rows.where(problem.number), "".join(prompt.text.split())
        cells = dict(zip((each.column for each in problems.placeholders), problem.values, strict=True))
        if isinstance(problem.question, str) and "{prompt}" in problems.template:
            cells[problems.data.prompt_field] = problem.question
        for column, value in cells.items():
            if not all("".join(part.split()) in text for part in value.split(IMAGE_MARK)):
                yield SpecWarning(
                    f"{problems.field_name}.path",
                    f"{where}: the chat template cuts or changes the column {column!r}",
                    "check spec.model.chatTemplate",
                )
        unknown = tokenizer.unk_token_id
        if unknown is not None and unknown in prompt.token_ids and str(tokenizer.unk_token) not in prompt.text:
            is_frame = unknown in (tokenizer.bos_token_id, tokenizer.eos_token_id)
            if not is_frame:
                yield SpecWarning(
                    f"{problems.field_name}.path",
                    f"{where}: the tokenizer does not know some characters, so the model reads {tokenizer.unk_token}",
                )


def _unseen_columns(problems: Problems, *, has_tools: bool) -> list[str]:
    data = problems.data
    used = {"", VARIABLES_COLUMN, data.id_field, *(each.column for each in problems.placeholders)}
    used |= {problems.images.image_field} if problems.images else set()
    used |= {TOOLS_COLUMN} if has_tools else set()
    named = [data.answer_field, *([data.prompt_field] if "{prompt}" in problems.template else [])]
    taken = {part.casefold() for name in named for part in (name, name.partition(".")[0])}
    return [name for name in problems.rows.columns if name not in used and name.casefold() not in taken][:50]


def _remarks_on_answers(spec: JobSpec, problems: Problems) -> Iterator[str]:
    numbers = _spread(problems.chosen or problems.rows.numbers, _NUM_ANSWERS)
    sample = [problem for problem in map(problems.at, numbers) if problem is not None and problem.answer != ""]
    answers = [problem.answer for problem in sample]
    for part in spec.reward.resolved_parts:
        if problems.rewards and part.name not in problems.rewards:
            continue
        yield from reward_warnings(part, problems, sample, spec.dataset.system_prompt or "")
        if part.type != "math":
            continue
        yield from reference_remarks(answers, part)
        words = [each for each in answers if not is_mathematics(each)]
        if 2 * len(words) > len(answers) and not problems.first_object:
            yield SpecWarning(
                "spec.reward",
                f"type math is for numbers and formulas, but most answers in {problems.rows.source} are not, such as "
                f"{str(words[0])[:40]!r}",
                "use type exact, or a function of your own",
            )
