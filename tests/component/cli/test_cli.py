"""The command line: help, exit 0 for valid input, and exit 2 with one line per error for invalid input."""

import contextlib
import json
import os
import pty
import re
import subprocess
import sys
import time
import tomllib
from collections.abc import Callable
from pathlib import Path
from typing import Any

import psutil
import pytest
import yaml
from cluster_in_memory import new_job
from typer.testing import CliRunner
from validate_output import without_defaults

from gvm_api import env, yaml_format
from gvm_cli.main import COMMANDS, app

ROOT = Path(__file__).parents[3]
EXAMPLE = ROOT / "examples" / "arithmetic.yaml"
GVM = [sys.executable, "-m", "gvm_cli"]
WITHOUT_DRAWING = [sys.executable, str(ROOT / "tests/support/no_drawing.py")]


def job_text(**spec: Any) -> str:
    return yaml.safe_dump(new_job(**{"dataset": {"path": "org/data"}} | spec))


BAD_FILES = [
    ("no file", None, ["{file}: cannot be read ([Errno 2] No such file or directory: '{file}'); give the path"]),
    ("empty", "", ["{file}: contains 0 documents; write exactly one object of kind GVMTrainingJob"]),
    ("not YAML", "a: [", ["{file}: line 1: "]),
    ("a key twice", "kind: A\nkind: B\n", ["{file}: line 2: key 'kind' is given twice; remove one"]),
    (
        "an empty object",
        "{}",
        ["apiVersion: is missing", "kind: is missing", "metadata: is missing", "spec: is missing"],
    ),
    ("a typo", job_text(modle={}), ["spec.modle: unknown field (value {}); did you mean 'model'?"]),
    (
        "two faults",
        job_text(algorithm={"name": "ppo"}, rollout={"topP": 0.5}),
        ["spec.algorithm.name: 'ppo' is not valid; ", "spec.rollout.topP: 0.5 would sample from a different"],
    ),
    ("a value of many lines", job_text(reward={"pattern": "x\n" * 999}), ["spec.reward.pattern: 'x\\nx"]),
]


@pytest.mark.parametrize("command", ["validate", "render", "run"])
@pytest.mark.parametrize(("name", "text", "expected"), BAD_FILES, ids=[name for name, _, _ in BAD_FILES])
def test_invalid_job_file_exits_2_with_one_line_per_error(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, command: str, name: str, text: str | None, expected: list[str]
) -> None:
    monkeypatch.chdir(tmp_path)
    file = tmp_path / "job.yaml"
    if text is not None:
        file.write_text(text)
    result = CliRunner().invoke(app, [command, str(file)])
    assert (result.exit_code, result.stdout) == (2, "")
    lines = result.stderr.splitlines()
    assert len(lines) == len(expected), result.stderr
    for line, start in zip(lines, expected, strict=True):
        assert line.startswith("gvm: " + start.replace("{file}", str(file))), line
    assert not (tmp_path / "runs").exists(), "a refused run leaves nothing behind"


def test_version_option_prints_the_package_version() -> None:
    package = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    result = CliRunner().invoke(app, ["--version"])
    assert (result.exit_code, result.stdout, result.stderr) == (0, f"gvm {package['version']}\n", "")


BAD_SCORES = [
    (["--reward", "regex"], "", "gvm: type: regex needs `pattern`; add pattern: '...{answer}...'"),
    (["--reward", "exact", "--pattern", "("], "", "gvm: pattern: '(' is not a regular expression"),
    (
        ["--reward", "python", "--function", "a:b", "--pattern", "x"],
        "",
        "gvm: pattern: 'x' is not used by type python; remove it",
    ),
    (
        ["--reward", "python", "--function", "x"],
        "",
        "gvm: function: 'x' is not a function's name; write package.module:function",
    ),
    (["--reward", "python", "--function", "no.such:f"], "", "gvm: reward.function: 'no.such' in 'no.such:f' cannot be"),
    (["--timeout", "0"], "", "gvm: timeout: 0.0 is not valid; input should be greater than 0"),
    (["--workers", "0"], "", "gvm: workers: 0 is not valid; input should be greater than or equal to 1"),
    (["--reward", "exact"], "{", "gvm: line 1: not JSON"),
    (["--reward", "exact"], '{"completion": "x"}', "gvm: line 1: "),
]


