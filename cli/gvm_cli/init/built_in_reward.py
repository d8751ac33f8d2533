"""Chooses `math` or `exact` if the answers justify it, with the pattern and the instruction that the prompts need."""

import re
from collections import Counter
from collections.abc import Callable
from dataclasses import replace

from gvm_api.errors import SpecProblem
from gvm_api.spec import RewardSpec
from gvm_api.spec.reward import Difference
from gvm_api.wording import quoted
from gvm_checks.dry_run.task.answers import misjudged_rows
from gvm_checks.dry_run.task.forms import BARE, BOX, Form, pattern_for
from gvm_checks.dry_run.task.parts import is_array
from gvm_checks.dry_run.task.sample import CHANCE, Task
from gvm_cli.init.plan import ANSWER_PARTS, DataPlan, RewardPlan
from gvm_cli.init.question import OpenQuestionError
from gvm_tasks.rewards.built_in import references
from gvm_tasks.rewards.exact import comparable, expected_texts
from gvm_tasks.rewards.math.answers import readings, single_letter

_NUMBER, _LAST_NUMBER = re.compile(r"-?\d+(?:\.\d*[1-9])?"), r"(-?\d+(?:\.\d+)?)\D*$"
_SYMBOLS = re.compile(r"[a-z][A-Z]|^\S*[A-Za-z][\d()=#@+[\]]+[A-Za-z]\S*$")
"""A string such as a chemical formula or a key, in which a letter's case has a meaning."""
_NAMES: dict[Difference, str] = {"case": "letter case", "fullStop": "a final full stop", "order": "order"}
_ALL_PARTS = "If the answer has several parts, give all of them, separated by commas."
_OWN = "give --reward module:function or the URL of a service"
_IN_A_BOX = r"Please reason step by step, and put your final answer within \boxed{}."
_OTHERWISE = "Unless the question asks for another form,"


def built_in_reward(option: str, data: DataPlan, can_be_told: Callable[[str], bool]) -> RewardPlan:
    """The plan for the type in `option`, or if that is empty, for the type that the answers justify.

    Raises:
        OpenQuestionError: the answers justify no built-in reward, or it would misjudge most rows.
        ValueError: it would pay copies of the questions.
    """
    if (task := data.task) is None:
        plan = RewardPlan(type=option or "math", instruction=_IN_A_BOX * (option != "exact"), note="")
    else:
        plan = _with_form(option or _justified_type(task), task, is_named=bool(option))
        plan = plan if option else replace(plan, note=f", for answers such as {quoted(task.rows[0].final, 40)}")
    plan = replace(plan, require_order={"ordered": True, "alternatives": False}.get(data.parts))
    plan = replace(plan, ignore=[*plan.ignore, "order"]) if data.parts == "all" else plan
    if data.parts in ("all", "ordered") and can_be_told(_ALL_PARTS):
        plan = replace(plan, instruction=f"{plan.instruction} {_ALL_PARTS}".strip())
    if task and plan.instruction and not can_be_told(plan.instruction):
        are_numbers = plan.instruction == _IN_A_BOX and all(_NUMBER.fullmatch(row.final) for row in task.rows)
        result = "the last number of a response counts" if are_numbers else "the form of its answers is not known"
        note = f". The model's tokenizer cannot spell an instruction, so {result}; reward.pattern changes that"
        plan = replace(plan, pattern=_LAST_NUMBER if are_numbers else plan.pattern, instruction="", note=note)
    return _with_note(_tried(plan, task) if task and not option else plan, data)


def _justified_type(task: Task) -> str:
    rows = task.rows
    if 2 * len(unequal := [row for row in rows if row.kind == "open"]) >= len(rows):
        doubt = [
            f"a correct response may differ from the answer {task.where(unequal)}:",
            f"  {task.problems.data.answer_field}: {quoted(unequal[0].problem.answer, 160)}",
            f"For sentences, objects or programs, {_OWN}; examples/unit_tests runs code in a sandbox.",
            "If the final answers are in another column, or in an entry such as NAME.ENTRY, give --answer-field.",
        ]
        raise OpenQuestionError("--reward", doubt, {"exact": "a response must equal this text"})
    words = [row for row in rows if row.kind == "plain"]
    in_solutions = [row for row in words if row.final not in expected_texts(references(row.problem.answer)[0])]
    is_mathematics = 2 * sum(row.kind == "mathematics" for row in rows) > len(rows)
    return "math" if is_mathematics or 2 * len(in_solutions) > len(words) else "exact"


def _with_form(reward_type: str, task: Task, *, is_named: bool) -> RewardPlan:
    rows = task.rows
    pattern, instruction = _math_form(task) if reward_type == "math" else _exact_form(task)
    if reward_type == "exact" and is_named and not _requested_forms(task):  # the user's prompts stay as they are
        pattern, instruction = "", ""
    if 2 * sum(row.final in row.choices.values() and row.final not in row.choices for row in rows) > len(rows):
        instruction = f"Give the text of the correct choice, not its letter. {instruction}".strip()
    are_letters = 2 * sum(bool(single_letter(row.final) and row.choices) for row in rows) > len(rows)
    ignore: list[Difference] = ["case"] if are_letters else []
    ignore = _harmless_differences(task) if reward_type == "exact" else ignore
    return RewardPlan(type=reward_type, pattern=pattern, instruction=instruction, ignore=ignore, note="")


