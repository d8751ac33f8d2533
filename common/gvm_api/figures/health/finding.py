"""A finding about a run's health, and its text in messages."""

from collections.abc import Sequence

from gvm_api.base import Contract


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