@pytest.mark.parametrize(("options", "stdin", "start"), BAD_SCORES)
def test_bad_input_to_score_is_exit_2_and_one_line(options: list[str], stdin: str, start: str) -> None:
    result = CliRunner().invoke(app, ["score", *options], input=stdin)
    assert (result.exit_code, result.stdout) == (2, "")
    (line,) = result.stderr.splitlines()
    assert line.startswith(start), line


def test_score_judges_lines_in_their_order() -> None:
    rows = [{"completion": "1+1=2#2", "answer": "2"}, {"completion": "1+1=3#3", "answer": "2"}]
    result = CliRunner().invoke(
        app, ["score", "--reward", "exact", "--pattern", r"#(\d+)$"], input="".join(json.dumps(r) + "\n" for r in rows)
    )
    assert result.exit_code == 0, result.stderr
    assert [json.loads(line)["reward"] for line in result.stdout.splitlines()] == [1.0, 0.0]


def test_score_finds_a_function_in_the_current_directory_and_keeps_its_output_apart(tmp_path: Path) -> None:
    (tmp_path / "own.py").write_text("print('loaded')\ndef half(*_):\n    print('called')\n    return 0.5\n")
    # An installed command has its own folder on sys.path, and not the current one: -P.
    installed = [sys.executable, "-P", "-c", "from gvm_cli.main import app; app()"]
    done = subprocess.run(
        [*installed, "score", "--reward", "python", "--function", "own:half", "--timeout", "60"],
        input='{"completion": "1", "answer": "2"}\n',
        cwd=tmp_path,
        capture_output=True,
        text=True,
        check=False,
    )
    assert (done.returncode, done.stdout) == (0, '{"reward": 0.5, "outcome": "scored"}\n'), done.stderr
    assert "called" in done.stderr


def test_a_terminated_score_leaves_no_worker(tmp_path: Path) -> None:
    pid = tmp_path / "pid"
    (tmp_path / "own.py").write_text(
        f"import os, pathlib\ndef spin(*_):\n    pathlib.Path({str(pid)!r}).write_text(str(os.getpid()))\n"
        "    while True:\n        pass\n"
    )
    options = ["--reward", "python", "--function", "own:spin", "--timeout", "60", "--workers", "1"]
    with subprocess.Popen([*GVM, "score", *options], cwd=tmp_path, stdin=subprocess.PIPE, text=True) as score:
        assert score.stdin is not None
        score.stdin.write('{"completion": "1", "answer": "2"}\n')
        score.stdin.close()
        wait_until(lambda: pid.exists() and pid.read_text() != "")
        score.terminate()
        assert score.wait(60) == 143
    wait_until(lambda: not psutil.pid_exists(int(pid.read_text())))


