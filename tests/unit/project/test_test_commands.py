"""Every test belongs to exactly one of the four tiers that CI runs, unless it is slow, or needs a GPU or frameworks."""

import re
import shlex
from pathlib import Path
from typing import NamedTuple

import pytest
import yaml

ROOT = Path(__file__).parents[3]
TARGETS = ("test", "test-component", "test-integration", "test-cluster")


class Selection(NamedTuple):
    """What one call of pytest runs."""

    markers: str
    paths: list[Path]
    ignored: list[Path]


def selections(target: str) -> list[Selection]:
    """One for each time that a target calls pytest."""
    makefile = (ROOT / "Makefile").read_text()
    variables = dict(re.findall(r"^(\w+) := (.*)", makefile, flags=re.MULTILINE))
    (recipe,) = re.findall(rf"^{target}:.*\n((?:\t.*\n)+)", makefile, flags=re.MULTILINE)
    calls = []
    for arguments in re.findall(r" -m pytest (.*)", recipe):
        words = shlex.split(re.sub(r"\$\((\w+)\)", lambda reference: variables[reference[1]], arguments))
        assert not [word for word in words if word.startswith(("-k", "--deselect"))]
        paths = [ROOT / word for word in words if Path(word).parts[0] == "tests"]
        ignored = [ROOT / word.removeprefix("--ignore=") for word in words if word.startswith("--ignore")]
        calls.append(Selection(words[words.index("-m") + 1], paths, ignored))
    return calls


def selection(target: str) -> tuple[str, list[Path]]:
    """The markers and the folders of a target that calls pytest once, and ignores nothing."""
    (call,) = selections(target)
    assert call.ignored == []
    return call.markers, call.paths


def test_every_file_of_tests_is_run_by_exactly_one_command() -> None:
    folders = [folder for target in (*TARGETS, "test-agents") for folder in selection(target)[1]]
    files = list((ROOT / "tests").rglob("test_*.py"))
    assert Path(__file__) in files
    assert [file for file in files if sum(map(file.is_relative_to, folders)) != 1] == []


def test_only_slow_tests_and_those_for_gpus_are_left_out() -> None:
    assert [selection(target)[0] for target in TARGETS] == ["not slow and not gpu"] * len(TARGETS)


def test_every_slow_test_is_run_once() -> None:
    rehearsals = ROOT / "tests/integration/test_rehearsal.py"
    real_shapes = ROOT / "tests/integration/test_real_shapes.py"
    assert selections("test-slow") == [
        Selection("slow", [ROOT / "tests"], ignored=[rehearsals, real_shapes]),
        Selection("slow", [real_shapes], ignored=[]),
    ]
    assert selection("test-rehearsal") == ("slow", [rehearsals])


def test_the_larger_tiers_together_are_the_two_alone() -> None:
    markers, folders = selection("test-larger")
    assert markers == "not slow and not gpu"
    assert folders == [*selection("test-integration")[1], *selection("test-component")[1]]


@pytest.mark.parametrize("target", ["lint", "test", "test-larger", "test-cluster"])
def test_ci_runs_the_make_target(target: str) -> None:
    # The exit status of a command in the background counts only if it is waited for.
    in_the_background = r"(?: >\S+ 2>&1)? &.*\n(\w+)=\$!\n(?s:.*)^wait \$\1"
    assert re.search(rf"^make {target}(?:{in_the_background})?$", (ROOT / ".ci/run").read_text(), flags=re.MULTILINE)


def test_github_runs_each_tier_through_the_same_script() -> None:
    (job,) = yaml.safe_load((ROOT / ".github/workflows/ci.yml").read_text())["jobs"].values()
    assert job["strategy"]["matrix"] == {"target": ["lint", *TARGETS]}
    assert job["steps"][-1]["run"].endswith(".ci/run ${{ matrix.target }}")


def test_nothing_is_released_without_the_slow_tier_and_the_rehearsals() -> None:
    release = yaml.safe_load((ROOT / ".github/workflows/release.yml").read_text())["jobs"]
    (slow,) = yaml.safe_load((ROOT / release["slow"]["uses"]).read_text())["jobs"].values()
    assert slow["strategy"]["matrix"] == {"target": ["test-slow", "test-agents", "test-rehearsal"]}
    assert "slow" in release["images"]["needs"]
    assert all("images" in release[name]["needs"] for name in release.keys() - {"check", "slow", "images"})
