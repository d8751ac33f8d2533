"""The output of `gvm run`: one line per iteration, and a progress bar or plain progress."""

import os
import shlex
import time
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field
from datetime import timedelta
from pathlib import Path

from rich.console import Console
from rich.progress import BarColumn, Progress, TextColumn, TimeElapsedColumn

from gvm_allocator.live.kept_file import version_of
from gvm_api import names
from gvm_api.env import NOT_READY
from gvm_api.errors import SpecProblem
from gvm_api.iteration import IterationRecord
from gvm_api.progress import Progress as LearnerProgress
from gvm_api.progress import Waiting
from gvm_api.spec import JobSpec
from gvm_api.status import JobStatus
from gvm_api.wording import compact, counted
from gvm_cli.records.figures import duration
from gvm_cli.terminal import printable
from gvm_runs.directory import RunDirectory
from gvm_runs.display.summary import iteration_warnings, summary_line
from gvm_runs.figures.stages import REEVALUATION, stage_name
from gvm_runs.figures.time_left import seconds_left
from gvm_runs.verdicts.judgement import findings

_REMINDER_SECONDS = 30.0
"""Interval after which a log gets a line of progress if nothing else was printed."""
_LOG_COLUMNS = 125
"""Width of a line of progress in a file or pipe."""
_BAR_COLUMNS = 12
_SYNC = "sending the weights to vLLM"
_TAIL_BYTES = 1024


@dataclass(kw_only=True, slots=True)
class Display:
    """Prints the progress of a run. Call `show` often; it prints what is new.

    With `as_json`, standard output only gets the lines of metrics.jsonl, and `console` should write to standard error.
    `quiet` does not suppress messages such as those about restarts.
    """

    console: Console
    run_dir: Path
    spec: JobSpec | None = None
    """If given, the start says what is being loaded, and there are findings and a time left."""
    as_json: bool = False
    quiet: bool = False
    printed_warnings: Sequence[SpecProblem] = ()
    """The warnings of the checks before the run. The learner finds many of them again."""
    clock: Callable[[], float] = time.monotonic
    """Seconds."""
    unix_clock: Callable[[], float] = time.time
    """Unix time, which the learner uses to report since when it has been waiting."""

    _seen: int = 0
    _lines: list[IterationRecord] = field(default_factory=list)
    _version: str | None = None
    """Version of metrics.jsonl when it was last read."""
    _bar: Progress | None = None
    _message: str = ""
    _waiting: Waiting | None = None
    _printed_at: float = field(init=False)
    _began_at: float = field(init=False)
    _findings: Collection[str] = ()
    """The reasons of the findings that were printed and still hold."""

    def __post_init__(self) -> None:
        self._printed_at = self._began_at = self.clock()

    def __enter__(self) -> Display:
        self._seen = len(self._read_lines())
        if self.spec is not None and not self.quiet:
            self._print(_loading_message(self.spec))
        is_interactive = self.console.is_terminal and not self.console.is_dumb_terminal  # lines can be redrawn
        if is_interactive and not self.as_json and not self.quiet:
            where = TextColumn("{task.description}", style="bold", markup=False)
            columns = (where, BarColumn(_BAR_COLUMNS), TextColumn("{task.fields[facts]}", markup=False))
            self._bar = Progress(*columns, TimeElapsedColumn(), console=self.console, transient=True)
            self._bar.add_task("starting", total=1.0, facts="")
            self._bar.start()
        return self

    def __exit__(self, *_: object) -> None:
        if self._bar is not None:
            self._bar.stop()

    def _without_printed(self, message: str) -> str:
        rest = f"; {message}; "
        for warning in self.printed_warnings:
            rest = rest.replace(f"; {warning}; ", "; ")
        return rest[2:-2]

    def show(self, status: JobStatus, progress: LearnerProgress | None) -> None:
        """Print new iterations and messages, and the progress of the current stage."""
        self._print_new_lines(status.progress.max_iterations)
        # The message of a finished run follows the final table.
        is_final = status.has_finished or (progress is not None and progress.has_stopped_early)
        if status.message and status.message != self._message:
            self._message = status.message
            news = self._without_printed(status.message)
            if news and not is_final:
                self._print(news, style="yellow")
        if progress is not None:
            self._show_waiting(progress.waiting)
        where = self._describe_position(status, progress)
        if self._bar is not None:
            done = progress.iteration / progress.max_iterations if progress and progress.max_iterations else 0.0
            if progress and progress.sft and not self._seen:
                done = progress.sft.step / progress.sft.max_steps
            room = self.console.width - len(where) - _BAR_COLUMNS - len("   0:00:00")
            facts = _join_within_width(room, self._facts(progress))
            self._bar.update(self._bar.task_ids[0], completed=done, description=where, facts=facts)
        elif not self.quiet and self.clock() - self._printed_at >= _REMINDER_SECONDS:
            elapsed = f"({duration(self.clock() - self._began_at)} elapsed)" if status.phase == "Starting" else ""
            self._print(_join_within_width(_LOG_COLUMNS, [where, elapsed, *self._facts(progress)]))

    def _print_new_lines(self, max_iterations: int) -> None:
        before, lines = self._lines, self._read_lines()
        self._seen = min(self._seen, len(lines))  # a restarted learner removes lines
        if self._seen and not self.as_json and lines[self._seen - 1].eval and not before[self._seen - 1].eval:
            self._seen -= 1  # a resumed run has added the evaluation that a stop cut short
        for index in range(self._seen, len(lines)):
            self._seen += 1  # first, because this is called again after a Ctrl-C
            self._print_line(lines[index], lines[:index], max_iterations)
            self._print_findings(lines[: index + 1])

    def _read_lines(self) -> list[IterationRecord]:
        """The run's records. The file is only read if it has changed, because a long run has thousands of lines."""
        directory = RunDirectory(self.run_dir)
        version = version_of(directory.metrics)
        if version != self._version:
            self._version, self._lines = version, directory.read_metrics().records
        return self._lines

    def _show_waiting(self, waiting: Waiting | None) -> None:
        """Print a line when the learner starts waiting for a server, and another when it continues."""
        before, self._waiting = self._waiting, waiting
        if before is None and waiting is not None:
            self._print(f"{waiting.who} is waiting for {waiting.target}: {waiting.cause}", style="yellow")
        elif before is not None and waiting is None:
            self._print(f"{before.who} continues after {self.unix_clock() - before.since:.0f} s", style="yellow")

    def _print(self, text: str, *, style: str = "") -> None:
        self._printed_at = self.clock()
        self.console.print(printable(text), style=style, highlight=False, markup=False, soft_wrap=True)

    def _print_line(self, line: IterationRecord, earlier: Sequence[IterationRecord], max_iterations: int) -> None:
        if self.quiet:
            return
        if self.as_json:
            self._printed_at = self.clock()
            print(line.to_json(), flush=True)
            return
        self._print(summary_line(line, max_iterations, self.spec.evaluation.metric if self.spec else "accuracy"))
        for warning in iteration_warnings(line, earlier):
            self._print(f"  {warning}", style="yellow")

    def _print_findings(self, lines: Sequence[IterationRecord]) -> None:
        """Print each finding when it begins. The closing table has those that still hold."""
        if self.spec is None:
            return
        current = findings(self.spec, lines)
        before, self._findings = self._findings, {finding.reason for finding in current}
        for finding in current:
            if finding.reason not in before:
                self._print(f"  warning: {finding.for_run(shlex.quote(str(self.run_dir))).text}", style="yellow")

    def _describe_position(self, status: JobStatus, progress: LearnerProgress | None) -> str:
        """The current iteration and its stage, e.g. iteration 3/20 sampling 45 % done."""
        if status.phase == "Starting" and (progress is None or progress.stage in ("", "resuming", "first sync")):
            log = RunDirectory(self.run_dir).log(f"{names.LEARNER}-0")
            return startup_step(progress, log, is_colocated=self.spec is not None and self.spec.rollout.colocate)
        if progress is None or not progress.stage:
            return status.phase.lower()
        fraction = "" if progress.stage_fraction is None else f" {100 * progress.stage_fraction:.0f} % done"
        stage = stage_name(progress.stage) + fraction
        if progress.stage == REEVALUATION:
            return stage
        if progress.sft is not None and not self._seen:
            return f"SFT {progress.sft.text}" if progress.stage == "sft" else f"SFT step {progress.sft.step}: {stage}"
        if not self._seen and not progress.iteration:
            return f"before training: {stage}"
        if not progress.max_iterations:
            return f"after SFT: {stage}"
        current = min(progress.iteration + 1, progress.max_iterations)
        return f"iteration {current}/{progress.max_iterations} {stage}"

    def _facts(self, progress: LearnerProgress | None) -> list[str]:
        """The figures next to the progress bar, the most important first."""
        if progress is None or not progress.max_iterations:
            return []
        reward, wait = progress.eval_reward, progress.waiting
        return [
            printable(f"waiting for {wait.target} ({self.unix_clock() - wait.since:.0f} s)") if wait else "",
            self._time_left(progress),
            "" if progress.accuracy is None else f"accuracy {progress.accuracy:.3f}",
            f"eval reward {reward.text}" if reward and reward.mean != progress.accuracy else "",
            "" if progress.samples_per_second is None else f"samples/s {compact(progress.samples_per_second)}",
        ]

    def _time_left(self, progress: LearnerProgress) -> str:
        if self.spec is None or progress.phase != "Running":
            return ""
        left = seconds_left(self.spec, self._lines, self.unix_clock())
        return "" if left is None else f"left {timedelta(seconds=round(left))}"