def wait_until(is_so: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 60
    while not is_so():
        assert time.monotonic() < deadline
        time.sleep(0.05)


def test_validate_says_ok_and_names_the_job() -> None:
    result = CliRunner().invoke(app, ["validate", str(EXAMPLE)])
    assert (result.exit_code, without_defaults(result.stdout)) == (0, f"{EXAMPLE}: OK (arithmetic)\n")


def test_render_prints_the_children_with_the_images_asked_for_and_no_token() -> None:
    options = ["--rollout-image", "r:1", "--allocator-image", "a:1", "--learner-image", "l:1"]
    result = CliRunner().invoke(app, ["render", str(EXAMPLE), *options])
    assert result.exit_code == 0
    children = yaml_format.load_all(result.stdout)
    assert [c["kind"] for c in children].count("Deployment") == 2
    images = {
        c["spec"]["template"]["spec"]["containers"][0]["image"] for c in children if c["kind"] in ("Deployment", "Job")
    }
    assert images == {"r:1", "a:1", "l:1"}
    (secret,) = (c for c in children if c["kind"] == "Secret")
    assert secret["stringData"] == {"token": "<generated>"}


def queued_job(folder, *annotations):
    metadata = {"annotations": {f"kueue.x-k8s.io/podset-{key}": "example.com/rack" for key in annotations}}
    job = yaml.safe_load(
        job_text(learner={"podTemplate": {"metadata": metadata}}, storage={"accessModes": ["ReadWriteMany"]})
    )
    job["metadata"]["labels"] = {"kueue.x-k8s.io/queue-name": "team"}
    (folder / "job.yaml").write_text(yaml.safe_dump(job))
    return str(folder / "job.yaml")


@pytest.mark.parametrize("command", [["render"], ["validate", "--static"]])
@pytest.mark.parametrize(
    ("annotations", "code", "words"),
    [
        (["required-topology"], 0, ""),
        (["required-topology", "preferred-topology"], 2, "cannot be combined; remove one"),
        (["requried-topology"], 0, "did you mean 'kueue.x-k8s.io/podset-required-topology'?"),
    ],
)
def test_topology_annotations_are_checked_without_a_cluster(tmp_path, command, annotations, code, words):
    result = CliRunner().invoke(app, [*command, queued_job(tmp_path, *annotations)])
    assert result.exit_code == code, result.output
    assert words in result.stderr
    assert ("kueue.x-k8s.io/podset-" in result.stderr) == bool(words)


def test_help_names_the_commands_the_exit_codes_and_where_to_start() -> None:
    result = CliRunner().invoke(app, ["--help"])
    assert result.exit_code == 0
    text = " ".join(result.stdout.split())
    for part in ("run", "validate", "render", "allocate", "score", "report", "compare", "samples", "plan"):
        assert f" {part} " in text
    assert "gvm setup, then gvm example arithmetic, then gvm run arithmetic.yaml" in text
    assert "2 invalid input" in text


@pytest.mark.parametrize(
    "command",
    [
        "setup",
        "example",
        "run",
        "init",
        "validate",
        "render",
        "score",
        "report",
        "compare",
        "samples",
        "plan",
    ],
)
def test_the_help_of_a_command_has_an_example(command: str) -> None:
    result = CliRunner().invoke(app, [command, "--help"])
    assert result.exit_code == 0
    assert "Example: " in result.stdout
    assert f"gvm {command} " in result.stdout.partition("Example: ")[2]


def run_gvm(*arguments: str, cwd: Path, gvm: list[str] = GVM) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [*gvm, *arguments], cwd=cwd, capture_output=True, text=True, check=False, env=dict(os.environ)
    )


def test_as_a_process_bad_input_has_no_traceback(tmp_path: Path) -> None:
    (tmp_path / "job.yaml").write_text(job_text(algorithm={"maxIterations": "20"}))
    for command in ("validate", "run", "render"):
        done = run_gvm(command, "job.yaml", cwd=tmp_path)
        assert (done.returncode, done.stdout) == (2, "")
        assert done.stderr == "gvm: spec.algorithm.maxIterations: '20' is not valid; input should be a valid integer\n"


METRICS = {
    "iteration": 1,
    "accept_rate": 0.5,
    "loss": 0.25,
    "samples_per_second": 100.0,
    "num_samples_pilot": 48,
    "num_samples_main": 80,
    "num_timeouts": 0,
    "num_errors": 0,
    "tokens_generated_pilot": 300,
    "tokens_generated_main": 700,
    "tokens_prompt": 160,
    "samples_total": 128,
    "tokens_total": 1000,
    "elapsed_seconds": 2.0,
    "zero_gradient_fraction": 0.0,
    "predicted_variance": 0.6,
    "predicted_variance_uniform": 1.0,
    "realised_variance": None,
    "realised_variance_uniform": None,
    "seconds": {"pilot": 0.5, "main": 0.5, "train": 1.0, "total": 2.0},
    "eval": {"held-out": {"accuracy": 0.5, "num_prompts": 10, "samples": 1}},
}


def fake_job(tmp_path: Path, learner: str) -> Path:
    """A job whose containers are tiny programs."""
    forever = "import time\nwhile True: time.sleep(1)"
    answering = (
        "import http.server as web, os\n"
        f"web.HTTPServer(('127.0.0.1', int(os.environ[{env.PORT!r}])), web.BaseHTTPRequestHandler).serve_forever()"
    )
    codes = {"learner": ("learner", learner), "rollout": ("vllm", forever), "allocator": ("allocator", answering)}
    spec = {
        role: {"podTemplate": {"spec": {"containers": [{"name": name, "command": ["python", "-c", code]}]}}}
        for role, (name, code) in codes.items()
    }
    evaluation = {"datasets": [{"name": "held-out", "path": "org/data"}]}
    (tmp_path / "job.yaml").write_text(job_text(**spec, evaluation=evaluation, runPolicy={"backoffLimit": 0}))
    return tmp_path / "job.yaml"