def _harmless_differences(task: Task) -> list[Difference]:
    """The differences that neither tell two answers apart, nor are all that an answer adds to its prompt."""
    rows, answers = task.rows, {row.final for row in task.rows}
    changed = [] if task.labels else [row for row in rows if row.final not in row.text]
    counts: dict[Difference, int] = {
        "case": sum(row.final.casefold() in row.text.casefold() for row in changed)
        + sum(bool(_SYMBOLS.search(row.final)) or row.kind == "open" for row in rows),
        "fullStop": sum(row.final.endswith(".") for row in changed),
    }
    return [
        difference
        for difference, count in counts.items()
        if 4 * count <= len(rows) and len({comparable(answer, [difference]) for answer in answers}) == len(answers)
    ]


def _tried(plan: RewardPlan, task: Task) -> RewardPlan:
    """The plan if it judges most rows rightly, and pays no wrong response. Otherwise plain numbers count as text."""
    if (fault := _main_fault(plan, task)) is None:
        return plan
    ignore: list[Difference] = ["fullStop", "order"] if "order" in plan.ignore else ["fullStop"]
    exact = replace(plan, type="exact", pattern=plan.pattern or _marked_pattern(task), ignore=ignore)
    if all(_NUMBER.fullmatch(row.final) for row in task.rows) and not _main_fault(exact, task):
        return replace(exact, note=f", because {fault.reason}")
    if fault.is_proved:  # validate would refuse the job, so there is nothing to offer
        raise ValueError(f"--reward: {fault.reason}; remove such rows, give --answer-parts for lists, or {_OWN}")
    doubt = [f"{fault.reason}.", f"To avoid that, {_OWN}."]
    raise OpenQuestionError("--reward", doubt, {plan.type: "use it all the same"})


def _main_fault(plan: RewardPlan, task: Task) -> SpecProblem | None:
    fields = {"type": plan.type, "pattern": plan.pattern, "ignore": plan.ignore, "requireOrder": plan.require_order}
    part = RewardSpec.model_validate({name: value for name, value in fields.items() if value or value is False})
    faults = () if task.problems.first_object else misjudged_rows(part.deciding, task)
    return next((fault for rows, fault in faults if fault.is_proved or 2 * len(rows) > len(task.rows)), None)


def _with_note(plan: RewardPlan, data: DataPlan) -> RewardPlan:
    notes = [f"The reward is {plan.type}{plan.note}."]
    if data.parts:
        notes.append(f"If an answer has several parts, {ANSWER_PARTS[data.parts]}.")
    if data.task and (forms := _requested_forms(data.task)):
        notes.append(f"Prompts ask for {' or '.join(quoted(form.around('…'), 60) for form in forms)}.")
    if plan.instruction:
        notes.append(f'The model is told: "{plan.instruction}" If prompts ask for another form, set reward.pattern.')
    elif plan.type == "exact" and not plan.pattern:
        notes.append("The whole response must be the answer.")
    if plan.ignore:
        notes.append(f"The reward ignores {' and '.join(_NAMES[difference] for difference in plan.ignore)}.")
    return replace(plan, note=" ".join(notes))


def _math_form(task: Task) -> tuple[str, str]:
    """Pattern and instruction for `math`, which only needs a pattern for a form that it does not know."""
    forms = _requested_forms(task)
    is_known = all("7" in (text.strip("()") for text in readings(f"So.\n{form.around('7')}")) for form in forms)
    instruction = _IN_A_BOX if set(forms) <= {BOX} else rf"{_OTHERWISE} put your final answer within \boxed{{}}."
    return "" if is_known else _marked_pattern(task), instruction * _is_open(task)


def _marked_pattern(task: Task) -> str:
    """The pattern that finds an answer after the instruction of `_math_form`."""
    return pattern_for([*_requested_forms(task), *[BOX] * _is_open(task)])


def _exact_form(task: Task) -> tuple[str, str]:
    """Pattern and instruction for `exact`. A last line can follow whatever else the prompts may ask for."""
    forms, labels = _requested_forms(task), [] if any(map(is_array, task.rows)) else task.labels
    listed = ("; " if "," in "".join(labels) else ", ").join(labels)
    if not _is_open(task):
        return pattern_for(forms), ""
    if forms:
        return pattern_for([*forms, BARE]), f"{_OTHERWISE} reply with the answer, and nothing else."
    if _share_a_sentence(task):
        expected = f"exactly one of these: {listed}" if listed else "the answer."
        return pattern_for([Form("Answer: "), BARE]), f'End with the line "Answer: X", where X is {expected}'
    if listed:
        return "", f"Reply with exactly one of these, and nothing else: {listed}"
    return "", "Reply with the answer, and nothing else."


def _requested_forms(task: Task) -> list[Form]:
    """The forms that the prompts ask for, the most common first."""
    return [form for form, _ in Counter(row.form for row in task.rows if row.form).most_common()]


def _is_open(task: Task) -> bool:
    """Whether more than a few prompts leave the form of the answer open."""
    return sum(not row.form for row in task.rows) > CHANCE * len(task.rows)


def _share_a_sentence(task: Task) -> bool:
    """Whether most rows have the same sentence, which may be an instruction."""
    texts = (message["content"] for row in task.rows for message in row.messages if message["role"] == "user")
    counts = Counter(
        sentence for text in texts for sentence in set(re.split(r"(?<=[.?!\u0e00-\u0e7f])\s|[。？！।\n]", text))
    )
    return any(len(sentence) > 10 and count > max(1, len(task.rows) / 2) for sentence, count in counts.items())
