"""A problem with a job, and the errors that raise it. Programs read its attributes; the text is only for people."""

from collections.abc import Iterable, Sequence
from typing import Self

NO_OPERATOR = "the cluster has no GVMTrainingJobs; install the operator (docs/install.md)"


class SpecProblem(str):
    """What is wrong with a setting. As a text it reads "field: reason; fix", without the parts that are empty.

    A check that returns or yields it gives a warning. One that cannot go on raises it as a `SpecError`.
    """

    __slots__ = ("field", "fix", "is_proved", "reason")
    field: str
    """A path such as spec.model.path, or an option such as --model. A validator gives it relative to its model."""
    reason: str
    fix: str
    is_proved: bool
    """Proof of a wrong result or a wasted run. A new run is refused, and one that has started only gets the warning."""

    def __new__(cls, field: str, reason: str = "", fix: str = "", *, is_proved: bool = False) -> Self:
        """Compose the text from the parts."""
        finding = ": ".join(filter(None, [field, reason]))
        problem = super().__new__(cls, "; ".join(filter(None, [finding, fix])))
        problem.field, problem.reason, problem.fix, problem.is_proved = field, reason, fix, is_proved
        return problem

    @staticmethod
    def of(source: Exception | str) -> SpecProblem:
        """The problem in an error or a warning. One that has only a text gets that as its reason."""
        if isinstance(source, SpecError):
            return source.problem
        return source if isinstance(source, SpecProblem) else SpecProblem("", str(source))

    @property
    def parts(self) -> tuple[str, str, str]:
        """Field, reason and fix, from which another process can build it again."""
        return self.field, self.reason, self.fix

    @property
    def finding(self) -> str:
        """The text without the fix."""
        return str(SpecProblem(self.field, self.reason))

    def at(self, field: str) -> SpecProblem:
        """The same problem about another field, such as the option that supplied the value."""
        return SpecProblem(field, self.reason, self.fix, is_proved=self.is_proved)


def refusals(warnings: Iterable[str]) -> list[SpecProblem]:
    """The warnings that are proved, for which a new run is refused."""
    return [problem for problem in map(SpecProblem.of, warnings) if problem.is_proved]


class SpecError(ValueError):
    """Raises the `SpecProblem` with these parts: a setting cannot be used."""

    def __init__(self, field: str, reason: str, fix: str = "") -> None:
        super().__init__(field, reason, fix)
        self.field, self.reason, self.fix = field, reason, fix

    def __str__(self) -> str:
        return str(self.problem)

    @property
    def problem(self) -> SpecProblem:
        """What is wrong."""
        return SpecProblem(self.field, self.reason, self.fix)

    @classmethod
    def wrapping(cls, source: Exception | str, *, field: str = "", context: str = "") -> Self:
        """Convert a problem or any error to this class, keeping its fix. `context` is put before its text."""
        inner = SpecProblem.of(source)
        return cls(field, context + inner.finding, inner.fix) if field or context else cls(*inner.parts)

    def at(self, field: str) -> SpecError:
        """The same error about another field."""
        return SpecError(field, self.reason, self.fix)


class InvalidInputError(SpecError):
    """The run's input cannot be used: model, data, reward, or the checkpoint to resume from."""


class InvalidJobError(ValueError):
    """The job is invalid. `errors` has one entry for each problem, and `problems` has their texts."""

    def __init__(self, problems: Sequence[SpecError | str]) -> None:
        self.errors = [SpecProblem.of(problem) for problem in problems]
        self.problems = [str(problem) for problem in problems]
        super().__init__("\n".join(self.problems))


class RetiredError(InvalidJobError):
    """The job has retired fields or values, with which it can only continue a run."""