def refused_at_once(folder: Path, **spec: Any) -> str:
    """What `gvm run` says of this job, which must be exit 2 before anything is created."""
    (folder / "job.yaml").write_text(job_text(**spec))
    done = run_gvm("run", "job.yaml", cwd=folder)
    assert (done.returncode, done.stdout) == (2, "")
    assert not (folder / "runs").exists()
    return done.stderr


LIVE_PAGE = r"live page: http://127\.0\.0\.1:\d+/#token=[\w-]{20,}"


@pytest.mark.parametrize("path", ["./policy", "examples/arithmetic/policy", "/no/such/model"])
def test_a_model_folder_that_is_not_there_is_exit_2_before_anything_starts(tmp_path: Path, path: str) -> None:
    assert refused_at_once(tmp_path, model={"path": path}) == (
        f"gvm: spec.model.path: {path!r} does not exist (looked for {tmp_path / path}); give a model's directory, as "
        "seen from where the job runs, or a hub ID such as org/name\n"
    )


def test_a_data_file_that_is_not_there_is_exit_2_before_anything_starts(tmp_path: Path) -> None:
    held_out = {"datasets": [{"name": "test", "path": "test.csv"}]}
    (tmp_path / "train.csv").touch()
    for data, field, path in (("tran.csv", "dataset", "tran.csv"), ("train.csv", "evaluation.datasets[0]", "test.csv")):
        assert refused_at_once(tmp_path, dataset={"path": data}, evaluation=held_out) == (
            f"gvm: spec.{field}.path: {path!r} does not exist (looked for {tmp_path / path}); give a file, a directory "
            "or a hub ID\n"
        )


def test_a_run_that_fails_is_exit_1_and_the_same_command_resumes_it(tmp_path: Path) -> None:
    fake_job(tmp_path, "import sys; print('some log'); sys.exit('no memory left')")
    resumed = "resuming a in runs/a, which failed; logs in runs/a/logs; use gvm run --new to start a new run"
    for options, directory, line in (
        ((), "runs/a", "starting a in runs/a; logs in runs/a/logs"),
        ((), "runs/a", resumed),
        (("--new",), "runs/a-2", "starting a in runs/a-2, next to runs/a (--new); logs in runs/a-2/logs"),
    ):
        done = run_gvm("run", "job.yaml", *options, cwd=tmp_path, gvm=WITHOUT_DRAWING)
        assert done.returncode == 1
        started, loading, *_ = done.stdout.splitlines()
        assert started == line
        assert loading.startswith("loading ")
        first, *rest = done.stderr.splitlines()
        end = f"learner-0 ended with exit code 1: no memory left; see {directory}/logs/learner-0.log"
        assert first == f"gvm: {end} (restarts: 0)"
        assert set(rest) == {"some log", "no memory left"}
        assert json.loads((tmp_path / directory / "status.json").read_text())["phase"] == "Failed"


def test_with_json_standard_output_is_the_metrics_and_nothing_else(tmp_path: Path) -> None:
    line = json.dumps(METRICS)
    learner = (
        "import os, pathlib, sys, time\n"
        "run = pathlib.Path(os.environ['GVM_RUN_DIR'])\n"
        "first = not (run / 'metrics.jsonl').exists()\n"
        f"(run / 'metrics.jsonl').write_text({line!r} + '\\n')\n"
        "time.sleep(1.5)\n"
        "sys.exit(1 if first else 0)\n"
    )
    file = fake_job(tmp_path, learner)
    file.write_text(file.read_text().replace("backoffLimit: 0", "backoffLimit: 1"))
    done = run_gvm("run", "job.yaml", "--json", cwd=tmp_path, gvm=WITHOUT_DRAWING)
    lines = [json.loads(text) for text in done.stdout.splitlines()]
    assert done.returncode == 0, done.stderr
    assert lines
    assert all(metrics == METRICS for metrics in lines), done.stdout
    assert re.search(r"the learner restarts from its last checkpoint(?! in \d)", done.stderr), "a delay would go stale"
    assert re.search(LIVE_PAGE, done.stderr)
    assert "training samples" in done.stderr
    assert "runs/a/report.html" in done.stderr
    assert (tmp_path / "runs/a/report.html").exists()


