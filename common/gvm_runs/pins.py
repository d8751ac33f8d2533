"""What a run has fixed when it began, so that its inputs stay the same when it resumes."""

from datetime import datetime
from typing import Self

from gvm_api.base import UNSET, Contract


class RunPins(Contract):
    """The learner reads them once from the checkpoint that it resumes, and records them with every model."""

    template_date: datetime | None = UNSET
    """The local time at which the run began, if its chat template asks for the date."""
    data_commits: dict[str, str] | None = UNSET
    """The commit of each data set from the hub, by its ID."""
    left_out: tuple[int, ...] | None = UNSET
    """`Problem.gist` of the questions that are kept out of training. Unset: those of the evaluation sets."""
    answer_words: tuple[str, ...] | None = ()
    """Words, such as "proof", that look like marks of a missing answer but count as answers. None: all so far."""
    setting_columns: dict[str, tuple[str, ...]] | None = UNSET
    """`Problems.setting_columns` of the sources that have any. A single data set is named "". Unset: not known yet."""
    loss_unit: float = 1.0
    """With gvm_auto, the loss is divided by this. Adam's moments, `maxGradNorm` and `adamEpsilon` refer to it."""
    passes_columns: bool = True
    """Whether a reward function of single values gets the columns that its parameters name."""
    keeps_defaults: bool = True
    """Whether a column that would replace the default of a reward's parameter is refused."""
    has_call_answers: bool = True
    """Whether the calls of tools with which a conversation ends are its answer, for the user's reward."""

    is_new: bool = True
    """False if the run has a checkpoint, or is being evaluated."""
    tokenizer: str | None = UNSET
    """The folder of a checkpoint's tokenizer, with which the run goes on reading texts as it has so far."""

    def recorded(self) -> Self:
        """Without what only holds for this start."""
        return self.model_copy(update={"is_new": False, "tokenizer": None})


NEW_RUN = RunPins()
"""The pins of a run that has fixed nothing yet."""
