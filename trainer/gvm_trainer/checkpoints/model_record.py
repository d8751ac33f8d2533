"""What a checkpoint records about a model from the hub, so that a resumed run has the same one."""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from gvm_api.spec import ModelSpec
from gvm_host.model_source import locate
from gvm_runs.hub_commits import OF_POLICY


@dataclass(frozen=True, slots=True)
class ModelRecord:
    """A part of every checkpoint, see `parts.Part`. The commits also fix tokenizer and chat template."""

    commits: Mapping[str, str]
    """By hub ID. Empty for a model in a directory."""
    file: str = OF_POLICY

    @classmethod
    def of(cls, model: ModelSpec, file: str = OF_POLICY) -> Self:
        """The record of one of this process's models."""
        return cls(locate(model, with_weights=False).commits, file)

    def save(self, directory: Path) -> None:
        """Write the record, if the model is from the hub."""
        if self.commits:
            (directory / self.file).write_text(json.dumps({"commits": self.commits}))

    def load(self, directory: Path) -> None:
        """Check that the run continues with the commits that it had.

        Raises:
            RuntimeError: it would not, because the checkpoint was restored from a mirror after the model was
                downloaded. The next attempt finds the record in time.
        """
        saved = json.loads(file.read_text())["commits"] if (file := directory / self.file).exists() else {}
        for repository, commit in saved.items():
            if self.commits.get(repository, commit) != commit:
                raise RuntimeError(
                    f"{repository} has changed since this run started; the learner restarts with its commit {commit}"
                )
