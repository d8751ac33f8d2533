"""Runs a job's processes on this machine, as Deployments and a Job would in a cluster.

Starts the processes of a `Layout`, and owns their restarts and deadlines. A `StatusFile` records what happens.
"""

import contextlib
import os
import tempfile
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from gvm_api import env, names
from gvm_api.grace_period import stop_seconds
from gvm_api.load import InvalidJobError
from gvm_api.progress import Progress
from gvm_api.spec import GVMTrainingJob
from gvm_api.status import JobStatus
from gvm_api.wording import counted
from gvm_cli.records import local_runs
from gvm_cli.run import ports, processes
from gvm_cli.run.layout import Layout
from gvm_cli.run.page_address import PageAddress, take_address
from gvm_cli.run.processes import Process
from gvm_cli.run.restarts import MAX_RESTARTS, Restarts
from gvm_cli.run.status_file import LearnerReports, StatusFile
from gvm_cli.terminal import invalid_job
from gvm_host.temporary import TemporaryFolder, delete_abandoned
from gvm_operator.decision.observed import saved_report_in
from gvm_operator.decision.reports import with_saved_figures
from gvm_runs.directory import RunDirectory
from gvm_runs.rewind import due_rewind

SAME_COMMAND = "the same command"
_POLL_SECONDS = 0.5
_MEMORY_EVERY_SECONDS = 15.0
_FIRST_LEARNER = f"{names.LEARNER}-0"
_LONGEST_BASE = 50
"""Bytes. The path of a Unix socket is limited to 107, and has the names of the run's folder and a UUID after it."""


class RunFailedError(RuntimeError):
    """The run ended without success. The message contains the reason and the path of the log."""

    def __init__(self, message: str, subject: str = "") -> None:
        super().__init__(message)
        self.subject = subject
        """What has failed, if that is known: a process such as rollout-0, "volume" or "deadline"."""


