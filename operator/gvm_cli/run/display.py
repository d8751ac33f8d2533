"""The output of `gvm run`: one line per iteration, a progress bar or plain progress, and a table at the end."""

import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from rich.console import Console
from rich.progress import BarColumn, Progress, TaskID, TextColumn, TimeElapsedColumn
from rich.table import Table
from rich.text import Text

from gvm_allocator.live.kept_file import version_of
from gvm_api.iteration import EvaluationScore, IterationRecord, VarianceKind
from gvm_api.status import JobStatus
from gvm_api.summary import compact, percent, summary_line
from gvm_api.wire import Progress as LearnerProgress
from gvm_api.wire import Waiting
from gvm_cli.records import run_directory
from gvm_cli.records.figures import variance_ratio
from gvm_cli.terminal import printable

_REMINDER_SECONDS = 30.0
"""Interval after which a log gets a line of progress if nothing else was printed."""


@dataclass(kw_only=True, slots=True)
class Display:
    """Prints the progress of a run. Call `show` often; it prints what is new.

    With `as_json`, standard output only gets the lines of metrics.jsonl, and `console` should write to standard error.
    `quiet` does not suppress messages such as those about restarts.
    """

    console: Console
    run_dir: Path
    as_json: bool = False
    quiet: bool = False
    clock: Callable[[], float] = time.monotonic
    """Seconds."""
    unix_clock: Callable[[], float] = time.time
    """Unix time, which the learner uses to report since when it has been waiting."""

    _seen: int = 0
    _lines: list[IterationRecord] = field(default_factory=list)
    _version: str | None = None
    """Version of metrics.jsonl when it was last read."""
    _bar: Progress | None = None
    _task: TaskID | None = None
    _message: str = ""
    _waiting: Waiting | None = None
    _first: tuple[float, int] | None = None
    """When training began or went on, and the number of completed iterations at that time."""
    _last: tuple[float, int] = (0.0, 0)
    """The same for the last completed iteration."""
    _printed_at: float = field(init=False)

    def __post_init__(self) -> None:
        self._printed_at = self.clock()

    def __enter__(self) -> "Display":
        self._seen = len(run_directory.read_metrics(self.run_dir))
        if self._is_interactive and not self.as_json and not self.quiet:
            columns = (TextColumn("[bold]{task.description}"), BarColumn(), TextColumn("{task.fields[facts]}"))
            self._bar = Progress(*columns, TimeElapsedColumn(), console=self.console)
            self._task = self._bar.add_task("starting", total=1.0, facts="")
            self._bar.start()
        return self

    def __exit__(self, *_: object) -> None:
        if self._bar is not None:
            self._bar.stop()

    @property
    def _is_interactive(self) -> bool:
        """Whether lines can be redrawn. Dumb terminals are treated like files."""
        return self.console.is_terminal and not self.console.is_dumb_terminal

    def show(self, status: JobStatus, progress: LearnerProgress | None) -> None:
        """Print new iterations and messages, and the progress of the current stage."""
        if status.message and status.message != self._message:
            self._message = status.message
            self._print(printable(status.message), style="yellow", whole=True)
        if progress is not None:
            self._show_waiting(progress.waiting)
            self._note_iteration(progress)
        lines = self._read_lines()
        self._seen = min(self._seen, len(lines))  # a restarted learner removes lines
        for line in lines[self._seen :]:
            self._print_line(line, status.progress.max_iterations)
        self._seen = len(lines)
        if self._bar is not None and self._task is not None:
            self._move_bar(self._bar, self._task, status, progress)
        elif not self.quiet and self.clock() - self._printed_at >= _REMINDER_SECONDS:
            self._print("  ".join(_nonempty(self._where(status, progress), *self._facts(progress))))

    def _read_lines(self) -> list[IterationRecord]:
        """The run's records. The file is only read if it has changed, because a long run has thousands of lines."""
        version = version_of(self.run_dir / run_directory.METRICS_FILE)
        if version != self._version:
            self._version, self._lines = version, run_directory.read_metrics(self.run_dir)
        return self._lines

    def _show_waiting(self, waiting: Waiting | None) -> None:
        """Print a line when the learner starts waiting for a server, and another when it continues."""
        before, self._waiting = self._waiting, waiting
        if before is None and waiting is not None:
            text = f"{waiting.who} is waiting for {waiting.target}: {waiting.cause}"
            self._print(printable(text), style="yellow")
        elif before is not None and waiting is None:
            self._print(f"{before.who} continues after {self.unix_clock() - before.since:.0f} s", style="yellow")

    def _print(self, text: str, *, style: str = "", whole: bool = False) -> None:
        self._printed_at = self.clock()
        # Terminals get shortened lines, so that columns stay aligned. Logs get the whole line.
        is_cut = self._is_interactive and not whole
        fit: Any = {"no_wrap": True, "overflow": "ellipsis", "soft_wrap": False} if is_cut else {}
        self.console.print(text, style=style, highlight=False, markup=False, **({"soft_wrap": True} | fit))

    def _print_line(self, line: IterationRecord, max_iterations: int) -> None:
        if self.quiet:
            return
        if self.as_json:
            self._printed_at = self.clock()
            print(line.to_json(), flush=True)
            return
        self._print(summary_line(line, max_iterations))

    def _move_bar(self, bar: Progress, task: TaskID, status: JobStatus, progress: LearnerProgress | None) -> None:
        done = progress.iteration / progress.max_iterations if progress and progress.max_iterations else 0.0
        facts = "  ".join(_nonempty(*self._facts(progress)))
        bar.update(task, completed=done, description=self._where(status, progress), facts=facts)

    def _where(self, status: JobStatus, progress: LearnerProgress | None) -> str:
        """The current iteration and its stage, e.g. iteration 3/20 main 45 %."""
        if progress is None or not progress.max_iterations or not progress.stage:
            return status.phase.lower()
        stage = progress.stage + ("" if progress.stage_fraction is None else f" {100 * progress.stage_fraction:.0f} %")
        if not self._seen and not progress.iteration:
            return f"before training {stage}"
        current = min(progress.iteration + 1, progress.max_iterations)
        return f"iteration {current}/{progress.max_iterations} {stage}"

    def _facts(self, progress: LearnerProgress | None) -> list[str]:
        if progress is None or not progress.max_iterations:
            return []
        return [
            self._wait(progress.waiting),
            "" if progress.samples_per_second is None else f"samples/s {compact(progress.samples_per_second)}",
            _fact("accept", progress.accept_rate, ".2f"),
            _fact("accuracy", progress.accuracy, ".3f"),
            self._time_left(progress),
        ]

    def _wait(self, waiting: Waiting | None) -> str:
        if waiting is None:
            return ""
        return printable(f"waiting for {waiting.target} ({self.unix_clock() - waiting.since:.0f} s)")

    def _note_iteration(self, progress: LearnerProgress) -> None:
        # Until a learner is running, it has not loaded its checkpoint, and reports iteration 0.
        if progress.phase == "Running" and (self._first is None or progress.iteration != self._last[1]):
            self._last = (self.clock(), progress.iteration)
            self._first = self._first or self._last

    def _time_left(self, progress: LearnerProgress) -> str:
        """The time until the end, if the other iterations take as long as those so far."""
        reached, iteration = self._last
        since, first = self._first or self._last
        if iteration <= first:
            return ""
        end = reached + (reached - since) / (iteration - first) * (progress.max_iterations - iteration)
        left = max(0, int(end - self.clock()))
        return f"left {left // 3600}:{left % 3600 // 60:02}:{left % 60:02}"


