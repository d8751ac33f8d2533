"""Checks all rows as the learner does, and chooses a few of each data set for the later steps."""

import itertools
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from gvm_api.spec import JobSpec
from gvm_checks.dry_run.findings import Note, Request, Say
from gvm_checks.dry_run.rendered import lost_text, shown_messages, shown_prompt
from gvm_checks.dry_run.response_limit import long_answers
from gvm_checks.dry_run.task.answers import right_response, wrong_response
from gvm_checks.dry_run.task.parts import unstated_parts
from gvm_checks.dry_run.task.questions import task_warnings
from gvm_checks.dry_run.task.sample import Task, TaskRow
from gvm_checks.dry_run.tokenizer import Tokenizer, num_embeddings
from gvm_runs.directory import RunDirectory
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.prompts.file_checks import check_files, check_problems, is_here
from gvm_tasks.prompts.job_problems import JobProblems, read_problems
from gvm_tasks.prompts.problems import TOOLS_COLUMN, VARIABLES_COLUMN, Problem, Problems
from gvm_tasks.prompts.rows import by_field, is_missing

READING_SECONDS = 240.0
"""Enough for several million rows."""
_NUM_EXAMPLES = 3


class DataSet(NamedTuple):
    """The rows from which examples were chosen."""

    problems: Problems
    numbers: Sequence[int]
    prompts: Sequence[Prompt] | None = None
    """One for each number. None without a tokenizer."""


class Example(NamedTuple):
    """A row to try the job on. Without a tokenizer, its prompt has no text and no tokens."""

    row: TaskRow
    prompt: Prompt
    data: DataSet
    is_for_training: bool
    right_response: str
    """The answer in the form that the prompt asks for, or that the reward needs. Empty if neither is known."""
    wrong_response: str
    """Another answer in that form. Empty unless the reward is built in."""
    other_final: str
    """The answer of another row, without a solution around it."""

    @property
    def where(self) -> str:
        """The row's place, for a message."""
        return self.data.problems.rows.where(self.row.problem.number)


def try_prompts(request: Request, tokenizer: Tokenizer | None, say: Say) -> list[Example]:
    """The first, middle and last row of each data set on this machine. None at all if a row is faulty."""
    spec = request.spec
    say(Note("step", "reading the data sets", READING_SECONDS))
    for field, data in by_field(spec).items():
        if not is_here(data) and not is_missing(data):
            say(Note("untried", f"the rows of {field}.path {data.path!r}, because only a run downloads data sets"))
    try:
        if not all(map(is_here, spec.dataset.sets)):
            if spec.sft is not None:
                say(Note("untried", "the examples of spec.sft, because the training set is not on this machine"))
            for remark in check_files(spec):
                say(remark)
            return []
        return _examples(request, tokenizer, say)
    except ValueError as error:
        say(error)
        return []


