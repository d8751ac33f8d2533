"""What a checkpoint records about a model from the hub, so that a resumed run has the same one."""

import hashlib
import json
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Self

from gvm_api.model_source import locate
from gvm_api.run_directory import RunDirectory
from gvm_api.spec import ModelSpec
from gvm_trainer.termination import InvalidInputError

if TYPE_CHECKING:
    from transformers import PreTrainedTokenizerBase

_FILE = "hub.json"


@dataclass(frozen=True, slots=True)
class ModelRecord:
    """A part of every checkpoint, see `checkpointing.Part`."""

    commits: Mapping[str, str]
    """By hub ID. Empty for a model in a directory."""
    tokenizer: str
    """Checksum of vocabulary, EOS and chat template. Token IDs would not do, because templates may add the date."""

    @classmethod
    def of(cls, model: ModelSpec, tokenizer: "PreTrainedTokenizerBase") -> Self:
        """The record of this process's model."""
        described = json.dumps([tokenizer.get_vocab(), tokenizer.eos_token, tokenizer.chat_template], sort_keys=True)
        return cls(locate(model, with_weights=False).commits, hashlib.sha256(described.encode()).hexdigest())

    def save(self, directory: Path) -> None:
        """Write the record, if the model is from the hub."""
        if self.commits:
            (directory / _FILE).write_text(json.dumps({"commits": self.commits, "tokenizer": self.tokenizer}))

    def load(self, directory: Path) -> None:
        """Check that the run continues with the tokenizer that it had.

        Raises:
            InvalidInputError: it would not.
        """
        if not (directory / _FILE).exists():
            return
        saved = json.loads((directory / _FILE).read_text())
        if saved["commits"] != self.commits and saved["tokenizer"] != self.tokenizer:
            repository, commit = next(iter(saved["commits"].items()))
            raise InvalidInputError(
                f"spec.model.path: the tokenizer or chat template is not that of {repository} at {commit}, with which "
                "this run started, so its prompts would change; use that commit, or start a new run"
            )


def recorded_commits(run_dir: Path) -> dict[str, str]:
    """The commits in the newest checkpoint that has readable ones, by hub ID."""
    for checkpoint in reversed(RunDirectory(run_dir).find_checkpoints().values()):
        try:
            return dict(json.loads((checkpoint / _FILE).read_text())["commits"])
        except (OSError, ValueError, KeyError, TypeError):  # a damaged checkpoint is reported when it is loaded
            continue
    return {}
