"""The whole form that a prompt asks for: the form of the answer, after any tags for reasoning."""

import re
from typing import NamedTuple

from gvm_checks.dry_run.task.forms import BARE, BOX, Form
from gvm_checks.dry_run.task.sample import TaskRow

_SHOWN_TAG = re.compile(r"(?s)<(think)>|<(\w{2,30})>.{0,200}?</\2>")


class Layout(NamedTuple):
    """A response, apart from its answer and its reasoning."""

    answer: Form
    reasoning: Form | None = None
    """The section for reasoning, which comes first. Without one, any reasoning stands before the answer's form."""

    def around(self, answer: str, reasoning: str = "") -> str:
        """A response with this answer."""
        if self.reasoning is not None:
            return self.reasoning.around(reasoning or "Let me see.") + self.answer.around(answer)
        separator = " " if self.answer == BARE else "\n"
        return (reasoning and reasoning + separator) + self.answer.around(answer)


def asked_layouts(row: TaskRow) -> list[Layout]:
    """The ways of following the row's prompt, which differ in white space. Empty if it asks for no form."""
    names = ("".join(groups) for groups in _SHOWN_TAG.findall(row.text))
    if not (tag := next((name for name in names if not (row.form and f"<{name}>" in row.form.before)), "")):
        return [Layout(row.form)] if row.form else []
    layouts = []
    for form in [row.form] if row.form else [BARE, BOX]:
        tall = Form(form.before.replace(">", ">\n", 1), form.after.replace("</", "\n</"))
        layouts += [Layout(form, Form(f"<{tag}>", f"</{tag}>{gap}")) for gap in ("\n", "")]
        layouts.append(Layout(tall, Form(f"<{tag}>\n", f"\n</{tag}>\n")))
    return layouts
