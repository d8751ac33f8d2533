"""Reads the reports that a local learner sends to the allocator, and says what they change in the job's status."""

import secrets
from datetime import UTC, datetime
from typing import Any

import httpx
from pydantic import ValidationError

from gvm_api import names
from gvm_api.progress import Progress
from gvm_api.spec import GVMTrainingJob
from gvm_api.status import JobProgress, JobStatus
from gvm_runs.directory import RunDirectory


class LearnerReports:
    """The reports of a run's current gang."""

    def __init__(self, job: GVMTrainingJob, files: RunDirectory, allocator_url: str, token: str) -> None:
        self._route, self._log = f"/v1/jobs/{job.metadata.name}/progress", files.log(f"{names.LEARNER}-0")
        # With trust_env, the token would go to a proxy.
        bearer = {"Authorization": f"Bearer {token}"}
        self._allocator = httpx.Client(base_url=allocator_url, headers=bearer, timeout=2.0, trust_env=False)
        self.learner_id = ""
        """Distinguishes the running gang from earlier ones, whose last report the allocator still has."""
        self.has_answered = False
        """Whether the allocator has answered yet."""
        self._last_message = ""
        self._is_silent = False
        self._startup_stage: tuple[str, float | None] = ("", None)

    def expect_new_gang(self) -> None:
        """Ignore reports of earlier gangs from now on."""
        self.learner_id, self._is_silent = secrets.token_hex(8), False

    def latest(self) -> Progress | None:
        """The report of the running learner. None if there is none yet, or if the allocator does not answer."""
        try:
            response = self._allocator.get(self._route)
        except httpx.TransportError:
            return None  # starting or restarting
        self.has_answered = True
        if response.status_code != httpx.codes.OK:
            return None
        try:
            progress = Progress.model_validate_json(response.content)
        except ValidationError:
            return None  # another program has taken the port, which the allocator's restart reports
        return progress if progress.is_of(self.learner_id) else None

    def note_startup_stage(self, progress: Progress) -> bool:
        """Return whether a starting learner has advanced since its last report, which renews the startup deadline."""
        stage = (progress.stage, progress.stage_fraction)
        if progress.phase != "Starting" or not progress.stage or stage == self._startup_stage:
            return False
        self._startup_stage = stage
        return True

    def status_changes(self, progress: Progress, status: JobStatus) -> dict[str, Any]:
        """The fields of the status that follow from a report. Each message is passed on once."""
        changes: dict[str, Any] = {}
        if progress.phase != "Starting":  # there are no figures yet, so the old ones are kept
            figures = {name: value for name, value in progress if name in JobProgress.model_fields}
            measured = {name: value for name, value in figures.items() if value is not None}
            models = {name: figures[name] for name in ("model", "has_no_good_model")}  # going back unsets them
            changes["progress"] = status.progress.updated(**measured | models)
        was_silent, self._is_silent = self._is_silent, progress.silent_since is not None
        message = progress.message if progress.silent_since is None else self._silence(progress.silent_since)
        if message != self._last_message and (message or was_silent):
            self._last_message = changes["message"] = message
        if progress.phase == "Running":
            changes["phase"] = "Running"
        return changes

    def close(self) -> None:
        """Close the connection to the allocator."""
        self._allocator.close()

    def _silence(self, since: float) -> str:
        return (
            f"the learner has not reported since {datetime.fromtimestamp(since, UTC):%H:%M:%S} UTC; see {self._log}. "
            "If it hangs, end its process, and it restarts from its last checkpoint"
        )
