"""A problem with a job, and the errors that raise it. Programs read its attributes; the text is only for people."""

from collections.abc import Iterable, Sequence
from dataclasses import KW_ONLY, dataclass, replace
from typing import Self

NO_OPERATOR = "the cluster has no GVMTrainingJobs; install the operator (docs/install.md)"


@dataclass(frozen=True, slots=True)
class SpecProblem:
    """What is wrong with a setting. As a text it reads "field: reason; fix", without the parts that are empty.

    A check that returns or yields it gives a warning. One that cannot go on raises it as a `SpecError`.
    """

    field: str
    """A path such as spec.model.path, or an option such as --model. A validator gives it relative to its model."""
    reason: str
    fix: str = ""
    _: KW_ONLY
    is_proved: bool = False
    """Proof of a wrong result or a wasted run. A new run is refused, and one that has started only gets the warning."""

    def __str__(self) -> str:
        return "; ".join(filter(None, [self.finding, self.fix]))

    @staticmethod
    def of(error: Exception) -> SpecProblem:
        """The problem that an error raises. Unless it is a `SpecError`, its message is the reason."""
        return error.problem if isinstance(error, SpecError) else SpecProblem("", str(error))

    @property
    def parts(self) -> tuple[str, str, str]:
        """Field, reason and fix, from which another process can build it again."""
        return self.field, self.reason, self.fix

    @property
    def finding(self) -> str:
        """The text without the fix."""
        return ": ".join(filter(None, [self.field, self.reason]))

    def at(self, field: str) -> SpecProblem:
        """The same problem about another field, such as the option that supplied the value."""
        return replace(self, field=field)


def refusals(warnings: Iterable[SpecProblem]) -> list[SpecProblem]:
    """The warnings that are proved, for which a new run is refused."""
    return [warning for warning in warnings if warning.is_proved]


def joined(problems: Iterable[SpecProblem]) -> str:
    """Several problems as one message."""
    return "; ".join(map(str, problems))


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
    def wrapping(cls, source: Exception | SpecProblem, *, field: str = "", context: str = "") -> Self:
        """Convert a problem or any error to this class, keeping its fix. `context` is put before its text."""
        inner = source if isinstance(source, SpecProblem) else SpecProblem.of(source)
        return cls(field, context + inner.finding, inner.fix) if field or context else cls(*inner.parts)

    def at(self, field: str) -> SpecError:
        """The same error about another field."""
        return SpecError(field, self.reason, self.fix)


class InvalidInputError(SpecError):
    """The run's input cannot be used: model, data, reward, or the checkpoint to resume from."""


class InvalidJobError(ValueError):
    """The job is invalid. `errors` has one entry for each problem, and `problems` has their texts."""

    def __init__(self, problems: Sequence[SpecProblem]) -> None:
        self.errors = list(problems)
        self.problems = [str(problem) for problem in problems]
        super().__init__("\n".join(self.problems))


class RetiredError(InvalidJobError):
    """The job has retired fields or values, with which it can only continue a run."""


def missing_package(name: str) -> SpecError:
    """What to do if a package, or the one that contains a module, is not installed."""
    return SpecError("", f"the Python package {name.partition('.')[0]} is not installed", "run gvm setup")