def _examples(request: Request, tokenizer: Tokenizer | None, say: Say) -> list[Example]:
    spec = request.spec
    problems = read_problems(spec, request.pins, is_wanted=is_here)
    sets = [*problems.training, *problems.evaluation.values()]
    if tokenizer is None:
        warnings = check_problems(problems)
        data_sets = [DataSet(each, each.chosen or each.rows.numbers) for each in sets]
        sources = [*(each.source for each in problems.training), *problems.evaluation]
        chosen = list(map(_unrendered, data_sets, sources, strict=True))
    else:
        # These need transformers.
        from gvm_tasks.prompts.loading import prompts_of
        from gvm_tasks.prompts.prompt_set import by_source, remarks
        from gvm_tasks.prompts.vocabulary import check_tokens
        from gvm_trainer.records.resumed_prompts import resumed_prompts

        training, held_out = prompts_of(problems, tokenizer)
        # A set on the hub is not read here, and may hold out training prompts.
        is_complete = all(data.name in held_out for data in spec.evaluation.datasets if data.hold_out)
        if is_complete and request.resumed_run is not None:
            resumed_prompts(spec, RunDirectory(request.resumed_run), training, held_out, tokenizer, request.pins)
        if (num_vocab := num_embeddings(spec.model, tokenizer)) is not None:
            check_tokens([training, *held_out.values()], tokenizer, num_vocab=num_vocab)
        warnings = remarks(training, held_out)
        problems = replace(problems, evaluation={name: problems.evaluation[name] for name in held_out})
        sets = [*problems.training, *problems.evaluation.values()]
        parts = [part for prompt_set in (training, *held_out.values()) for part in by_source(prompt_set)]
        data_sets = [DataSet(part.problems, part.numbers, part) for part in parts]
        chosen = [[(part.problem_at(at), part[at]) for at in _evenly_spaced(range(len(part)))] for part in parts]
    examples: list[Example] = []
    tasks = map(Task, sets, _system_prompts(spec, problems), strict=True)
    by_name = {part.name: part for part in spec.reward.resolved_parts}
    for at, (task, pairs) in enumerate(zip(tasks, chosen, strict=True)):
        reward_parts = [by_name[name] for name in task.problems.rewards or spec.reward.deciding_first]
        for problem, prompt in pairs:
            row, deciding = task.row(problem), reward_parts[0]
            right, wrong = right_response(row, deciding), wrong_response(row, deciding, task)
            other = next((each.final for each in task.rows if row.final.casefold() not in each.final.casefold()), "")
            examples.append(Example(row, prompt, data_sets[at], at < len(problems.training), right, wrong, other))
        if task.problems.chosen is None or all(task.problems.rows is not each.rows for each in problems.training):
            warnings += task_warnings(task, reward_parts, has_environment=spec.environment is not None)
            for message in unstated_parts(task, reward_parts, is_new=request.trains and not request.resumes):
                say(message)
        if tokenizer is not None:
            warnings += itertools.islice(lost_text(task.problems, pairs, tokenizer), 1)
            evaluation_set = [*(None for _ in problems.training), *problems.evaluation][at]
            warnings += long_answers(spec, tokenizer, task, reward_parts[0], evaluation_set)
    for warning in warnings:
        say(warning)
    for fact in problems.facts():
        say(Note("shown", fact))
    if spec.environment is None:  # an episode's prompt also describes its tools
        first = examples[0]
        say(
            shown_prompt(first.where, first.prompt.token_ids, tokenizer)
            if tokenizer is not None
            else shown_messages(first.where, first.row.messages)
        )
    shows_tools = spec.environment is None and spec.dataset.show_tools is not False
    in_examples = spec.sft.columns if spec.sft and spec.sft.dataset is None else ()
    for problem_set, pairs in zip(problems.training, chosen, strict=False):
        has_tools = shows_tools and any(row_problem.tools for row_problem, _ in pairs)
        for note in unseen_columns(problem_set, in_examples, has_tools=has_tools):
            say(note)
    return examples


def _unrendered(data: DataSet, source: str) -> list[tuple[Problem, Prompt]]:
    sampled = filter(None, map(data.problems.at, _evenly_spaced(data.numbers)))
    return [(problem, data.problems.prompt(problem, source=source)) for problem in sampled]


def _system_prompts(spec: JobSpec, problems: JobProblems) -> list[str | None]:
    """The system prompt of each training set, and then of each evaluation set that was read."""
    sources = [data.source_in(spec.dataset) for data in problems.sets if data.name in problems.evaluation]
    datasets = [*spec.dataset.sets, *(spec.dataset if at is None else spec.dataset.sets[at] for at in sources)]
    return [dataset.system_prompt for dataset in datasets]


def _evenly_spaced(numbers: Sequence[int]) -> list[int]:
    return sorted({numbers[(len(numbers) - 1) * at // (_NUM_EXAMPLES - 1)] for at in range(_NUM_EXAMPLES) if numbers})


def unseen_columns(problems: Problems, in_examples: Sequence[str], *, has_tools: bool) -> Iterator[Note]:
    """Names the columns that reach neither the prompts nor the examples of `sft`, if there are any."""
    data = problems.data
    used = {"", VARIABLES_COLUMN, data.id_field, *(placeholder.column for placeholder in problems.placeholders)}
    used |= {name.partition(".")[0] for name in used if name}
    used |= {problems.images.image_field} if problems.images else set()
    used |= {TOOLS_COLUMN} if has_tools else set()
    named = [data.answer_field, *([data.prompt_field] if "{prompt}" in problems.template else [])]
    named += in_examples
    taken = {part.casefold() for name in named for part in (name, name.partition(".")[0])}
    if unseen := [name for name in problems.rows.columns if name not in used and name.casefold() not in taken][:50]:
        yield Note("shown", f"columns of {problems.rows.source} that the model does not see: {', '.join(unseen)}")
