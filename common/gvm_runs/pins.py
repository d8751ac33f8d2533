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
    has_own_tokenizer: bool | None = UNSET
    """Whether only the run's checkpoints have its tokenizer, because the starting model's is now read differently."""
    has_plain_scale: bool | None = UNSET
    """Whether Adam's moments, `maxGradNorm` and `adamEpsilon` are in units of a loss without `trl_scale`."""
    omits_markers: bool = True
    """Whether a word such as "proof" among mathematical answers counts as an empty answer."""

    is_new: bool = True
    """False if the run has a checkpoint, or is being evaluated."""
    tokenizer: str | None = UNSET
    """The folder with its own tokenizer."""
    earlier_examples: str | None = UNSET
    """`RunInputs.sft` as recorded, if the run has read the rows of `sft` in another way than we do."""

    def recorded(self) -> Self:
        """Without what only holds for this start."""
        return self.model_copy(update={"is_new": False, "tokenizer": None, "earlier_examples": None})


NEW_RUN = RunPins()
"""The pins of a run that has fixed nothing yet."""
