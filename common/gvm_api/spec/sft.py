"""Supervised fine-tuning before the first iteration: `sft`."""

from typing import Annotated

from pydantic import Field

from gvm_api.base import UNSET, SpecPart
from gvm_api.spec.affects import Learning
from gvm_api.spec.data import DataSpec
from gvm_api.spec.values import Name, Positive


class SftSpec(SpecPart):
    """Training on worked examples, with the job's templates, adapter and optimiser settings."""

    dataset: DataSpec | None = None
    """The examples, whose columns have the same defaults as in spec.dataset. They need no answers. Unset: the rows of
    spec.dataset, or of all its sources."""

    response_field: Learning[Name] = "response"
    """Column with the response, as text or messages. If it has a whole conversation, all assistant turns are learned.
    Empty rows are left out, as are those with a question of an evaluation set."""

    context_fields: Learning[Annotated[tuple[Name, ...], Field(max_length=8)] | None] = UNSET
    """Further columns that the model reads, unless they are empty. `system` becomes the system message, and `history`
    the earlier turns. Any other, such as Alpaca's `input`, follows the question after a blank line."""

    reasoning_field: Learning[Name | None] = UNSET
    """Column with the reasoning that precedes the response."""

    verdict_fields: Learning[Annotated[tuple[Name, ...], Field(max_length=8)] | None] = UNSET
    """Columns in which false, 0 or less means that a row is not learned. []: none. Unset: those named like
    `is_correct`, and leaving out over 2 % is refused."""

    steps: Learning[Positive]
    """Number of optimiser steps. Examples are drawn in random order, and again when all have been used."""

    batch_size: Learning[Positive] = 16
    """Examples per step, on all ranks together. learner.microBatchTokens limits the memory."""

    learning_rate: Learning[Annotated[float, Field(gt=0)]] = 2e-5
    """Constant learning rate of these steps. Unset: 2e-5, or 2e-4 with model.lora."""

    @property
    def columns(self) -> tuple[str, ...]:
        """The columns that this section names."""
        return tuple(filter(None, (self.response_field, self.reasoning_field, *(self.context_fields or ()))))
