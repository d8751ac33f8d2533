"""A finding about a run's health, and its text in messages."""

import re
from collections.abc import Sequence
from functools import partial
from typing import Self

from pydantic import Field
from pydantic.json_schema import SkipJsonSchema

from gvm_api.base import Contract

RESUME = "gvm resume RUN"
"""Begins a command in a finding's advice."""
NO_FINDINGS = "NoFindings"
"""Takes the place of a finding's reason in a healthy run."""


class Finding(Contract):
    """A fault that a run's records show."""

    reason: str
    """The fault in one word, for scripts, e.g. SameAnswer."""

    summary: str
    """The fault in a few words."""

    evidence: str
    """The figures that show it."""

    advice: str
    """What to try next."""

    example: str = ""
    """An excerpt of the training data, which only those who may read samples get to see."""

    resume_command: SkipJsonSchema[str] = Field(default="", exclude=True)
    """The complete command with which the advice ends, if any. It is not sent, because the advice has it."""

    def for_run(self, arguments: str) -> Self:
        """The finding with commands that can be pasted. `arguments` name the run, as in "first -n research"."""
        named = partial(re.sub, r"(gvm \w+) RUN\b", lambda match: f"{match[1]} {arguments}")
        return self.model_copy(update={"advice": named(self.advice), "resume_command": named(self.resume_command)})

    @property
    def text(self) -> str:
        """The whole finding in one line."""
        example = f", as in {self.example}" if self.example else ""
        return f"{self.summary[0].upper()}{self.summary[1:]}: {self.evidence}{example}. {self.advice}."

    @property
    def public_text(self) -> str:
        """The finding's text without `example`, for model cards and the status in a cluster."""
        return self.model_copy(update={"example": ""}).text


def with_warning(message: str, findings: Sequence[Finding]) -> str:
    """A status line, followed by the summaries of the run's findings."""
    warning = f"warning: {'; '.join(finding.summary for finding in findings)}" if findings else ""
    return "; ".join(filter(None, [message, warning]))
