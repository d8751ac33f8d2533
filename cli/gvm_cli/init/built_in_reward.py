"""Chooses `math` or `exact` if the answers justify it, with the pattern and the instruction that the prompts need."""

import re
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import replace

from gvm_api.figures.wording import quoted
from gvm_api.spec.reward import Difference
from gvm_cli.init.answer_form import IN_A_BOX, as_fallback, exact_form, math_form, requested_forms, with_choice_texts
from gvm_cli.init.correction import correct_reward_plan
from gvm_cli.init.plan import ANSWER_PARTS, DataPlan, RewardPlan
from gvm_trainer.dry_run.task.answer_kinds import AnswerKind
from gvm_trainer.dry_run.task.form_requests import recurring_sentence
from gvm_trainer.dry_run.task.forms import BARE
from gvm_trainer.dry_run.task.labels import labels_in, offered_labels
from gvm_trainer.dry_run.task.sample import Task, TaskRow
from gvm_trainer.prompts.cells import ALTERNATIVES, ITEMS
from gvm_trainer.rewards.built_in import references
from gvm_trainer.rewards.exact import comparable, expected_texts
from gvm_trainer.rewards.math.answers import single_letter

_LAST_NUMBER = r"(-?\d+(?:\.\d+)?)\D*$"
_SYMBOLS = re.compile(r"(?=.*[A-Za-z][\d()=#@+[\]]+[A-Za-z])[!-~]+")
"""A string such as a chemical formula or a key, in which a letter's case has a meaning."""
_TASKS_ABOUT: dict[Difference, re.Pattern[str]] = {
    "case": re.compile(
        r"(?i)(?:upper|lower|title|camel|snake|swap)[ _-]?case|capitali[sz]|\bcapitals\b|case.sensitive"
    ),
    "fullStop": re.compile(r"(?i)punctuat"),
}
_NAMES: dict[Difference, str] = {"case": "letter case", "fullStop": "a final full stop", "order": "order"}
_ALL_PARTS = "If the answer has several parts, give all of them, separated by commas."
_OTHERWISE = "For another reward, give --reward math, exact or module:function, or the URL of a service."


def built_in_reward(option: str, data: DataPlan, can_be_told: Callable[[str], bool]) -> RewardPlan:
    """The plan for the type in `option`, or if that is empty, for the type that the answers justify.

    Raises:
        ValueError: the answers justify no built-in reward, or it would misjudge most rows.
    """
    rows = data.task.rows if data.task else []
    reward_type, why = (
        (option, "") if option else _justified_type(rows, data.answer.removesuffix(ITEMS).removesuffix(ALTERNATIVES))
    )
    pattern, instruction = math_form(rows) if reward_type == "math" else exact_form(rows, is_told=not option)
    instruction, ignore = with_choice_texts(instruction, rows), _harmless_differences(reward_type, rows)
    notes = [f"If an answer has several parts, {ANSWER_PARTS[data.parts]}."] if data.parts else []
    if data.parts in ("all", "ordered") and can_be_told(_ALL_PARTS):
        instruction = f"{instruction} {_ALL_PARTS}".strip()
    if instruction and not can_be_told(instruction):
        are_numbers = instruction == IN_A_BOX and all(re.fullmatch(r"-?\d+(\.\d+)?", row.final) for row in rows)
        pattern, instruction = _LAST_NUMBER if are_numbers else pattern, ""
        result = "the last number of a response counts" if are_numbers else "the form of its answers is not known"
        notes.append(f"The model's tokenizer cannot spell an instruction, so {result}; reward.pattern changes that.")
    elif forms := requested_forms(rows):
        examples = ["the answer alone" if form == BARE else f'"{form.around("…")}"' for form in forms]
        notes.append(f"Prompts ask for {' or '.join(examples)}.")
    elif rows:
        notes.append("It is unknown which form of the answer the prompts ask for, if any.")
    unread = _unread_sentence(data.task) if data.task and instruction and reward_type == "exact" else ""
    if unread or (instruction and data.task and data.task.unclear_request):
        instruction = as_fallback(instruction)
    plan = RewardPlan(
        type=reward_type,
        pattern=pattern,
        instruction=instruction,
        ignore=[*ignore, "order"] if data.parts == "all" else ignore,
        require_order={"ordered": True, "alternatives": False}.get(data.parts),
        note=why,
    )
    if data.task and not option:
        plan = correct_reward_plan(plan, data.task)
    if instruction:
        notes.append(f'The model is told: "{instruction}"')
    elif plan.type == "exact" and not plan.pattern:
        notes.append("The whole response must be the answer.")
    if unread:
        notes.append(f"If {quoted(unread, 160)} asks for a form of the answer, set reward.pattern.")
    if plan.ignore:
        notes.append(f"The reward ignores {' and '.join(_NAMES[difference] for difference in plan.ignore)}.")
    notes.insert(0, f"The reward is {plan.type}{plan.note}.")
    if not option:
        notes.append(_OTHERWISE)
    return replace(plan, note=" ".join(notes))


