"""A prompt, as the data set gives it to the rest of the learner."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any


@dataclass(frozen=True, kw_only=True, slots=True)
class Prompt:
    """A prompt, rendered and tokenised once, with its correct answer.

    Example:
        Prompt(id="17", text="12+9=", token_ids=(1, 5, 6), answer="21", row={"prompt": "12+9=", "answer": 21})
    """

    id: str
    text: str
    token_ids: tuple[int, ...]
    answer: Any
    """Text, or the list, object or boolean that the row has. A number is its text."""
    row: Mapping[str, Any] = field(default_factory=dict, compare=False)
    """All columns of the prompt's row."""
    source: str = ""
    """Name of the evaluation set; empty for the training set."""
