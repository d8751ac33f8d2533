"""A model to learn from: `algorithm.teacher`."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Annotated, Final

from pydantic import Field

from gvm_api.base import SpecPart
from gvm_api.errors import SpecError
from gvm_api.spec.affects import Inputs, Learning, Limits, Pods
from gvm_api.spec.model import ModelSpec
from gvm_api.spec.rules.hardware import JOB_MODEL
from gvm_api.spec.rules.objective import TEACHER_SOURCE
from gvm_api.spec.values import Location, Name

TEACHER: Final = "spec.algorithm.teacher"
TEACHER_API_KEY: Final = "TEACHER_API_KEY"
"""The learner's variable with the key of a teacher's server."""


class TeacherSpec(SpecPart):
    """A frozen model with the policy's vocabulary and end token, which scores every token of the policy's responses."""

    rules = (*TEACHER_SOURCE, JOB_MODEL)

    path: Inputs[Location | None] = None
    """Hub ID, directory or job://NAME. The learner loads it, with model.dtype and model.trustRemoteCode."""

    revision: Learning[Name | None] = None
    """Branch, tag or commit of a hub model."""

    url: Limits[Annotated[str, Field(max_length=2048)] | None] = None
    """Address of a vLLM server, instead of `path`. Its key, if it has one, is TEACHER_API_KEY in learner.env."""

    model: Learning[Name | None] = None
    """The teacher's name on that server. Unset: its only model."""

    weight: Learning[Annotated[float, Field(gt=0)]] = 1.0
    """Factor of KL(π, π_teacher) in each token's loss."""

    clip: Learning[Annotated[float, Field(gt=0)]] = 10.0
    """Limit on log π_teacher − log π in the gradient, in nats and in both directions."""

    size_ratio: Pods[Annotated[float, Field(gt=0)] | None] = None
    """The teacher's active parameters divided by the policy's, for the reported cost. Unset: read from `path`; with
    `url`, 1 and a warning."""

    def as_model(self, student: ModelSpec) -> ModelSpec:
        """The teacher in `path`, for the functions that find and load models."""
        assert self.path is not None, "a server's teacher is not loaded"
        location = {"path": self.path, "revision": self.revision}
        return ModelSpec(**location, dtype=student.dtype, trust_remote_code=student.trust_remote_code)


@contextmanager
def blaming_the_teacher() -> Iterator[None]:
    """Errors about the job's model in this block are about its teacher, and name that field instead."""
    try:
        yield
    except SpecError as error:
        fields = {f"spec.model.{name}": f"{TEACHER}.{name}" for name in ("path", "revision")}
        raise error.at(fields.get(error.field, error.field)) from error
    except ValueError as error:
        raise SpecError(f"{TEACHER}.path", str(error)) from error
