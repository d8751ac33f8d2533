"""The status of a local run, which is kept in its status.json. It does not know when or why processes start."""

import contextlib
from collections.abc import Mapping
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from gvm_api import names
from gvm_api.finding import with_warning
from gvm_api.spec import JobSpec
from gvm_api.status import JobStatus, RoleStatus
from gvm_cli.records.local_runs import write_status
from gvm_cli.run.processes import Process
from gvm_operator.decision.observed import stamp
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
