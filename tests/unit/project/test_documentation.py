"""What the README and the pages in docs/ show: job files that work, packages that exist, commands as they are.

`make docs` checks links.
"""

import re
from pathlib import Path
from typing import Any

import pytest
import yaml
from page_jobs import jobs_of_a_reader
from tools.command_reference import reference

from gvm_api.job_file.training_warnings import training_warnings
from gvm_api.job_file.unused_fields import unused_fields
from gvm_api.load import load_job, load_with_warnings, validate_job
from gvm_api.spec.defaults import DERIVED, unset
from gvm_cli.main import COMMANDS, load

ROOT = Path(__file__).parents[3]
FIRST_JOB = ROOT / "examples/first.yaml"
PAGES = [ROOT / "README.md", ROOT / "CHANGELOG.md", *sorted((ROOT / "docs").rglob("*.md"))]
SHOWN = [
    pytest.param(job, id=f"{page.relative_to(ROOT)}-{number}")
    for page in PAGES
    for number, job in enumerate(jobs_of_a_reader(page.read_text()))
]


def test_a_snippet_changes_the_job_that_the_page_has_built_so_far() -> None:
    snippets = (
        "spec: {algorithm: {weights: token_mean}, reward: {type: exact}}",
        "spec:\n  learner: {maxGradNorm: 0.031}\n  reward: {workers: 1}  # replaces the whole section",
    )
    _, job = jobs_of_a_reader("".join(f"```yaml\n{snippet}\n```\n" for snippet in snippets))
    assert job["spec"]["algorithm"] == {"weights": "token_mean"}
    assert job["spec"]["reward"] == {"workers": 1}
    assert "maxGradNorm" in "".join(map(str, training_warnings(validate_job(job).spec)))


@pytest.mark.parametrize("job", SHOWN)
def test_a_job_that_a_page_shows_is_valid_and_sets_nothing_without_effect(job: dict[str, Any]) -> None:
    assert unused_fields(validate_job(job).spec, job["spec"]) == []


@pytest.mark.parametrize("job", [job for job in SHOWN if not job.id.startswith("CHANGELOG")])
def test_a_job_that_a_page_shows_draws_no_training_warning(job: dict[str, Any]) -> None:
    """Baselines keep another trainer's settings."""
    spec = validate_job(job).spec
    assert spec.allocation.policy == "uniform" or training_warnings(spec) == []


@pytest.mark.parametrize(
    "path",
    sorted([*ROOT.glob("examples/*.yaml"), *ROOT.glob("examples/*/job.yaml")]),
    ids=lambda path: str(path.relative_to(ROOT)),
)
def test_an_example_draws_no_training_warning(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(ROOT)
    spec = load_with_warnings(path)[0].spec
    assert training_warnings(spec) == []


def num_settings(value: Any) -> int:
    if not value or not isinstance(value, dict | list):
        return 1
    return sum(map(num_settings, value.values() if isinstance(value, dict) else value))


def test_the_readme_shows_the_whole_first_job_which_has_at_most_ten_settings_and_names_no_method() -> None:
    (block,) = re.findall(r"```yaml\n(.*?)```", (ROOT / "README.md").read_text(), flags=re.DOTALL)
    assert block == re.sub(r"\A(#.*\n)+", "", FIRST_JOB.read_text())
    assert num_settings(yaml.safe_load(block)["spec"]) <= 10
    assert {"algorithm.name", "algorithm.baseline", "allocation.policy"} <= set(unset(load_job(FIRST_JOB).spec))


def test_the_manual_lists_every_derived_default() -> None:
    section = (ROOT / "docs/tuning.md").read_text().partition("## Defaults\n")[2].partition("\n## ")[0]
    first_cells = " ".join(re.findall(r"^\| (.*?) \|", section, flags=re.MULTILINE))
    assert sorted(re.findall(r"`(.+?)`", first_cells)) == sorted(DERIVED)


def test_the_laptop_tutorial_compares_jobs_with_the_same_samples_and_replay() -> None:
    page = (ROOT / "docs/tutorials/laptop.md").read_text()
    overrides = re.findall(r"--set (\S+)", page)
    loaded = [load_with_warnings(FIRST_JOB, changes) for changes in ([], overrides)]
    assert [(job.spec.allocation.policy, warnings) for job, warnings in loaded] == [("gvm_auto", []), ("uniform", [])]
    for spec in (job.spec for job, _ in loaded):
        assert spec.allocation.samples_per_prompt * spec.algorithm.prompts_per_iteration == 32 * 4
        assert not spec.replays
    assert f"draws {loaded[0][0].spec.algorithm.samples_per_iteration} samples" in page
    assert [job.spec.algorithm.baseline for job, _ in loaded] == ["weighted", "group"]


def test_the_page_about_architecture_names_every_package_and_its_folders() -> None:
    page = (ROOT / "docs/architecture.md").read_text()
    packages = [path.parent for path in ROOT.glob("*/gvm_*/__init__.py")]
    assert len(packages) >= 10
    folders = [path for package in packages for path in package.iterdir() if any(path.glob("*.py"))]
    assert [path.name for path in packages if f"/{path.name}`" not in page] == []
    assert {path.name for path in folders if f"`{path.name}/`" not in page} == set()


def test_the_page_about_commands_is_up_to_date() -> None:
    page = (ROOT / "docs/commands.md").read_text()
    assert page.strip() == reference().strip(), "run make generate"
    assert re.findall(r"^## `gvm (\w+)`$", page, flags=re.MULTILINE) == list(COMMANDS)


@pytest.mark.parametrize(
    "name", ["validate", "plan", "doctor", "run", "resume", "upload", "render", "eval", "score", "probe"]
)
def test_every_command_that_reads_a_job_takes_overrides(name: str) -> None:
    assert any("--set" in parameter.opts for parameter in load(name).params)