def _join_within_width(width: int, texts: Sequence[str]) -> str:
    """A line with the texts that fit into the width. Earlier ones take priority."""
    line = ""
    for text in filter(None, texts):
        longer = f"{line}  {text}".lstrip()
        line = longer if len(longer) <= width else line
    return line


def _loading_message(spec: JobSpec) -> str:
    servers = counted(spec.rollout.replicas, "vLLM server")
    return f"loading {spec.model.path} into the learner and {servers}\nreading prompts from {spec.dataset.paths}"


def startup_step(progress: LearnerProgress | None, learner_log: Path, *, is_colocated: bool) -> str:
    """For example: starting, step 2 of 3: waiting for vLLM to load the model."""
    steps = ["loading the model and the prompts", "waiting for vLLM to load the model"]
    if is_colocated:  # the servers load first, and then make room
        steps = ["loading the model into vLLM, then into the learner"]
    if progress is not None and progress.stage == "reading images":
        number, text = 1, f"reading a data set's images, {progress.stage_fraction or 0:.0%}"
    elif progress is not None and progress.max_iterations and (progress.stage or progress.phase != "Starting"):
        number, text = len(steps) + 1, "restoring the checkpoint" if progress.stage == "resuming" else _SYNC
    else:
        number = len(steps) if NOT_READY.encode() in _last_line(learner_log) else 1
        text = steps[number - 1]
    return f"starting, step {number} of {len(steps) + 1}: {text}"


def _last_line(log: Path) -> bytes:
    try:
        with log.open("rb") as file:
            file.seek(max(0, file.seek(0, os.SEEK_END) - _TAIL_BYTES))
            return file.read().rstrip().rpartition(b"\n")[2]
    except FileNotFoundError:
        return b""
