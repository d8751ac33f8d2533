"""Errors about a job's settings. Programs read their attributes; the text is only for people."""

from collections.abc import Iterable, Sequence
from typing import Self

NO_OPERATOR = "the cluster has no GVMTrainingJobs; install the operator (docs/install.md)"


class SpecError(ValueError):
    """A setting cannot be used. Prints as "field: reason; fix", without the parts that are empty.

    `field` is a path such as spec.model.path, or an option such as --model. A validator gives it relative to its model.
    """

    def __init__(self, field: str, reason: str, fix: str = "") -> None:
        super().__init__(field, reason, fix)
        self.field, self.reason, self.fix = field, reason, fix

    def __str__(self) -> str:
        return "; ".join(filter(None, [self.finding, self.fix]))

    @classmethod
    def wrapping(cls, error: Exception, *, field: str = "", context: str = "") -> Self:
        """Convert any error to this class, keeping its fix if it has one. `context` is put before its text."""
        inner = as_error(error)
        if field or context:
            return cls(field, context + inner.finding, inner.fix)
        return cls(inner.field, inner.reason, inner.fix)

    @property
    def finding(self) -> str:
        """The text without the fix."""
        return ": ".join(filter(None, [self.field, self.reason]))

    def at(self, field: str) -> "SpecError":
        """The same error about another field, such as the option that supplied the value."""
        return SpecError(field, self.reason, self.fix)


class InvalidInputError(SpecError):
    """The run's input cannot be used: model, data, reward, or the checkpoint to resume from."""


class SpecWarning(str):
    """The text of a warning about a setting. `error` has its field, reason and fix."""

    __slots__ = ("error",)
    error: SpecError

    def __new__(cls, field: str, reason: str = "", fix: str = "") -> Self:
        """Takes the arguments of SpecError."""
        error = SpecError(field, reason, fix)
        warning = super().__new__(cls, error)
        warning.error = error
        return warning


class ProvedFault(SpecWarning):
    """Proof of a wrong result or a wasted run. A new run is refused, and one that has started only gets the warning."""

    __slots__ = ()


def refusals(warnings: Iterable[str]) -> list[SpecError]:
    """The errors of the warnings that are a `ProvedFault`, for which a new run is refused."""
    return [warning.error for warning in warnings if isinstance(warning, ProvedFault)]


def as_error(problem: Exception | str) -> SpecError:
    """The parts of an error or a warning. One that has only a text gets that as its reason."""
    if isinstance(problem, SpecWarning):
        return problem.error
    return problem if isinstance(problem, SpecError) else SpecError("", str(problem))


class InvalidJobError(ValueError):
    """The job is invalid. `errors` has one entry for each problem, and `problems` has their texts."""

    def __init__(self, problems: Sequence[SpecError | str]) -> None:
        self.errors = [as_error(problem) for problem in problems]
        self.problems = [str(problem) for problem in problems]
        super().__init__("\n".join(self.problems))


class RetiredError(InvalidJobError):
    """The job has retired fields or values, with which it can only continue a run."""
