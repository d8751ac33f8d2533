"""A prompt, as the data set gives it to the rest of the learner."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Self

from gvm_tasks.images.image import Image
from gvm_tasks.images.placement import ModelInput, placed_in


@dataclass(frozen=True, kw_only=True, slots=True)
class Prompt:
    """A prompt, rendered and tokenised once, with its correct answer.

    Example:
        Prompt(id="17", text="12+9=", token_ids=(1, 5, 6), answer="21", row={"prompt": "12+9=", "answer": 21})
    """

    id: str
    text: str
    token_ids: ModelInput
    answer: Any
    """Text, or the list, object or boolean that the row has. A number is its text."""
    row: Mapping[str, Any] = field(default_factory=dict, compare=False)
    """All columns of the prompt's row."""
    answer_column: str = field(default="answer", compare=False)
    """Where the row has the answer, as in `answerField`."""
    question: str | list[dict[str, Any]] = field(default="", compare=False)
    """The row's text or chat messages, before any template."""
    messages: Sequence[dict[str, Any]] = field(default=(), compare=False)
    """The conversation that the chat template rendered. Empty without one."""
    variables: Mapping[str, Any] = field(default_factory=dict, compare=False)
    """The row's variables for the chat template."""
    source: str = ""
    """Name of the evaluation set, or of the entry of `dataset.sources`. Otherwise empty."""
    rewards: Sequence[str] = field(default=(), compare=False)
    """The reward parts that judge this prompt, of which the first decides acceptance. Empty means all parts."""
    is_evaluated: bool = field(default=False, compare=False)
    """Whether its responses are for an evaluation, which judges every model by the same reward."""

    @property
    def images(self) -> tuple[Image, ...]:
        """The prompt's images, in order."""
        return tuple(placed.image for placed in placed_in(self.token_ids))

    def for_training(self) -> Self:
        """The prompt without the fields that are needed only until its rollouts have been judged."""
        return replace(self, row={}, question="", messages=(), variables={}, rewards=())
