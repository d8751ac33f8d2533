"""Supervised fine-tuning before the first iteration: `sft`."""

from typing import Annotated

from pydantic import Field

from gvm_api.base import SpecPart
from gvm_api.spec.affects import Learning
from gvm_api.spec.data import DataSpec
from gvm_api.spec.values import Name, Positive


class SftSpec(SpecPart):
    """Training on worked examples, with the job's templates, adapter and optimiser settings."""

    dataset: DataSpec | None = None
    """The examples, whose columns have the same defaults as in spec.dataset. They need no answers. Unset: the rows of
    spec.dataset, or of all its sources."""

    response_field: Learning[Name] = "response"
    """Column with the response to learn: text, or a list with one assistant message. Rows in which it is empty are left
    out, as are those with a question of an evaluation set."""

    steps: Learning[Positive]
    """Number of optimiser steps. Examples are drawn in random order, and again when all have been used."""

    batch_size: Learning[Positive] = 16
    """Examples per step, on all ranks together. learner.microBatchTokens limits the memory."""

    learning_rate: Learning[Annotated[float, Field(gt=0)]] = 2e-5
    """Constant learning rate of these steps. An adapter needs at least ten times the default."""
