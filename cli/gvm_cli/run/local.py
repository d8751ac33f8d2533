"""Runs a job's processes on this machine, as Deployments and a Job would in a cluster.

Starts the processes of a `Layout`, and owns restarts, deadlines and the status.
"""

import contextlib
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any

from gvm_api import env, names
from gvm_api.errors import SpecProblem
from gvm_api.finding import with_warning
from gvm_api.grace_period import stop_seconds
from gvm_api.load import InvalidJobError
from gvm_api.progress import Progress
from gvm_api.spec import GVMTrainingJob
from gvm_api.status import JobStatus, RoleStatus
from gvm_api.wording import counted
from gvm_cli.records import local_runs
from gvm_cli.run import ports, processes, temporary
from gvm_cli.run.layout import Layout
from gvm_cli.run.learner_reports import LearnerReports
from gvm_cli.run.page_address import PageAddress, take_address
from gvm_cli.run.processes import Process
from gvm_cli.run.restarts import MAX_RESTARTS, Restarts
from gvm_host.temporary import TemporaryFolder
from gvm_operator.decision.observed import saved_report_in, stamp
from gvm_operator.decision.reports import with_saved_figures
from gvm_runs.directory import RunDirectory
from gvm_runs.figures.summary import unchanged_message
from gvm_runs.models import RunModels
from gvm_runs.rewind import due_rewind
from gvm_runs.verdicts.early_stop import recorded_stop_message
from gvm_runs.verdicts.judgement import findings

SAME_COMMAND = "the same command"
_POLL_SECONDS = 0.5
_MEMORY_EVERY_SECONDS = 15.0


class RunFailedError(RuntimeError):
    """The run ended without success. The message contains the reason and the path of the log."""

    def __init__(self, message: str, subject: str = "") -> None:
        super().__init__(message)
        self.subject = subject
        """What has failed, if that is known: a process such as rollout-0, "volume" or "deadline"."""


