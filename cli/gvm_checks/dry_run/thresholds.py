"""Looks for a wrong answer that a user's reward accepts. Finding none proves nothing, so it derives no threshold."""

import re
import string
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from gvm_api.errors import SpecProblem
from gvm_api.spec.reward import RewardPart
from gvm_api.wording import quoted
from gvm_checks.dry_run.episodes import REASONING, Attempt, ResponseKind, answer_text, made_up_attempt
from gvm_checks.dry_run.findings import Note
from gvm_checks.dry_run.prompts import Example
from gvm_checks.dry_run.task.answers import USUAL_FORMS
from gvm_checks.dry_run.task.forms import BARE, BOX, Form
from gvm_checks.dry_run.task.sample import TaskRow
from gvm_checks.dry_run.writer import Writer
from gvm_tasks.rewards import Verdict, Verifier
from gvm_tasks.rewards.math.answers import inside_tags

_USUAL_FORMS = (*USUAL_FORMS, Form("#"))
_SHOWN_TAG = re.compile(r"(?s)<(think)>|<(\w{2,30})>.{0,200}?</\2>")
_OTHER_CHARACTERS = str.maketrans(
    string.digits + string.ascii_lowercase + string.ascii_uppercase,
    "9876543210" + string.ascii_lowercase[::-1] + string.ascii_uppercase[::-1],
)


class Scored(NamedTuple):
    """A made-up response, after the value of the part that decides."""

    value: float
    attempt: Attempt
    verdict: Verdict

    @property
    def text(self) -> str:
        """The response and its value, for a message."""
        return f"{quoted(self.attempt.rollout.text, 100)} gets {self.value:g}"


class Pair(NamedTuple):
    """Two responses that only differ in their answer."""

    right: Scored
    wrong: Scored
    form: Form

    @property
    def is_told_apart(self) -> bool:
        """Whether the right one gets more."""
        return self.right.value > self.wrong.value


async def judged_pairs(
    verifier: Verifier, part: RewardPart, writer: Writer, example: Example
) -> tuple[list[Pair], list[Pair]]:
    """Pairs in the form that the prompt asks for, and if the reward tells none of them apart, in the usual forms."""
    scored = partial(_scored, verifier, part, writer, example)

    async def pairs_of(answer: str, form: Form) -> list[Pair]:
        if (right := await scored("in the form", form.around(answer))) is None:
            return []
        wrong = await scored("wrong", form.around(_unlike(answer)))
        if wrong is None and example.other_final:  # the reward may fail on a text that is no possible answer
            wrong = await scored("wrong", form.around(example.other_final))
        if wrong is None or wrong.value >= right.value:
            return [Pair(right, wrong, form)] if wrong else []
        near = await scored("wrong", form.around(answer[:-1] + ("2" if answer.endswith("1") else "1")))
        # A near miss that gets all is within the reward's tolerance.
        return [Pair(right, each, form) for each in (wrong, near) if each and each.value < right.value]

    async def pairs_in(forms: Sequence[Form]) -> list[Pair]:
        # Where the column has a worked solution, the reward may expect its result, or all of it.
        answers = dict.fromkeys(filter(None, [example.row.final, inside_tags(answer_text(example))]))
        return [pair for answer in answers for form in forms for pair in await pairs_of(answer, form)]

    forms = list(_asked_forms(example.row))
    asked = await pairs_in(forms)
    if any(pair.is_told_apart for pair in asked):
        return asked, []
    return asked, await pairs_in([form for form in _USUAL_FORMS if form not in forms])


async def plausible_miss(verifier: Verifier, part: RewardPart, writer: Writer, pair: Pair) -> Scored | None:
    """Another row's answer in the pair's form, if it gets more than the pair's wrong answer and less than the right.

    A pair's wrong answer is gibberish. Under a reward for similarity, a model's real mistakes get far more than that.
    """
    example = pair.right.attempt.example
    if not (example.other_final and pair.is_told_apart):
        return None
    miss = await _scored(verifier, part, writer, example, "wrong", pair.form.around(example.other_final))
    return miss if miss and pair.wrong.value < miss.value < pair.right.value else None


async def _scored(
    verifier: Verifier, part: RewardPart, writer: Writer, example: Example, kind: ResponseKind, response: str
) -> Scored | None:
    attempt = made_up_attempt(example, response, kind, writer, is_episode=False)
    verdict = await verifier.score(replace(example.prompt, rewards=(part.name,)), attempt.rollout)
    value = verdict.parts.get(part.name, verdict.reward)
    return None if value is None else Scored(value, attempt, verdict)


def confusion(pairs: Sequence[Pair], part: RewardPart, field: str, *, inputs: str) -> Note | SpecProblem | None:
    """A warning if the part tells none of these pairs apart. Only a remark if it may need what cannot be made up.

    `inputs` says what the parameters get of a function that has given all responses the same value.
    """
    if any(pair.is_told_apart for pair in pairs):
        return None
    right, wrong, _ = pairs[0]
    reason = f"a right answer gets no more than a wrong one: {right.text}, and {wrong.text}"
    row = right.attempt.example.row
    if row.kind == "open" or not (inputs or part.accepts(wrong.value) or len(list(_asked_forms(row))) == 1):
        return Note("shown", f"among the made-up responses, {reason}; try real ones with gvm score --job")
    reason += f", as do all made-up responses ({inputs})" if inputs else ""
    fix = "unless it needs more than the row's answer, correct the reward, or ask for its form in the prompt"
    return SpecProblem(field, reason, f"{fix}; gvm score --job tries other responses")


def accepted_wrong_answer(pairs: Sequence[Pair], part: RewardPart, field: str) -> SpecProblem | None:
    """A proved warning if the threshold accepts an answer that the reward has noticed to be wrong."""
    wrong = max((pair.wrong for pair in pairs if pair.is_told_apart), key=lambda each: each.value, default=None)
    if wrong is None or not part.accepts(wrong.value):
        return None
    reason = f"{part.threshold:g} makes wrong answers count as correct, also in the accuracy: {wrong.text}"
    fix = "set it to the lowest reward of a correct response, or let a part that only judges the answer decide"
    return SpecProblem(f"{field}.acceptThreshold", reason, f"{fix} (acceptBy)", is_proved=True)


def _asked_forms(row: TaskRow) -> Iterator[Form]:
    """The form of the answer, after any tags for reasoning that the prompt shows, with the usual white space."""
    names = ("".join(groups) for groups in _SHOWN_TAG.findall(row.text))
    if not (tag := next((name for name in names if not (row.form and f"<{name}>" in row.form.before)), "")):
        yield from filter(None, [row.form])
        return
    for before, after in [row.form] if row.form else [BARE, BOX]:
        yield from (Form(f"<{tag}>{REASONING}</{tag}>{gap}{before}", after) for gap in ("\n", ""))
        yield Form(f"<{tag}>\n{REASONING}\n</{tag}>\n" + before.replace(">", ">\n", 1), after.replace("</", "\n</"))


def _unlike(answer: str) -> str:
    """A wrong answer of the same length, so that a length penalty treats both alike."""
    other = answer.translate(_OTHER_CHARACTERS)
    return "x" * len(answer) if other == answer else other
