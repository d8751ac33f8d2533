"""Compares answers with the most tokens that the servers sample."""

from collections.abc import Iterator

from gvm_api.errors import SpecProblem
from gvm_api.spec import JobSpec
from gvm_api.spec.reward import RewardPart
from gvm_checks.dry_run.task.answers import accepted_forms
from gvm_checks.dry_run.task.forms import BARE
from gvm_checks.dry_run.task.sample import Task
from gvm_checks.dry_run.tokenizer import Tokenizer
from gvm_tasks.rewards.built_in import references
from gvm_tasks.rewards.exact import expected_texts
from gvm_tasks.rewards.math.answers import expected_answer


def long_answers(
    spec: JobSpec, tokenizer: Tokenizer, task: Task, part: RewardPart, evaluation_set: str | None
) -> Iterator[SpecProblem]:
    """A warning that counts the rows whose shortest correct response does not fit, for a built-in reward."""
    problems, (field, limit) = task.problems, _limit(spec, evaluation_set)
    if not (part.is_built_in and part.needs_answer) or problems.first_object:
        return

    def tokens_for(text: str) -> int:
        """A word often takes fewer tokens after a space. A response needs no end token, unless the reward says so."""
        lengths = (len(tokenizer.encode(space + text.strip(), add_special_tokens=False)) for space in ("", " "))
        return min(lengths) + spec.reward.require_finished

    forms = (accepted_forms(part) if part.pattern else []) or [BARE]
    needed: dict[int, int] = {}
    num_rows = 0
    for problem in [row.problem for row in task.rows] if problems.images else problems:  # images are slow to read
        num_rows += 1
        texts = [form.around(text) for text in _spellings(problem.answer, part) for form in forms]
        if any(len(text.encode(errors="replace")) + 2 <= limit for text in texts):  # a token has a byte
            continue
        if (fewest := min(map(tokens_for, texts), default=0)) > limit:
            needed[problem.number] = fewest
    if needed:
        tried = " tried" if problems.images else ""
        has_others = spec.sft or spec.algorithm.teacher or spec.environment
        has_one_reward = not has_others and len(spec.dataset.sets) == len(spec.reward.resolved_parts) == 1
        yield SpecProblem(
            field,
            f"{limit:,} is too few for the answer in {len(needed):,} of {num_rows:,} rows{tried}, first "
            f"{problems.rows.where(next(iter(needed)))}, so the reward {part.type} accepts no response to them",
            f"raise it to at least {max(needed.values())}, which the longest answer needs, or remove these rows",
            is_proved=len(needed) == num_rows and evaluation_set is None and has_one_reward,
        )


def _limit(spec: JobSpec, evaluation_set: str | None) -> tuple[str, int]:
    """The field that limits the responses, and its value. An evaluation set may have its own."""
    for at, data in enumerate(spec.evaluation.datasets):
        if data.name == evaluation_set and data.max_response_tokens:
            return f"spec.evaluation.datasets[{at}].maxResponseTokens", data.max_response_tokens
    return "spec.rollout.maxResponseTokens", spec.rollout.max_response_tokens


def _spellings(answer: object, part: RewardPart) -> set[str]:
    """The texts that count as the answer. For a worked solution, that includes its result alone."""
    if part.type == "exact":
        return {text for reference in references(answer) for text in expected_texts(reference)}
    return {expected_answer(reference) for reference in references(answer)}
