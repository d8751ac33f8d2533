"""What a run prints: each iteration once, messages once, a bar on a terminal, JSON alone on standard output."""

import io
import json
import re
from pathlib import Path
from typing import Any

import pytest
from rich.console import Console

from gvm_api.errors import SpecProblem
from gvm_api.iteration import IterationRecord
from gvm_api.progress import Progress, Waiting
from gvm_api.spec import JobSpec
from gvm_api.status import JobProgress, JobStatus
from gvm_cli.run.display import Display
from gvm_runs.display.summary import summary_line

SECONDS = {"pilot": 1.0, "main": 2.5, "plan": 0.01, "train": 4.0, "total": 8.0}


def line(iteration: int, **changes: Any) -> dict[str, Any]:
    return {
        "iteration": iteration,
        "accept_rate": 0.25,
        "loss": -0.5,
        "samples_per_second": 412.3,
        "predicted_variance": 0.6,
        "predicted_variance_uniform": 0.8,
        "realised_variance": None,
        "realised_variance_uniform": None,
        "num_samples_pilot": 40,
        "num_samples_main": 60,
        "tokens_generated_pilot": 400,
        "tokens_generated_main": 600,
        "samples_total": 100 * iteration,
        "seconds": SECONDS,
        "eval": None,
        **changes,
    }


BEFORE = {"iteration": 0, "step": 0, "seconds": {"total": 1.0}, "eval": {"held-out": {"accuracy": 0.125}}}


def append(run_dir: Path, *lines: dict[str, Any]) -> None:
    with (run_dir / "metrics.jsonl").open("a") as file:
        file.writelines(json.dumps(each) + "\n" for each in lines)


def console(*, terminal: bool = False) -> tuple[Console, io.StringIO]:
    out = io.StringIO()
    return Console(file=out, width=300, force_terminal=terminal, soft_wrap=True), out


def test_each_iteration_is_printed_once_and_earlier_ones_of_a_resumed_run_are_not(tmp_path: Path) -> None:
    append(tmp_path, BEFORE, line(1))
    to, out = console()
    with Display(console=to, run_dir=tmp_path) as display:
        status = JobStatus(phase="Running", progress=JobProgress(max_iterations=9))
        display.show(status, None)
        assert out.getvalue() == ""
        append(tmp_path, line(2), line(3))
        display.show(status, None)
        display.show(status, None)
    assert [text.split()[1] for text in out.getvalue().splitlines()] == ["2/9", "3/9"]


def test_an_iteration_is_not_printed_again_after_a_ctrl_c(tmp_path: Path, monkeypatch) -> None:
    def interrupt(*_):
        monkeypatch.undo()
        raise KeyboardInterrupt

    to, out = console()
    with Display(console=to, run_dir=tmp_path) as display:
        status = JobStatus(progress=JobProgress(max_iterations=9))
        append(tmp_path, line(1), line(2))
        monkeypatch.setattr(Display, "_print_findings", interrupt)
        with pytest.raises(KeyboardInterrupt):
            display.show(status, None)
        display.show(status, None)
    assert [text.split()[1] for text in out.getvalue().splitlines()] == ["1/9", "2/9"]


def test_an_evaluation_that_a_resumed_run_makes_up_for_is_printed(tmp_path: Path) -> None:
    append(tmp_path, line(1))
    to, out = console()
    with Display(console=to, run_dir=tmp_path) as display:
        status = JobStatus(progress=JobProgress(max_iterations=9))
        (tmp_path / "metrics.jsonl").write_text("")
        append(tmp_path, line(1, eval={"held-out": {"accuracy": 0.75}}))
        display.show(status, None)
        display.show(status, None)
    assert [text.split()[1:4] for text in out.getvalue().splitlines()] == [["1/9", "accuracy", "0.750"]]


def test_iterations_that_are_done_again_after_a_restart_are_printed_again(tmp_path: Path) -> None:
    to, out = console()
    with Display(console=to, run_dir=tmp_path) as display:
        status = JobStatus(progress=JobProgress(max_iterations=9))
        append(tmp_path, line(1), line(2), line(3))
        display.show(status, None)
        (tmp_path / "metrics.jsonl").write_text("")
        append(tmp_path, line(1))
        display.show(status, None)
        append(tmp_path, line(2))
        display.show(status, None)
    assert [text.split()[1] for text in out.getvalue().splitlines()] == ["1/9", "2/9", "3/9", "2/9"]


def test_message_is_printed_once_and_verbatim(tmp_path: Path) -> None:
    to, out = console()
    with Display(console=to, run_dir=tmp_path) as display:
        for message in ("", "rollout-0 [/red] ended", "rollout-0 [/red] ended", "again"):
            display.show(JobStatus(message=message), None)
    assert out.getvalue() == "rollout-0 [/red] ended\nagain\n"


