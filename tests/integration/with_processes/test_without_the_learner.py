"""`gvm` installed from the wheel alone, without torch, vLLM and the learner's other packages."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
ARITHMETIC = "examples/arithmetic.yaml"
PROGRAM = """
import importlib.metadata, re, sys

pinned = set(re.findall(r"^([\\w.-]+)==", open("requirements/cli.txt").read(), re.M)) | {"gvm-operator"}
owners = importlib.metadata.packages_distributions()
absent = {name for name, by in owners.items() if not {re.sub(r"[._]", "-", each.lower()) for each in by} & pinned}
assert {"torch", "vllm", "tenacity", "mpmath"} <= absent

class Without:
    def __init__(self, finder):
        self.finder = finder

    def __getattr__(self, name):
        return getattr(self.finder, name)

    def find_spec(self, name, path=None, target=None):
        return None if name.partition(".")[0] in absent else self.finder.find_spec(name, path, target)

sys.meta_path = [Without(finder) for finder in sys.meta_path]
from gvm_cli.main import app
app(sys.argv[1:])
"""


def gvm(*arguments: object, stdin: str = "") -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-c", PROGRAM, *map(str, arguments)]
    variables = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    return subprocess.run(command, cwd=ROOT, env=variables, input=stdin, capture_output=True, text=True, timeout=300)


@pytest.mark.slow
@pytest.mark.parametrize(
    "arguments",
    [
        ["validate", ARITHMETIC],
        ["render", ARITHMETIC],
    ],
    ids=lambda arguments: " ".join(map(str, arguments[:2])),
)
def test_most_commands_work_without_learner_packages(arguments: list[object]) -> None:
    done = gvm(*arguments)
    assert done.returncode == 0, done.stderr[-2000:]


def test_init_works_without_learner_packages(tmp_path: Path) -> None:
    options = ("--model", "examples/arithmetic/policy", "--dataset", "examples/arithmetic/train.jsonl", "--gpus", 0)
    done = gvm("init", *options, "--reward", "exact", tmp_path / "job.yaml")
    assert done.returncode == 0, done.stderr[-2000:]


def test_compare_works_without_learner_packages(tmp_path: Path) -> None:
    for name, gain in (("slow", 0.1), ("fast", 0.2)):
        lines = [
            {"iteration": i, "tokens_total": 100 * i, "eval": {"heldout": {"accuracy": gain * i}}} for i in range(4)
        ]
        (tmp_path / name).mkdir()
        (tmp_path / name / "metrics.jsonl").write_text("".join(json.dumps(line) + "\n" for line in lines))
        shutil.copy(ROOT / ARITHMETIC, tmp_path / name / "job.yaml")
    done = gvm("compare", f"slow={tmp_path}/slow", f"fast={tmp_path}/fast", "-o", tmp_path / "compare.html")
    assert done.returncode == 0, done.stderr[-2000:]


@pytest.mark.parametrize("command", ["run", "score", "init"])
def test_commands_that_need_learner_packages_suggest_gvm_setup(tmp_path: Path, command: str) -> None:
    (tmp_path / "train-0.jsonl").write_text('{"question": "1+1", "answer": "2"}')  # `datasets` would find this file
    arguments = {
        "run": [ARITHMETIC, "--run-dir", tmp_path / "run"],
        "score": ["--reward", "math"],
        "init": ["--model", "examples/arithmetic/policy", "--dataset", tmp_path, "--gpus", 0, tmp_path / "job.yaml"],
    }
    done = gvm(command, *arguments[command], stdin='{"completion": "1", "answer": "1"}')
    assert done.returncode in (1, 2)
    said = done.stderr.splitlines()[-1]
    assert said.startswith("gvm: ")
    assert "run gvm setup" in said