def test_quiet_prints_the_table_only(tmp_path: Path) -> None:
    line = json.dumps(METRICS)
    fake_job(
        tmp_path,
        "import os, pathlib, time\n"
        f"pathlib.Path(os.environ['GVM_RUN_DIR'], 'metrics.jsonl').write_text({line!r} + '\\n')\n"
        "time.sleep(1.5)\n",
    )
    done = run_gvm("run", "job.yaml", "--quiet", cwd=tmp_path, gvm=WITHOUT_DRAWING)
    assert (done.returncode, done.stderr) == (0, "")
    assert "starting" not in done.stdout
    assert "live page" not in done.stdout
    assert "iteration   1/100" not in done.stdout
    assert "128 responses" in done.stdout


LEARNER = f"""
import os, pathlib, time
print('\\x1b[31mred\\x1b[0m')
run = pathlib.Path(os.environ['GVM_RUN_DIR'])
(run / 'metrics.jsonl').write_text({json.dumps(METRICS)!r} + '\\n')
time.sleep(1.5)
"""


def test_a_run_into_a_file_prints_no_control_characters_even_where_colours_are_forced(tmp_path: Path) -> None:
    fake_job(tmp_path, LEARNER)
    log = tmp_path / "log.txt"
    variables = dict(os.environ) | {"FORCE_COLOR": "1", "TERM": "xterm-256color", "COLUMNS": "40"}
    with log.open("wb") as file:
        command = [*WITHOUT_DRAWING, "run", "job.yaml"]
        subprocess.run(command, cwd=tmp_path, stdout=file, stderr=subprocess.STDOUT, check=True, env=variables)
    text = log.read_text(encoding="utf-8")
    assert not re.search(r"[\x00-\x09\x0b-\x1f\x7f-\x9f]", text)
    lines = text.splitlines()
    assert lines[0].startswith("starting a in runs/a")
    assert any(re.fullmatch(LIVE_PAGE, line) for line in lines)
    (iteration,) = [line for line in lines if line.startswith("iteration   1/100  accuracy 0.500  reward ")]
    assert len(iteration) <= 125
    assert any(re.search(r"accuracy held-out.*0\.500 \(.*\) after iteration 1", line) for line in lines[3:])


def test_a_run_whose_report_cannot_be_written_has_succeeded_all_the_same(tmp_path: Path) -> None:
    fake_job(tmp_path, LEARNER + "(run / 'report.html').mkdir()")
    done = run_gvm("run", "job.yaml", cwd=tmp_path, gvm=WITHOUT_DRAWING)
    assert done.returncode == 0
    assert re.fullmatch(r"gvm: runs/a/report\.html: cannot be written \(.*\); choose another place\n", done.stderr)
    assert "not written; fix the problem, then run gvm report runs/a" in done.stdout


def test_a_failed_run_s_log_is_quoted_without_its_control_characters(tmp_path: Path) -> None:
    fake_job(tmp_path, "import sys; print('50% \\x1b[2Jdone'); sys.exit(1)")
    done = run_gvm("run", "job.yaml", cwd=tmp_path, gvm=WITHOUT_DRAWING)
    assert done.returncode == 1
    assert done.stderr.splitlines()[1] == "50% \\x1b[2Jdone"


def test_a_run_on_a_terminal_draws_a_bar_and_leaves_the_iteration_in_one_line(tmp_path: Path) -> None:
    fake_job(tmp_path, LEARNER)
    leader, follower = pty.openpty()
    variables = dict(os.environ) | {"TERM": "xterm", "COLUMNS": "100", "LINES": "30"}
    with subprocess.Popen(
        [*WITHOUT_DRAWING, "run", "job.yaml"],
        cwd=tmp_path,
        stdout=follower,
        stderr=follower,
        stdin=follower,
        env=variables,
    ) as process:
        os.close(follower)
        shown = b""
        with contextlib.suppress(OSError):  # Linux says so when the other side is closed
            while part := os.read(leader, 65536):
                shown += part
        os.close(leader)
    text = shown.decode()
    assert process.returncode == 0, text
    assert "\x1b[" in text
    assert re.search(LIVE_PAGE, text)
    (iteration,) = re.findall(r"iteration   1/100  accuracy 0\.500[^\r\n]*", text)
    assert len(re.sub(r"\x1b\[[\d;]*m", "", iteration)) <= 100
    assert iteration.endswith(" 2.0 s")
    assert "━" in text