def test_json_mode_prints_records_to_stdout_and_messages_to_the_console(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    to, out = console()
    with Display(console=to, run_dir=tmp_path, as_json=True) as display:
        append(tmp_path, BEFORE, line(1))
        display.show(JobStatus(message="restarted"), None)
    assert [json.loads(text) for text in capsys.readouterr().out.splitlines()] == [BEFORE, line(1)]
    assert out.getvalue() == "restarted\n"


def test_quiet_prints_no_iteration(tmp_path: Path) -> None:
    to, out = console(terminal=True)
    with Display(console=to, run_dir=tmp_path, quiet=True) as display:
        append(tmp_path, line(1))
        display.show(JobStatus(), None)
    assert out.getvalue() == ""


class Clock:
    """Seconds, moved by hand."""

    def __init__(self) -> None:
        self.now = 100.0

    def __call__(self) -> float:
        return self.now


RUNNING = Progress(
    phase="Running",
    stage="main",
    stage_fraction=0.449,
    iteration=2,
    max_iterations=20,
    accept_rate=0.25,
    samples_per_second=412.0,
    accuracy=0.5,
)


def test_on_a_terminal_a_bar_tells_stage_and_rates(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TERM", "xterm")
    clock = Clock()
    to, out = console(terminal=True)
    with Display(console=to, run_dir=tmp_path, clock=clock) as display:
        append(tmp_path, BEFORE)
        display.show(JobStatus(phase="Starting"), None)
        display.show(JobStatus(phase="Running"), Progress(phase="Starting"))
        display.show(JobStatus(phase="Running"), RUNNING)
        clock.now += 60.0
        display.show(JobStatus(phase="Running"), RUNNING.model_copy(update={"iteration": 3, "stage_fraction": None}))
    text = out.getvalue()
    assert "iteration 4/20 sampling" in text
    assert "accuracy 0.500  samples/s 412" in text


@pytest.mark.parametrize(("waited", "left"), [(0, "0:04:24"), (4, "0:04:20"), (20, "0:04:18"), (90, "")])
def test_the_time_left_includes_the_evaluations(tmp_path: Path, waited: int, left: str) -> None:
    clock, (to, out) = Clock(), console()
    held_out = {"everyIterations": 5, "datasets": [{"name": "held-out", "path": "e"}]}
    sections = {"algorithm": {"maxIterations": 30}, "evaluation": held_out}
    spec = JobSpec.model_validate({"model": {"path": "m"}, "dataset": {"path": "d"}, **sections})
    append(tmp_path, BEFORE | {"seconds": {"evaluate": 15, "total": 16}}, line(1, seconds={"total": 6}, time=50))
    with Display(console=to, run_dir=tmp_path, spec=spec, clock=clock, unix_clock=lambda: 50 + waited) as display:
        clock.now += 60.0
        display.show(JobStatus(phase="Running"), RUNNING)
    assert ("left " in out.getvalue()) == bool(left), "a run that waits has no estimate"
    assert left in out.getvalue(), "29 iterations of 6 s and 6 evaluations of 15 s"


def test_a_line_and_its_warnings_stay_whole(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TERM", "xterm")
    append(tmp_path, line(1, num_timeouts=1, unjudged_message="reward math took longer than 5 s"))
    out = io.StringIO()
    to = Console(file=out, width=60, force_terminal=True, color_system=None)
    Display(console=to, run_dir=tmp_path).show(JobStatus(progress=JobProgress(max_iterations=20)), None)
    first, warning, advice = out.getvalue().splitlines()
    assert advice.endswith("above it; give them no more than a wrong answer gets")
    assert summary_line(IterationRecord(**line(1)), 20) == first
    assert warning == "  warning: 1.0 % of the samples were not judged: reward math took longer than 5 s"


def test_the_start_says_what_is_being_loaded(tmp_path: Path) -> None:
    clock = Clock()
    to, out = console()
    spec = JobSpec.model_validate({"model": {"path": "org/model"}, "dataset": {"path": "train.csv"}})
    with Display(console=to, run_dir=tmp_path, spec=spec, clock=clock) as display:
        (tmp_path / "logs").mkdir()
        for logged, progress in (
            ("", None),
            ("INFO gvm_trainer.process.readiness: NotReady: waiting for http://127.0.0.1:8000\n", None),
            ("", Progress(phase="Starting", stage="first sync", max_iterations=20)),
        ):
            (tmp_path / "logs/learner-0.log").write_text(logged)
            clock.now += 31.0
            display.show(JobStatus(phase="Starting"), progress)
    assert out.getvalue().splitlines() == [
        "loading org/model into the learner and 1 vLLM server",
        "reading prompts from train.csv",
        "starting, step 1 of 3: loading the model and the prompts  (31.0 s elapsed)",
        "starting, step 2 of 3: waiting for vLLM to load the model  (1 min 02 s elapsed)",
        "starting, step 3 of 3: sending the weights to vLLM  (1 min 33 s elapsed)",
    ]


def test_a_message_is_whole_on_a_terminal_too(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TERM", "xterm")
    out = io.StringIO()
    to = Console(file=out, width=60, force_terminal=True, color_system=None)
    message = "rollout-0 ended with exit code 1: ValueError: no room for the KV cache; see runs/a/logs/rollout-0.log"
    Display(console=to, run_dir=tmp_path).show(JobStatus(message=message), None)
    assert out.getvalue() == f"{message}\n"


@pytest.mark.parametrize("terminal", [False, True])
def test_log_or_dumb_terminal_gets_a_progress_line_after_30_silent_seconds(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, terminal: bool
) -> None:
    monkeypatch.setenv("TERM", "dumb")
    clock = Clock()
    to, out = console(terminal=terminal)
    with Display(console=to, run_dir=tmp_path, clock=clock) as display:
        status = JobStatus(phase="Running", progress=JobProgress(max_iterations=20))
        for seconds in (29.0, 1.5, 20.0):
            clock.now += seconds
            slow = {"iteration": 0, "stage": "evaluate", "samples_per_second": 0.31}
            display.show(status, RUNNING.model_copy(update=slow))
        append(tmp_path, BEFORE, line(1), line(2))
        display.show(status, RUNNING)
        for _ in range(70):
            clock.now += 0.5
            display.show(status, RUNNING)
        clock.now += 31.0
        display.show(JobStatus(phase="Starting"), None)
    texts = [text.rstrip() for text in out.getvalue().splitlines()]
    assert texts[0] == "before training: evaluation 45 % done  accuracy 0.500  samples/s 0.3"
    assert [text[:15] for text in texts[1:4]] == ["before training", "iteration  1/20", "iteration  2/20"]
    assert texts[4] == "iteration 3/20 sampling 45 % done  accuracy 0.500  samples/s 412"
    assert texts[5].startswith("starting, step 1 of 3")
    assert not re.search(r"[^\x20-\x7e\n–]", out.getvalue())


def test_wait_for_a_server_is_reported_at_its_start_periodically_and_at_its_end(tmp_path: Path) -> None:
    clock, unix = Clock(), Clock()
    to, out = console()
    waiting = Waiting(who="sampling", target="http://10.0.0.7:8000", cause="Connection refused", since=unix.now)
    stuck = RUNNING.model_copy(update={"waiting": waiting})
    with Display(console=to, run_dir=tmp_path, clock=clock, unix_clock=unix) as display:
        status = JobStatus(phase="Running", progress=JobProgress(max_iterations=20))
        for progress, seconds in (
            (RUNNING, 1.0),
            (stuck, 1.0),
            (stuck, 31.0),
            (None, 1.0),
            (stuck, 1.0),
            (RUNNING, 9.0),
        ):
            clock.now += seconds
            unix.now += seconds
            display.show(status, progress)
    first, reminder, last = out.getvalue().splitlines()
    assert first == "sampling is waiting for http://10.0.0.7:8000: Connection refused"
    assert reminder.startswith("iteration 3/20 sampling 45 % done  waiting for http://10.0.0.7:8000 (33 s)")
    assert last == "sampling continues after 44 s"


def test_json_mode_prints_progress_to_the_console_unless_quiet(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    for quiet in (False, True):
        clock = Clock()
        to, out = console()
        with Display(console=to, run_dir=tmp_path, as_json=True, quiet=quiet, clock=clock) as display:
            clock.now += 31.0
            display.show(JobStatus(phase="Running"), RUNNING)
        assert out.getvalue().startswith("iteration 3/20 sampling 45 % done") is not quiet
    assert capsys.readouterr().out == ""


def test_control_characters_of_a_message_are_printed_as_escapes(tmp_path: Path) -> None:
    to, out = console()
    Display(console=to, run_dir=tmp_path).show(JobStatus(message="learner-0: \x1b[2Jgone\r"), None)
    assert out.getvalue() == "learner-0: \\x1b[2Jgone\\r\n"


def test_early_stop_message_is_deferred_until_after_the_final_table(tmp_path: Path) -> None:
    out = io.StringIO()
    status = JobStatus(phase="Running", message="stopped early after iteration 8")
    progress = Progress(phase="Succeeded", iteration=8, max_iterations=20)
    Display(console=Console(file=out), run_dir=tmp_path).show(status, progress)
    assert status.message not in out.getvalue()


def test_a_warning_of_the_checks_is_not_repeated_by_the_learner(tmp_path: Path) -> None:
    output, leak = io.StringIO(), "prompts contain a held-out question; remove these rows"
    display = Display(
        console=Console(file=output), run_dir=tmp_path, quiet=True, printed_warnings=[SpecProblem("", leak)]
    )
    for message in (leak, f"first; {leak}; last"):
        display.show(JobStatus(phase="Running", message=message), None)
    assert output.getvalue() == "first; last\n"
