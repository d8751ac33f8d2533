"""Chooses the pattern that finds a response's answer, and tells the model a form if its prompt asks for none."""

import re
from collections import Counter

from gvm_checks.dry_run.task.forms import BARE, BOX, Form, pattern_for
from gvm_checks.dry_run.task.parts import is_array
from gvm_checks.dry_run.task.sample import CHANCE, Task
from gvm_tasks.rewards.math.answers import readings

IN_A_BOX = r"Please reason step by step, and put your final answer within \boxed{}."
_OTHERWISE = "Unless the question asks for another form,"


def math_form(task: Task) -> tuple[str, str]:
    """Pattern and instruction for `math`, which only needs a pattern for a form that it does not know."""
    forms = requested_forms(task)
    is_known = all("7" in (text.strip("()") for text in readings(f"So.\n{form.around('7')}")) for form in forms)
    instruction = IN_A_BOX if set(forms) <= {BOX} else rf"{_OTHERWISE} put your final answer within \boxed{{}}."
    return "" if is_known else marked_pattern(task), instruction * _is_open(task)


def marked_pattern(task: Task) -> str:
    """The pattern that finds an answer after the instruction of `math_form`."""
    return pattern_for([*requested_forms(task), *[BOX] * _is_open(task)])


def exact_form(task: Task) -> tuple[str, str]:
    """Pattern and instruction for `exact`. A last line can follow whatever else the prompts may ask for."""
    forms, labels = requested_forms(task), [] if any(map(is_array, task.rows)) else task.labels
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


def requested_forms(task: Task) -> list[Form]:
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
