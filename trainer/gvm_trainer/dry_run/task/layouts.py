"""The whole form that a prompt asks for: the form of the answer, and the sections around it, such as reasoning tags."""

import re
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from gvm_trainer.dry_run.task.forms import BARE, BOX, Form
from gvm_trainer.dry_run.task.sample import Task, TaskRow

_THOUGHT = "Let me see."
_REASONING = re.compile(r"(?i)think|thought|reason|scratch|analy|expla|rational|work|steps?\b|reflect")
_NO_SECTION = re.compile(r"(?i)tool|function|search|information|context|document|question|example|instruction|image")
_OPENING = re.compile(r"<(?P<bar>\|?)(?P<begin>begin|start)?(?P<name>[^\W\d][\w-]{0,30})(?P=bar)>|\[(\w{2,30})\]")
_LABEL = re.compile(r"(?i)\b(?:reasoning|thoughts?|explanation|analysis|rationale): ")
_JSON_KEY = re.compile(r"""[{,]\s*["'](\w+)["']\s*:""")
_NUM_COMPARED = 20


class Layout(NamedTuple):
    """A response, apart from its answer and its reasoning."""

    answer: Form
    reasoning: Form | None = None
    """The section for reasoning, which comes first. Without one, any reasoning stands before the answer's form."""

    def around(self, answer: str, reasoning: str = "") -> str:
        """A response with this answer."""
        if self.reasoning is not None:
            return self.reasoning.around(reasoning or _THOUGHT) + self.answer.around(answer)
        separator = " " if self.answer == BARE else "\n"
        return (reasoning and reasoning + separator) + self.answer.around(answer)


def asked_layouts(row: TaskRow, task: Task) -> list[Layout]:
    """The ways of following the row's prompt, which differ in white space and order. Empty if it asks for no form."""
    if row.form and row.form.before.startswith('{"'):
        return [_json_layout(row.form, row.text)]
    sections = list(dict.fromkeys(_sections(row, task)))
    layouts: list[Layout] = []
    for form in [row.form] if row.form else [BARE, BOX] if sections else []:
        # A prompt may name the answer first, and still mean it to come last.
        num_before = sum(row.text.find(each.before) < row.text.find(form.before[:4]) for each in sections)
        for at in dict.fromkeys([len(sections), num_before or len(sections)]):
            layouts += [_joined(sections[:at], form, sections[at:], gap) for gap in ("\n", "", " ")]
            spread = [_on_own_lines(each) for each in sections]
            tall = _joined(spread[:at], _on_own_lines(form), spread[at:], "\n")
            if tall not in layouts:
                layouts += [tall, tall._replace(answer=Form(tall.answer.before, tall.answer.after + "\n"))]
    return list(dict.fromkeys(layouts))


def _sections(row: TaskRow, task: Task) -> Iterator[Form]:
    """The marks of the other sections. Tags around a part of the question have another text in each row."""
    others = [other.text for other in task.rows[:_NUM_COMPARED] if other.text != row.text]
    answer = row.form.around(" ") if row.form else ""
    for mark in _OPENING.finditer(row.text):
        opening, name = mark[0], mark["name"] or mark[4]
        closing = opening.replace(mark["begin"], "end", 1) if mark["begin"] else f"{opening[0]}/{opening[1:]}"
        if opening in answer or _NO_SECTION.search(name):
            continue
        content, is_closed, _ = row.text[mark.end() :].partition(closing)
        is_shown = bool(is_closed) and any(opening + content + closing in other for other in others)
        if is_shown or (_REASONING.search(name) and (is_closed or opening == "<think>")):
            yield Form(opening, closing)
    if row.form and row.form.before.endswith(": "):
        yield from (Form(label) for label in _LABEL.findall(row.text) if label != row.form.before)


def _on_own_lines(form: Form) -> Form:
    """The form with line breaks inside its outer tags, if it has any."""
    if not form.after.endswith(">"):
        return form
    return Form(form.before.replace(">", ">\n", 1), "\n<".join(form.after.rsplit("<", 1)))


def _joined(before: Sequence[Form], answer: Form, after: Sequence[Form], gap: str) -> Layout:
    if not before:
        return Layout(answer)
    gap = gap if all(section.after for section in before) else "\n"
    first, *further = before
    start = "".join(gap + section.around(_THOUGHT) for section in further) + gap
    end = "".join(gap + section.around(_THOUGHT) for section in after)
    return Layout(Form(answer.before, answer.after + end), Form(first.before, first.after + start))


def _json_layout(form: Form, prompt: str) -> Layout:
    key = next((key for key in _JSON_KEY.findall(prompt) if _REASONING.search(key) and key not in form.before), None)
    if key is None:
        return Layout(form)
    return Layout(Form(form.before.removeprefix("{"), form.after), Form(f'{{"{key}": "', '", '))