def test_the_list_of_commands_is_shown_without_loading_one() -> None:
    code = (
        "import sys; from typer.testing import CliRunner; from gvm_cli.main import app\n"
        "done = CliRunner().invoke(app, ['--help'])\n"
        "print(done.exit_code, sorted(name for name in sys.modules if name.startswith('gvm_')))"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert done.stdout == "0 ['gvm_cli', 'gvm_cli.main']\n"


@pytest.mark.parametrize("name", COMMANDS)
def test_every_command_can_be_loaded(name: str) -> None:
    assert CliRunner().invoke(app, [name, "--help"]).exit_code == 0


def test_a_file_that_cannot_be_used_is_one_line() -> None:
    command = [sys.executable, "-m", "gvm_cli.main", "validate", str(ROOT / "examples/arithmetic.yaml")]
    with Path("/dev/full").open("w") as full:
        done = subprocess.run(command, stdout=full, stderr=subprocess.PIPE, text=True, check=False)
    assert (done.returncode, done.stderr) == (1, "gvm: [Errno 28] No space left on device\n")


@pytest.mark.parametrize(
    ("changes", "fault"),
    [
        ({"promptField": "promt"}, "spec.dataset.promptField: 'promt' is not a column of "),
        ({"answerField": "solution"}, "spec.dataset.answerField: 'solution' is not a column of "),
        ({"idField": "id"}, "spec.dataset.idField: 'id' is not a column of "),
        ({}, "spec.algorithm.promptsPerIteration: 256 is more than the 1 prompt of "),
    ],
)
def test_a_data_file_that_does_not_fit_is_named_before_anything_starts(
    tmp_path: Path, changes: dict[str, Any], fault: str
) -> None:
    (tmp_path / "train.csv").write_text("prompt,answer\n1+1,2\n")
    said = refused_at_once(tmp_path, dataset={"path": "train.csv", **changes})
    assert said.startswith(f"gvm: {fault}"), said


def test_prompts_that_the_learner_would_refuse_are_named_before_anything_starts(tmp_path: Path) -> None:
    (tmp_path / "train.csv").write_text("question,answer\n1+1,2\n" + "2+2,\n" * 20)
    (tmp_path / "eval.csv").write_text("problem,answer\n1+1,2\n")
    data = {"path": "train.csv", "promptField": "question", "promptTemplate": "{question}"}
    algorithm = {"promptsPerIteration": 1, "updatesPerIteration": 1}
    said = refused_at_once(tmp_path, dataset=data, algorithm=algorithm)
    assert said.startswith(
        "gvm: spec.dataset.answerField: train.csv: row 2, column 'answer' is empty, as in 20 of 21"
    ), said
    evaluation = {"datasets": [{"name": "held", "path": "eval.csv", "promptField": "problem"}]}
    said = refused_at_once(tmp_path, dataset={**data, "limit": 1}, algorithm=algorithm, evaluation=evaluation)
    assert said.startswith("gvm: spec.dataset.promptTemplate: 'question' is not a column of eval.csv; it has: "), said
    assert "{prompt} stands for the column that promptField names" in said
    (tmp_path / "train.json").write_text('[{"prompt": [{"role": "assistant", "content": "2"}], "answer": 2}]')
    said = refused_at_once(tmp_path, dataset={"path": "train.json"}, algorithm=algorithm)
    assert said.startswith("gvm: train.json: row 1, column 'prompt' ends with an assistant message"), said


@pytest.mark.usefixtures("dry_runs")
def test_a_reward_function_that_does_not_exist_is_named_before_anything_starts(tmp_path: Path) -> None:
    (tmp_path / "my_reward.py").write_text("def score(completion, answer): return 1\n")
    said = refused_at_once(tmp_path, reward={"type": "python", "function": "my_reward:scor"})
    assert said.startswith("gvm: spec.reward.function: 'my_reward' has no function 'scor'"), said


@pytest.mark.usefixtures("dry_runs")
def test_a_dry_run_that_crashes_says_so_and_refuses_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    python = tmp_path / "python"
    python.write_text("#!/bin/sh\necho 'gvm: the Python package pebble is not installed' >&2\nexit 2\n")
    python.chmod(0o755)
    monkeypatch.setattr("sys.executable", str(python))
    result = CliRunner().invoke(app, ["validate", str(ROOT / "examples/sorting.yaml")])
    assert result.exit_code == 0
    assert "was not checked, because starting failed (gvm: the Python package pebble" in result.stderr