@dataclass(kw_only=True, slots=True)
class LocalRun:
    """One run of one job on this machine.

    `on_poll` is called about twice a second with the status and the learner's progress. Raises like `Layout`.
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
    _status: StatusFile = field(init=False)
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
        self._status = StatusFile(self.run_dir, self.job.spec)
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
        rewind = due_rewind(self.job, self._files)
        resumption = self._files.resumption() if rewind is None else f"go back to iteration {rewind.iteration}"
        return f"interrupted; run {self.again} to {resumption}"

    def execute(self) -> JobStatus:
        """Run the job to its end, and return its final status.

        Raises:
            RunFailedError: the learner failed more often than backoffLimit allows, or a deadline passed.
            InvalidJobError: the learner cannot use the job's model, data or reward.
        """
        local_runs.write_job(self.run_dir, self.job)
        warning = ""
        try:
            processes.end_recorded(self._files.processes)  # those of a killed run
        except ValueError as error:
            warning = str(error)
        # Of the learner's nodes, only the first one serves metrics.
        serving = {name: self._layout.ports[name] for name in (*self._restarts, _FIRST_LEARNER)}
        local_runs.write_targets(self.run_dir, self.job, serving)
        before, recorded_job = local_runs.read_status(self.run_dir), self._files.job.read_bytes()
        self._restarts_before = before.restarts
        self._status.begin(before, warning)
        try:
            Path(self._layout.site.termination_log).unlink(missing_ok=True)
            self._temporary = temporary_folder()
            for name in self._layout.commands:
                if taken := self._taken_port(name):
                    raise RunFailedError(taken, name)
            self._await_gang()
            for name in self._layout.commands:
                self._start(name)
            self._gang.note_start()
            while not self._learner_is_done():
                self._poll()
            self._set_progress(self._reports.latest())
            self._status.succeed()
        except (RunFailedError, InvalidJobError) as error:
            self._status.fail(str(error).splitlines()[0])
            is_refused = isinstance(error, InvalidJobError) and self._files.job.read_bytes() == recorded_job
            if is_refused and (before.has_finished or self._files.pending_job.exists()):  # it is as it was
                self._status.update(**dict(before))
            raise
        except KeyboardInterrupt, SystemExit, BrokenPipeError:  # the last if the reader of our output has ended
            self.is_stopping = True
            self._suspend()
            raise
        except OSError as error:  # from our own files, mostly because of a full disk
            message = f"{self.run_dir}: cannot be written ({error}); fix this, then run {self.again}"
            self._status.fail(message)
            raise RunFailedError(message, "volume") from error
        finally:
            self.is_stopping = True
            self._stop_all()
            self._files.next_job.unlink(missing_ok=True)
            self.is_stopping = False
        return self._status.current

    def _suspend(self) -> None:
        """Give the learner time to save the last finished iteration, and record where the run will resume."""
        was_training = self._status.current.phase == "Running" and self._files.metrics.exists()  # a trial has none
        self._status.update(phase="Suspended", message=self.interrupted_message())
        if was_training:
            waiting = f"saving a checkpoint; another Ctrl-C skips that, and the run would {self._files.resumption()}"
            self._show(waiting)
            seconds = stop_seconds(self.job.spec.learner)
            processes.stop(self._learners(), grace_seconds=seconds, is_hurried=lambda: self.is_hurried)
            self._status.update(message=self.interrupted_message())
            if (saved := saved_report_in(self._termination_message())) is not None:
                self._status.update(progress=with_saved_figures(self._status.current, saved).progress)
            self._show("")  # an iteration may have ended meanwhile

    def _show(self, message: str) -> None:
        with contextlib.suppress(OSError):  # the terminal or the reader of our output may be gone
            self.on_poll(self._status.current.model_copy(update={"message": message}), None)

    def _learners(self) -> list[Process]:
        return [process for name, process in self.running.items() if name.startswith(names.LEARNER)]

    def _taken_port(self, name: str) -> str:
        """What to say if one of the process's ports is taken. It cannot move, because others know the address."""
        port_names = [name, "weights", "rendezvous"] if name == _FIRST_LEARNER else [name]
        for port in (self._layout.ports[key] for key in port_names):
            if not ports.is_free(port):
                fix = f"stop that, or run {self.again} again to resume with other ports"
                return f"{name}: port {port} is used by another program; {fix}"
        return ""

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
        ended = [process for process in self._learners() if process.exit_code is not None]
        if failed := next((process for process in ended if process.exit_code), None):
            self._end_gang(failed, failed.end_in_words(self._failure_message()))
            return False
        return len(ended) == len(self._learners())

    def _end_silent_gang(self, progress: Progress | None) -> None:
        seconds = self.job.spec.run_policy.restart_after_silence_seconds
        since = progress.silent_since if progress is not None else None
        if seconds is not None and since is not None and time.time() - since >= seconds and not self._gang.is_waiting:
            reason = f"the learner has not reported for runPolicy.restartAfterSilenceSeconds ({seconds})"
            self._end_gang(self.running[_FIRST_LEARNER], reason)

    def _end_gang(self, process: Process, reason: str) -> None:
        """One failure ends the whole gang, which starts again after a pause."""
        if self._status.current.restarts - self._restarts_before >= self.job.spec.run_policy.backoff_limit:
            restarts = f" (restarts: {self._status.current.restarts})" if self.most_restarts else ""
            raise RunFailedError(f"{reason}{restarts}\n{process.last_lines()}")
        processes.stop(self._learners())
        self._free_receivers()
        self._await_gang()
        self._gang.note_end()
        message = f"{reason}; the learner restarts from its last checkpoint"
        self._status.update(phase="Starting", restarts=self._status.current.restarts + 1, message=message)
        self.on_poll(self._status.current, None)  # now, because the next poll may report a server that ended as well

    def _free_receivers(self) -> None:
        """Restart servers that may wait for the rest of the weights forever, as NCCL does if the sender has died."""
        if self.job.spec.weight_sync.backend != "nccl":
            return
        servers = [name for name, each in self._restarts.items() if name != names.ALLOCATOR and not each.is_waiting]
        processes.stop([self.running[name] for name in servers])
        for name in servers:
            self._start(name)

    def _start_gang_again(self) -> None:
        if taken := self._taken_port(_FIRST_LEARNER):
            self._status.update(message=f"{taken}; restarting in {self._gang.note_end():.0f} s")
            return
        Path(self._layout.site.termination_log).unlink(missing_ok=True)  # the next gang writes its own message
        for process in self._learners():
            self._start(process.name)
        self._gang.note_start()

    def _termination_message(self) -> str:
        path = Path(self._layout.site.termination_log)
        return path.read_text(errors="replace").strip() if path.exists() else ""

    def _failure_message(self) -> str:
        """The learner's message about its end. Raises an error if a restart cannot help."""
        message = self._termination_message()
        if message.startswith(env.INVALID_INPUT):
            raise invalid_job("", message.removeprefix(env.INVALID_INPUT))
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
        self.on_poll(self._status.current, progress)
        self._end_silent_gang(progress)

    def _restart_servers(self) -> None:
        for name, restarts in self._restarts.items():
            process = self.running[name]
            if restarts.is_due:
                if taken := self._taken_port(name):
                    self._start_later(name, taken)
                else:
                    self._start(name)
            elif process.exit_code is not None and not restarts.is_waiting:
                processes.stop([process])  # its child processes may still be running
                self._start_later(name, process.end_in_words())

    def _start_later(self, name: str, reason: str) -> None:
        pause = self._restarts[name].note_end()
        if pause is None:
            after = f" (after {counted(self.most_restarts, 'restart')})" if self.most_restarts else ""
            raise RunFailedError(f"{reason}{after}\n{self.running[name].last_lines()}", name)
        self._status.update(message=f"{reason}; restarting in {pause:.0f} s")

    def _check_deadlines(self) -> None:
        policy, now = self.job.spec.run_policy, self.clock()
        if policy.active_deadline_seconds is not None and now - self.started > policy.active_deadline_seconds:
            raise RunFailedError(
                f"the job ran longer than runPolicy.activeDeadlineSeconds ({policy.active_deadline_seconds})",
                "deadline",
            )
        if self._status.current.phase == "Starting" and now - self._gang_awaited > policy.startup_deadline_seconds:
            raise RunFailedError(
                "the job did not start training within runPolicy.startupDeadlineSeconds "
                f"({policy.startup_deadline_seconds}); see {self._files.logs}"
            )

    def _set_progress(self, progress: Progress | None) -> None:
        if progress is not None and self._reports.note_startup_stage(progress):
            self._gang_awaited = self.clock()
        changes = {} if progress is None else self._reports.status_changes(progress, self._status.current)
        self._status.count(self.running, **changes)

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
            stack.callback(self._status.note_stopped, *names.ROLES)
            for path in (self._files.processes, self._files.targets):
                stack.callback(_remove, path)
            if self._temporary is not None:
                stack.callback(self._temporary.cleanup)
            learners = self._learners()
            others = [p for p in self.running.values() if p not in learners]
            stop = partial(processes.stop, is_hurried=lambda: self.is_hurried)
            stack.callback(stop, others)
            stack.callback(self._status.note_stopped, names.LEARNER)  # while the allocator can still tell an open page
            stop(learners)  # first, so that the learner does not notice that its servers are gone


def temporary_folder() -> TemporaryFolder:
    """A folder for a run's sockets, downloaded weights and launch logs. Those of killed runs are deleted first."""
    prefix, usual = "gvm-run-", Path(tempfile.gettempdir())
    base = usual if len(os.fsencode(usual)) <= _LONGEST_BASE or not Path("/tmp").is_dir() else Path("/tmp")
    delete_abandoned(prefix, base)
    try:
        return TemporaryFolder(prefix, base)
    except OSError as error:
        raise RunFailedError(f"TMPDIR: cannot create a directory there ({error}); choose another place") from error


def _remove(path: Path) -> None:
    with contextlib.suppress(OSError):  # e.g. a file system that became read-only, and ended the run
        path.unlink(missing_ok=True)