def _unread_sentence(task: Task) -> str:
    """A sentence that most questions share, unless their form is known, is a label, or has a warning already."""
    is_settled = task.labels or task.unclear_request or requested_forms(task.rows)
    return "" if is_settled else recurring_sentence([_question(row) for row in task.rows])


def _question(row: TaskRow) -> str:
    return "\n".join(message["content"] for message in row.messages if message["role"] == "user")


def _justified_type(rows: Sequence[TaskRow], column: str) -> tuple[str, str]:
    """The type of reward, and the end of a sentence that gives the evidence."""
    if not rows:
        return "math", ", which assumes that the answers are mathematics"
    if 2 * len(unequal := [row for row in rows if not row.kind.is_comparable]) >= len(rows):
        raise ValueError(_refusal(unequal, len(rows), column))
    words = [row for row in rows if row.kind == AnswerKind.PLAIN]
    others = [row for row in rows if row.kind != AnswerKind.MATHEMATICS]
    if not others and all(labels_in(row.final) and offered_labels(row.text) for row in rows):
        return "math", ", which also reads the labels of choices"
    if not others:
        return "math", ", because the answers are mathematics"
    if len(rows) - len(others) > len(words):
        such_as = f"not numbers or formulas, such as {str(others[0].problem.answer)[:40]!r}"
        return "math", f", although {len(others)} of {len(rows)} answers are {such_as}"
    if 2 * sum(row.final not in expected_texts(references(row.problem.answer)[0]) for row in words) > len(words):
        return "math", ", because it finds the final answer in each row's solution"
    return "exact", f", because the answers are {AnswerKind.PLAIN}, such as {words[0].final[:40]!r}"


def _refusal(unequal: Sequence[TaskRow], num_rows: int, column: str) -> str:
    ((kind, _),) = Counter(row.kind for row in unequal).most_common(1)
    answer = next(row.problem.answer for row in unequal if row.kind == kind)
    entry = f" (such as {column}.{next(iter(answer))})" if isinstance(answer, dict) else ""
    alternative = f"give --answer-field if the final answers are elsewhere{entry}"
    if kind in (AnswerKind.TESTS, AnswerKind.CODE):
        alternative = "start from examples/unit_tests, which runs code in a sandbox"
    return (
        f"--reward: column {column!r} has {kind}, such as {str(answer)[:60]!r}, and no built-in reward can judge "
        f"{len(unequal)} of the {num_rows} rows tried; give --reward module:function or the URL of a service, or "
        f"{alternative}. If responses must equal this text, give --reward exact"
    )


def _harmless_differences(reward_type: str, rows: Sequence[TaskRow]) -> list[Difference]:
    """The differences that neither tell two answers apart nor are what the task is about."""
    if reward_type == "math":
        are_letters = 2 * sum(bool(single_letter(row.final) and row.choices) for row in rows) > len(rows)
        return ["case"] if are_letters else []
    if 2 * sum(row.kind.is_comparable for row in rows) <= len(rows):
        return []
    answers = {row.final for row in rows}
    harmless = [
        difference
        for difference, topic in _TASKS_ABOUT.items()
        if len({comparable(answer, [difference]) for answer in answers}) == len(answers)
        and 2 * sum(bool(topic.search(" ".join(row.problem.texts))) for row in rows) <= len(rows)
    ]
    is_about_case = 2 * len(answers) > len(rows) and 2 * sum(map(_needs_its_case, rows)) > len(rows)
    are_symbols = 4 * sum(bool(_SYMBOLS.fullmatch(row.final)) for row in rows) > len(rows)
    return [difference for difference in harmless if not (difference == "case" and (is_about_case or are_symbols))]


def _needs_its_case(row: TaskRow) -> bool:
    """Whether the answer has capitals inside a word, or the prompt contains it in another case only."""
    is_recased = row.final not in row.text and row.final.casefold() in row.text.casefold()
    return is_recased or bool(re.search(r"[a-z][A-Z]", row.final))
