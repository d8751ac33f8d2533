"""What the README and the pages in docs/ show: job files that work, packages that exist, commands as they are.

`make docs` checks links.
"""

import json
import re
from pathlib import Path
from typing import Any

import pytest
import yaml
from tools.command_reference import reference

from gvm_api.cost import ModelSize
from gvm_api.job_file.recommended import POLICY
from gvm_api.job_file.training_warnings import allocation_advice, training_warnings
from gvm_api.job_file.unused_fields import unused_fields
from gvm_api.load import load_with_warnings, validate_job
from gvm_cli.job_advice import efficiency_advice
from gvm_cli.main import COMMANDS, load

ROOT = Path(__file__).parents[3]
PAGES = [ROOT / "README.md", ROOT / "CHANGELOG.md", *sorted((ROOT / "docs").rglob("*.md"))]
MINIMAL: dict[str, Any] = {
    "apiVersion": "gvm.rlhflow.dev/v1alpha1",
    "kind": "GVMTrainingJob",
    "metadata": {"name": "shown"},
    "spec": {"model": {"path": "policy"}, "dataset": {"path": "train.jsonl"}},
}
RECOMMENDED = {"algorithm": {"name": "grpo"}, "allocation": {"policy": POLICY}}


def shown_jobs() -> list[Any]:
    """Job files, whole or in part, with the page that shows them."""
    return [
        pytest.param(job, id=f"{page.relative_to(ROOT)}-{number}")
        for page in PAGES
        for number, block in enumerate(re.findall(r"```yaml\n(.*?)```", page.read_text(), flags=re.DOTALL))
        if "spec" in (job := yaml.safe_load(block)) and job.get("kind") in (None, "GVMTrainingJob")
    ]


def merged(below: Any, over: Any) -> Any:
    if not isinstance(below, dict) or not isinstance(over, dict):
        return over
    return below | {key: merged(below.get(key), value) for key, value in over.items()}


def completed(job: dict[str, Any]) -> Any:
    whole = merged(MINIMAL, job)
    if "sources" in job["spec"].get("dataset", {}):  # they take the place of the minimal job's path
        whole["spec"]["dataset"] = job["spec"]["dataset"]
    return whole


@pytest.mark.parametrize("job", shown_jobs())
def test_a_job_that_a_page_shows_is_valid_and_sets_nothing_without_effect(job: dict[str, Any]) -> None:
    whole = completed(job)
    assert unused_fields(validate_job(whole).spec, whole["spec"]) == []


@pytest.mark.parametrize("job", [job for job in shown_jobs() if not job.id.startswith("CHANGELOG")])
def test_a_job_that_a_page_shows_draws_no_advice_or_training_warning(job: dict[str, Any], monkeypatch) -> None:
    """A snippet that names no policy is a change to the recommended job. Baselines keep another trainer's settings."""
    policy = job["spec"].get("allocation", {}).get("policy")
    spec = validate_job(completed(job if policy else merged({"spec": RECOMMENDED}, job))).spec
    monkeypatch.chdir(ROOT)
    has_data = Path(spec.dataset.path).is_file()  # gvm validate then advises by the number of its rows
    advice = "".join(efficiency_advice(spec, asks_hub=False)) if has_data else allocation_advice(spec)
    assert policy == "uniform" or (advice, training_warnings(spec, 7_000_000_000)) == ("", [])


@pytest.mark.parametrize(
    "path",
    sorted([*ROOT.glob("examples/*.yaml"), *ROOT.glob("examples/*/job.yaml")]),
    ids=lambda path: str(path.relative_to(ROOT)),
)
def test_an_example_draws_no_advice_or_training_warning(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(ROOT)
    spec = load_with_warnings(path)[0].spec
    if (config := Path(spec.model.path, "config.json")).exists():
        num_parameters = ModelSize.of(json.loads(config.read_text())).num_parameters
    else:
        size = re.search(r"([\d.]+)([MB])", spec.model.path)
        num_parameters = size and round(float(size[1]) * {"M": 1e6, "B": 1e9}[size[2]])
    assert [*efficiency_advice(spec, asks_hub=False), *training_warnings(spec, num_parameters)] == []


def test_the_readme_shows_a_part_of_an_example() -> None:
    (block,) = re.findall(r"```yaml\n(.*?)```", (ROOT / "README.md").read_text(), flags=re.DOTALL)
    shown, examples = yaml.safe_load(block), (yaml.safe_load(path.read_text()) for path in ROOT.glob("examples/*.yaml"))
    (example,) = (job for job in examples if job["metadata"]["name"] == shown["metadata"]["name"])
    assert merged(example, shown) == example


def test_the_laptop_tutorial_compares_jobs_with_the_same_samples_and_replay() -> None:
    page = (ROOT / "docs/tutorials/laptop.md").read_text()
    overrides = re.findall(r"--set (\S+)", page)
    loaded = [load_with_warnings(ROOT / "examples/reverse.yaml", changes) for changes in ([], overrides)]
    assert [(job.spec.allocation.policy, warnings) for job, warnings in loaded] == [("gvm_select", []), ("uniform", [])]
    for spec in (job.spec for job, _ in loaded):
        assert spec.allocation.samples_per_prompt * spec.algorithm.prompts_per_iteration == 16 * 4
        assert not spec.replays
    assert f"considers {loaded[0][0].spec.algorithm.prompts_per_iteration} prompts, chooses 16" in page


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
    "name", ["validate", "plan", "doctor", "run", "resume", "upload", "render", "eval", "score", "probe", "simulate"]
)
def test_every_command_that_reads_a_job_takes_overrides(name: str) -> None:
    assert any("--set" in parameter.opts for parameter in load(name).params)