@dataclass(kw_only=True, slots=True)
class LocalRun:
    """One run of one job on this machine.

    `on_poll` is called about twice a second with the status and the learner's progress.

    Raises:
        InvalidJobError: a variable refers to a value in the cluster and is not set in the environment, or the machine
            has fewer GPUs than the job requests.
    """

    job: GVMTrainingJob
    run_dir: Path
    on_poll: Callable[[JobStatus, Progress | None], None]
    again: str = SAME_COMMAND
    """The command that continues the run if it is interrupted."""
    former_address: PageAddress | None = None
    """Where the live page was before the run stopped."""
    address: PageAddress = field(init=False)
    on_page: Callable[[], None] | None = None
    """Called once, as soon as the live page answers."""
    most_restarts: int = MAX_RESTARTS
    """How often in a row a server or the allocator is restarted."""
    clock: Callable[[], float] = time.monotonic
    """Seconds."""
    started: float = field(init=False)
    running: dict[str, Process] = field(default_factory=dict)
    peak_memory_bytes: int = 0
    is_stopping: bool = False
    """Whether it is stopping its processes. Signal handlers should not raise an exception then."""
    is_hurried: bool = False
    """Set this to kill them without waiting for them to end."""
    _memory_read_at: float = 0.0
    _restarts_before: int = 0
    """Restarts of earlier runs in this directory. Each resumed run has a new back-off limit."""
    _gang_awaited: float = 0.0
    _is_written: bool = True
    _status: JobStatus = field(default_factory=JobStatus)
    _restarts: dict[str, Restarts] = field(init=False)
    """Restarts of the servers, by name."""
    _gang: Restarts = field(init=False)
    _temporary: TemporaryFolder | None = None
    _reservation: ports.Reservation = field(default_factory=ports.Reservation)
    _layout: Layout = field(init=False)
    _reports: LearnerReports = field(init=False)
    _files: RunDirectory = field(init=False)

    def __post_init__(self) -> None:
        self.started, self._files = self.clock(), RunDirectory(self.run_dir)
        self.address = take_address(self.former_address, self._reservation)
        self._layout = Layout(self.job, self.run_dir, self.address, self._reservation)
        self._reports = LearnerReports(self.job, self._files, self._layout.site.allocator_url, self.address.token)
        self._restarts = {name: Restarts(clock=self.clock, most=self.most_restarts) for name in self._layout.servers}
        self._gang = Restarts(clock=self.clock, most=None)  # limited by the job's backoffLimit

    @property
    def page_url(self) -> str:
        """The live page. The token only reads, and is in the fragment, which browsers do not send."""
        return f"{self._layout.site.allocator_url}/#token={self.address.read_token}"

    def interrupted_message(self) -> str:
        """What to do about a run that was interrupted."""
        return f"interrupted; run {self.again} to {self._resumption()}"

    def _resumption(self) -> str:
        rewind = due_rewind(self.job, self._files)
        return self._files.resumption() if rewind is None else f"go back to iteration {rewind.iteration}"

    def execute(self) -> JobStatus:
        """Run the job to its end.

        Returns:
            The final status, phase Succeeded.

        Raises:
            RunFailedError: the learner failed more often than backoffLimit allows, or a deadline passed.
            InvalidJobError: the learner cannot use the job's model, data or reward.
        """
        local_runs.write_job(self.run_dir, self.job)
        warning = self._clear_up()
        # Of the learner's nodes, only the first one serves metrics.
        serving = {name: self._layout.ports[name] for name in (*self._restarts, f"{names.LEARNER}-0")}
        local_runs.write_targets(self.run_dir, self.job, serving)
        before, recorded_job = local_runs.read_status(self.run_dir), self._files.job.read_bytes()
        self._restarts_before, self._status = before.restarts, before  # its figures are kept until there are new ones
        self._update_status(
            phase="Starting",
            start_time=before.start_time or _now(),
            completion_time=None,
            conditions=(),
            progress=before.progress.updated(max_iterations=self.job.spec.algorithm.max_iterations),
            message=warning,
        )
        try:
            Path(self._layout.site.termination_log).unlink(missing_ok=True)
            self._make_temporary_folder()
            for name in self._layout.commands:
                self._check_port(name)
            self._await_gang()
            for name in self._layout.commands:
                self._start(name)
            self._gang.note_start()
            while not self._learner_is_done():
                self._poll()
            self._set_progress(self._reports.latest())
            lines = self._files.read_metrics().records
            message = unchanged_message(lines) or recorded_stop_message(self.job.spec, lines)
            message = with_warning(message, findings(self.job.spec, lines))
            ended = self._status.model_copy(update={"phase": "Succeeded", "message": message})
            ended = RunModels(self._files, self.job.spec).described_in(ended)
            self._update_status(**dict(ended) | {"completion_time": _now()})
        except (RunFailedError, InvalidJobError) as error:
            self._update_status(phase="Failed", completion_time=_now(), message=str(error).splitlines()[0])
            is_refused = isinstance(error, InvalidJobError) and self._files.job.read_bytes() == recorded_job
            if is_refused and (before.has_finished or self._files.pending_job.exists()):  # it is as it was
                self._update_status(**dict(before))
            raise
        except KeyboardInterrupt, SystemExit, BrokenPipeError:  # the last if the reader of our output has ended
            self.is_stopping = True
            self._suspend()
            raise
        except OSError as error:  # from our own files, mostly because of a full disk
            message = f"{self.run_dir}: cannot be written ({error}); fix this, then run {self.again}"
            self._update_status(phase="Failed", completion_time=_now(), message=message)
            raise RunFailedError(message, "volume") from error
        finally:
            self.is_stopping = True
            self._stop_all()
            self._files.next_job.unlink(missing_ok=True)
            self.is_stopping = False
        return self._status

    def _suspend(self) -> None:
        """Give the learner time to save the last finished iteration, and record where the run will resume."""
        was_training = self._status.phase == "Running" and self._files.metrics.exists()  # a trial has no records
        self._update_status(phase="Suspended", message=self.interrupted_message())
        if was_training:
            waiting = f"saving a checkpoint; another Ctrl-C skips that, and the run would {self._files.resumption()}"
            self._show(self._status.model_copy(update={"message": waiting}))
            seconds = stop_seconds(self.job.spec.learner)
            processes.stop(self._learners(), grace_seconds=seconds, is_hurried=lambda: self.is_hurried)
            self._update_status(message=self.interrupted_message())
            if (saved := saved_report_in(self._termination_message())) is not None:
                self._update_status(progress=with_saved_figures(self._status, saved).progress)
            self._show(self._status.model_copy(update={"message": ""}))  # an iteration may have ended meanwhile

    def _show(self, status: JobStatus) -> None:
        with contextlib.suppress(OSError):  # the terminal or the reader of our output may be gone
            self.on_poll(status, None)

    def _learners(self) -> list[Process]:
        return [process for name, process in self.running.items() if name.startswith(names.LEARNER)]

    def _clear_up(self) -> str:
        """Clean up after killed runs. Log a warning if that is not possible."""
        warning = ""
        try:
            processes.end_recorded(self._files.processes)
        except ValueError as error:
            warning = str(error)
        temporary.delete_abandoned()
        return warning

    def _make_temporary_folder(self) -> None:
        try:
            self._temporary = temporary.make()
        except OSError as error:
            raise RunFailedError(f"TMPDIR: cannot create a directory there ({error}); choose another place") from error

    def _check_port(self, name: str) -> None:
        """Fail if the process's port is taken, because other processes already know the address.

        Raises:
            RunFailedError: a port of this process is in use.
        """
        port_names = [name, "weights", "rendezvous"] if name == f"{names.LEARNER}-0" else [name]
        for port in (self._layout.ports[key] for key in port_names):
            if not ports.is_free(port):
                fix = f"stop that, or run {self.again} again to resume with other ports"
                raise RunFailedError(f"{name}: port {port} is used by another program; {fix}", name)

    def _await_gang(self) -> None:
        """Ignore reports of earlier gangs from now on."""
        self._reports.expect_new_gang()
        self._gang_awaited = self.clock()

    def _start(self, name: str) -> None:
        assert self._temporary is not None
        command, variables = self._layout.commands[name]
        variables = {"TMPDIR": self._temporary.name, **variables}
        if name.startswith(names.LEARNER):
            variables[env.LEARNER_ID] = self._reports.learner_id
        if name == names.ALLOCATOR:
            variables[env.PAGE_TOKEN] = self.address.read_token
        try:
            self.running[name] = processes.start(name, command, variables, log=self._files.log(name))
        except OSError as error:
            raise RunFailedError(f"{name}: {command[0]!r} cannot be started ({error})", name) from error
        if name in self._restarts:
            self._restarts[name].note_start()
        processes.record(list(self.running.values()), self._files.processes)

    def _learner_is_done(self) -> bool:
        if self._gang.is_waiting:
            if self._gang.is_due:
                self._start_gang_again()
            return False
        codes = {name: p.exit_code for name, p in self.running.items() if name.startswith(names.LEARNER)}
        failed = [name for name, code in codes.items() if code not in (None, 0)]
        if failed:
            process = self.running[failed[0]]
            self._end_gang(process, process.end_in_words(self._failure_message()))
            return False
        return all(code == 0 for code in codes.values())

    def _end_silent_gang(self, progress: Progress | None) -> None:
        seconds = self.job.spec.run_policy.restart_after_silence_seconds
        since = progress.silent_since if progress is not None else None
        if seconds is not None and since is not None and time.time() - since >= seconds and not self._gang.is_waiting:
            reason = f"the learner has not reported for runPolicy.restartAfterSilenceSeconds ({seconds})"
            self._end_gang(self.running[f"{names.LEARNER}-0"], reason)

    def _end_gang(self, process: Process, reason: str) -> None:
        """One failure ends the whole gang, which starts again after a pause."""
        if self._status.restarts - self._restarts_before >= self.job.spec.run_policy.backoff_limit:
            restarts = f" (restarts: {self._status.restarts})" if self.most_restarts else ""
            raise RunFailedError(f"{reason}{restarts}\n{process.last_lines()}")
        processes.stop(self._learners())
        self._free_receivers()
        self._await_gang()
        self._gang.note_end()
        message = f"{reason}; the learner restarts from its last checkpoint"
        self._update_status(phase="Starting", restarts=self._status.restarts + 1, message=message)
        self.on_poll(self._status, None)  # now, because the next poll may report a server that ended as well

    def _free_receivers(self) -> None:
        """Restart servers that may wait for the rest of the weights forever, as NCCL does if the sender has died."""
        if self.job.spec.weight_sync.backend != "nccl":
            return
        servers = [name for name in self._restarts if name.startswith(names.ROLLOUT)]
        servers = [name for name in servers if not self._restarts[name].is_waiting]
        processes.stop([self.running[name] for name in servers])
        for name in servers:
            self._start(name)

    def _start_gang_again(self) -> None:
        try:
            self._check_port(f"{names.LEARNER}-0")
        except RunFailedError as error:
            self._update_status(message=f"{error}; restarting in {self._gang.note_end():.0f} s")
            return
        Path(self._layout.site.termination_log).unlink(missing_ok=True)  # the next gang writes its own message
        for name in [name for name in self.running if name.startswith(names.LEARNER)]:
            self._start(name)
        self._gang.note_start()

    def _termination_message(self) -> str:
        path = Path(self._layout.site.termination_log)
        return path.read_text(errors="replace").strip() if path.exists() else ""

    def _failure_message(self) -> str:
        """The learner's message about its end. Raises an error if a restart cannot help."""
        message = self._termination_message()
        if message.startswith(env.INVALID_INPUT):
            raise InvalidJobError([SpecProblem("", message.removeprefix(env.INVALID_INPUT))])
        if message.startswith(env.STORAGE_UNUSABLE):
            raise RunFailedError(message.removeprefix(env.STORAGE_UNUSABLE), "volume")
        return "" if message.startswith(env.STOPPED) else message

    def _poll(self) -> None:
        time.sleep(_POLL_SECONDS)
        self._restart_servers()
        self._check_deadlines()
        progress = self._reports.latest()
        self._set_progress(progress)
        self._read_memory()
        if self.on_page is not None and self._reports.has_answered:
            self.on_page()
            self.on_page = None
        self.on_poll(self._status, progress)
        self._end_silent_gang(progress)

    def _restart_servers(self) -> None:
        for name, restarts in self._restarts.items():
            process = self.running[name]
            if restarts.is_due:
                self._start_again(name)
            elif process.exit_code is not None and not restarts.is_waiting:
                processes.stop([process])  # its child processes may still be running
                self._start_later(name, process.end_in_words())

    def _start_again(self, name: str) -> None:
        try:
            self._check_port(name)
        except RunFailedError as error:
            self._start_later(name, str(error))
        else:
            self._start(name)

    def _start_later(self, name: str, reason: str) -> None:
        pause = self._restarts[name].note_end()
        if pause is None:
            after = f" (after {counted(self.most_restarts, 'restart')})" if self.most_restarts else ""
            raise RunFailedError(f"{reason}{after}\n{self.running[name].last_lines()}", name)
        self._update_status(message=f"{reason}; restarting in {pause:.0f} s")

    def _check_deadlines(self) -> None:
        policy, now = self.job.spec.run_policy, self.clock()
        if policy.active_deadline_seconds is not None and now - self.started > policy.active_deadline_seconds:
            raise RunFailedError(
                f"the job ran longer than runPolicy.activeDeadlineSeconds ({policy.active_deadline_seconds})",
                "deadline",
            )
        if self._status.phase == "Starting" and now - self._gang_awaited > policy.startup_deadline_seconds:
            raise RunFailedError(
                "the job did not start training within runPolicy.startupDeadlineSeconds "
                f"({policy.startup_deadline_seconds}); see {self._files.logs}"
            )

    def _set_progress(self, progress: Progress | None) -> None:
        roles = []
        for role in names.ROLES:
            of_role = [p for name, p in self.running.items() if name.startswith(role)]
            alive = sum(p.exit_code is None for p in of_role)
            failed = sum(p.exit_code not in (None, 0) for p in of_role)
            roles.append(RoleStatus.of(role, desired=len(of_role), ready=alive, failed=failed))
        changes: dict[str, Any] = {"roles": tuple(roles), "replicas": roles[0].ready}
        if progress is not None:
            if self._reports.note_startup_stage(progress):
                self._gang_awaited = self.clock()
            changes |= self._reports.status_changes(progress, self._status)
        self._update_status(**changes)

    def _update_status(self, **changes: Any) -> None:
        status = self._status.model_copy(update=changes)
        if status == self._status and self._is_written:
            return
        self._status = status
        try:
            local_runs.write_status(self.run_dir, status)
            self._is_written = True
        except OSError:  # a full disk only ends the run if the learner needs it
            self._is_written = False

    def _read_memory(self) -> None:
        if time.monotonic() - self._memory_read_at < _MEMORY_EVERY_SECONDS:
            return
        self._memory_read_at = time.monotonic()
        alive = list(self.running.values())
        self.peak_memory_bytes = max(self.peak_memory_bytes, processes.resident_bytes(alive))
        with contextlib.suppress(OSError):  # not a reason to end a run, because most of the file stays valid
            processes.record(alive, self._files.processes)

    def _stop_all(self) -> None:
        # The last callback runs first, and the others run even if one fails.
        with contextlib.ExitStack() as stack:
            stack.callback(self._reservation.release)
            stack.callback(self._reports.close)
            stack.callback(self._set_stopped, *names.ROLES)
            for path in (self._files.processes, self._files.targets):
                stack.callback(_remove, path)
            if self._temporary is not None:
                stack.callback(self._temporary.cleanup)
            learners = self._learners()
            others = [p for p in self.running.values() if p not in learners]
            stop = partial(processes.stop, is_hurried=lambda: self.is_hurried)
            stack.callback(stop, others)
            stack.callback(self._set_stopped, names.LEARNER)  # while the allocator can still tell an open page
            stop(learners)  # first, so that the learner does not notice that its servers are gone

    def _set_stopped(self, *stopped: str) -> None:
        roles = {role: self._status.role(role) for role in names.ROLES}
        roles |= {role: RoleStatus.of(role, desired=0, ready=0, failed=roles[role].failed) for role in stopped}
        self._update_status(roles=tuple(roles.values()), replicas=roles[names.ROLLOUT].ready)


def _remove(path: Path) -> None:
    with contextlib.suppress(OSError):  # e.g. a file system that became read-only, and ended the run
        path.unlink(missing_ok=True)


def _now() -> str:
    return stamp(datetime.now(UTC))