def _fact(name: str, value: float | None, form: str) -> str:
    return "" if value is None else f"{name} {value:{form}}"


def _nonempty(*texts: str) -> list[str]:
    return [text for text in texts if text]


def final_table(lines: Sequence[IterationRecord], facts: Mapping[str, str]) -> Table:
    """The results and cost of a run. `facts` are additional rows, e.g. the path of the checkpoint."""
    table = Table(show_header=False, title="run")
    evaluated = [line for line in lines if line.eval]
    for name in evaluated[0].scores if evaluated else ():
        first, *others = [line.scores[name] for line in evaluated if name in line.scores]
        after = f", {_accuracy(others[-1])} after" if others else ""  # a run that was cut short has none
        when = "before" if evaluated[0].iteration == 0 else f"at iteration {evaluated[0].iteration}"  # a lost record
        table.add_row(f"accuracy {name}", f"{_accuracy(first)} {when}{after}")
    trained = [line for line in lines if line.iteration > 0]
    if trained:
        pilot, num_samples = _sum(line.num_samples_pilot for line in trained), trained[-1].samples_total
        num_samples = num_samples or sum(line.num_samples for line in trained)
        pilot_tokens = _sum(line.tokens_generated_pilot for line in trained)
        num_tokens = trained[-1].tokens_total or sum(line.tokens_generated for line in trained)
        table.add_row("samples", f"{num_samples:,.0f}" + (f" (pilot {pilot:,.0f})" if pilot else ""))
        table.add_row("tokens generated", f"{num_tokens:,.0f}" + (f" (pilot {pilot_tokens:,.0f})" if pilot else ""))
        table.add_row("variance, predicted", _mean_ratio(trained, "predicted"))
        table.add_row("variance, realised", _mean_ratio(trained, "realised"))
        for stage, share in _stage_shares(trained).items():
            table.add_row(f"time in {stage}", f"{share:.0%}")
    for name, value in facts.items():
        table.add_row(name, Text(value))  # brackets in it are not markup
    return table


def _accuracy(score: EvaluationScore) -> str:
    if score.accuracy is None:
        return "–"
    unjudged = f" ({percent(score.unjudged_fraction)} not judged)" if score.unjudged_fraction else ""
    return f"{score.accuracy:.3f}{unjudged}"


def _stage_shares(lines: Sequence[IterationRecord]) -> dict[str, float]:
    total = _sum(line.stage_seconds("total") for line in lines)
    stages = dict.fromkeys(stage for line in lines for stage in line.seconds or {} if stage != "total")
    spent = {stage: _sum(line.stage_seconds(stage) for line in lines) for stage in stages}
    return {stage: own / total for stage, own in spent.items() if own} if total else {}


def _sum(values: Iterable[float | None]) -> float:
    return sum(value or 0 for value in values)


def _mean_ratio(lines: Sequence[IterationRecord], kind: VarianceKind) -> str:
    ratio, num_known = variance_ratio(lines, kind)
    if not num_known:
        return "not measured"
    return f"{ratio:.2f} × that of equal sample sizes, over {num_known} iterations"
