"""The status of a local run, which is kept in its status.json, and the learner's reports that change it.

It does not know when or why processes start.
"""

import contextlib
import secrets
from collections.abc import Mapping
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import httpx
from pydantic import ValidationError

from gvm_api import names
from gvm_api.finding import with_warning
from gvm_api.progress import Progress
from gvm_api.spec import GVMTrainingJob, JobSpec
from gvm_api.status import JobStatus, RoleStatus
from gvm_cli.records.local_runs import write_status
from gvm_cli.run.processes import Process
from gvm_operator.decision.objects import stamp
from gvm_operator.decision.reports import figures
from gvm_runs.directory import RunDirectory
from gvm_runs.figures.summary import unchanged_message
from gvm_runs.models import RunModels
from gvm_runs.verdicts.early_stop import recorded_stop_message
from gvm_runs.verdicts.judgement import findings


class StatusFile:
    """Writes each change. A full disk only ends the run if the learner needs it, so a failed write is repeated."""

    def __init__(self, run_dir: Path, spec: JobSpec) -> None:
        self._files, self._spec = RunDirectory(run_dir), spec
        self.current = self._written = JobStatus()

    def update(self, **changes: Any) -> None:
        """Change these fields."""
        self.current = self.current.model_copy(update=changes)
        if self.current != self._written:
            with contextlib.suppress(OSError):
                write_status(self._files.path, self.current)
                self._written = self.current

    def begin(self, before: JobStatus, message: str) -> None:
        """Continue the status of an earlier run in this directory. Its figures are kept until there are new ones."""
        progress = before.progress.updated(max_iterations=self._spec.algorithm.max_iterations)
        self.current = before.model_copy(update={"completion_time": None, "conditions": (), "progress": progress})
        self.update(phase="Starting", start_time=before.start_time or _now(), message=message)

    def succeed(self) -> None:
        """End with what the records say about the run and its models."""
        lines = self._files.read_metrics().records
        message = unchanged_message(lines) or recorded_stop_message(self._spec, lines)
        message = with_warning(message, findings(self._spec, lines))
        ended = self.current.model_copy(update={"phase": "Succeeded", "message": message})
        self.update(**dict(RunModels(self._files, self._spec).described_in(ended)) | {"completion_time": _now()})

    def fail(self, message: str) -> None:
        """End with this reason."""
        self.update(phase="Failed", completion_time=_now(), message=message)

    def count(self, running: Mapping[str, Process], **changes: Any) -> None:
        """Count each role's processes, along with other changes."""
        roles = []
        for role in names.ROLES:
            codes = [process.exit_code for name, process in running.items() if name.startswith(role)]
            roles.append(RoleStatus.of(role, desired=len(codes), ready=codes.count(None), failed=sum(map(bool, codes))))
        self.update(roles=tuple(roles), replicas=roles[0].ready, **changes)

    def note_stopped(self, *stopped: str) -> None:
        """These roles have no processes any more."""
        roles = {role: self.current.role(role) for role in names.ROLES}
        roles |= {role: RoleStatus.of(role, desired=0, ready=0, failed=roles[role].failed) for role in stopped}
        self.update(roles=tuple(roles.values()), replicas=roles[names.ROLLOUT].ready)


def _now() -> str:
    return stamp(datetime.now(UTC))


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
            changes["progress"] = figures(status, progress, progress.max_iterations)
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
