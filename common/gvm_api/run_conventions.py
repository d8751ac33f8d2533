"""What a run keeps from the release with which it began, although later releases do it differently."""

from datetime import datetime

from gvm_api.base import UNSET, Contract


class RunConventions(Contract):
    """The learner reads them once from the checkpoint that it resumes, and records them with every model.

    Each switch is false for the runs that began before its release. That is also its default, so a record that was
    written before the field existed means what it should.
    """

    adapts_rows: bool = False
    """Since 0.5.0, the chat template gets the column `tools`, and messages in the form that it takes."""
    follows_tokenizer_file: bool = False
    """Since 0.8.0, text is divided as tokenizer.json says, and a turn ends with the last of its closing tokens."""
    checks_starting_models: bool = False
    """Since 0.8.0, a starting adapter is refused if its settings would be misread."""
    frames_reward_texts: bool = False
    """Since 0.8.0, each kind of reward reads its own text, which begins with what the chat template has opened."""
    counts_shared_prefixes: bool = False
    """Since 0.8.0, costs count a shared prefix only as often as it is computed."""
    renders_whole_examples: bool = False
    """Since 0.9.0, the chat template renders the responses of `sft`, with their reasoning and tool calls."""
    believes_marks: bool = False
    """Since 0.10.0, `sft` honours the marks of rows and parts, reads a part's `value`, and looks for tools' schemas."""
    template_date: datetime | None = UNSET
    """Since 0.10.0, the local time at which the run began, if its chat template asks for the date."""
    chooses_by_spread: bool = False
    """Since 0.10.0, gvm_auto chooses broadly, and by the spread of rewards, if a group's samples are compared."""
    counts_hand_overs: bool = False
    """Since 0.10.0, reading prompts must also repay the time that it takes to wake a colocated learner."""
    baselines_follow_groups: bool = False
    """Since 0.12.0, gvm_auto chooses prompts for a fitted baseline as it does for groups. With GRPO, all sources of a
    mixture also count alike, whatever the scales of their rewards."""
    parses_hub_files: bool = False
    """Since 0.13.0, JSON and tables from the hub are read like local files, without guessing the types of columns."""
    penalises_failures: bool = False
    """Since 0.13.0, a response that breaks the reward or the environment counts as wrong, if and only if another
    response to its prompt works."""
    has_data_defaults: bool = False
    """Since 0.13.0, rows are held out by default, and the default prompt limit must not drop much of the data."""
    leaves_out_evaluated: bool = False
    """Since 0.13.0, the questions of every evaluation set are left out of training, not only those of `holdOut`."""
    data_commits: dict[str, str] | None = UNSET
    """Since 0.13.0, the commit of each data set from the hub, by its ID."""


CURRENT = RunConventions(
    **{name: True for name, field in RunConventions.model_fields.items() if field.annotation is bool}
)
"""The conventions of a new run, before it has a date."""
