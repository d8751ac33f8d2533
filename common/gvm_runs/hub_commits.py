"""The commits at which a run took its models from the Hugging Face hub. Its checkpoints record them."""

from pathlib import Path

from gvm_api.base import Contract
from gvm_runs.directory import RunDirectory

OF_POLICY, OF_TEACHER = "hub.json", "hub-teacher.json"
ROUTE = "/v1/commits"
"""Where the allocator tells them to the servers, which do not mount the run's volume."""


class HubCommits(Contract):
    """The commits of the policy: that of a model, and that of a starting adapter."""

    commits: dict[str, str]
    """By hub ID. Empty until the run has a checkpoint, and for a model in a directory."""


def recorded_commits(run_dir: Path, file: str = OF_POLICY) -> dict[str, str]:
    """The commits in the newest checkpoint that has readable ones, by hub ID."""
    for checkpoint in reversed(RunDirectory(run_dir).find_checkpoints().values()):
        try:
            return HubCommits.model_validate_json((checkpoint / file).read_bytes(), extra="ignore").commits
        except OSError, ValueError:  # a damaged checkpoint is reported when it is loaded
            continue
    return {}
