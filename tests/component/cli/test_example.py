"""`gvm example` writes jobs that can start, from a clone and from a wheel, and never overwrites anything."""

import os
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest
from typer.testing import CliRunner

from gvm_api.load import load_job
from gvm_cli.example import EXAMPLES, example_files
from gvm_cli.main import app

ROOT = Path(__file__).parents[3]


@pytest.fixture(autouse=True)
def in_an_empty_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def contents() -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in Path().rglob("*") if path.is_file()}


@pytest.mark.parametrize("name", EXAMPLES)
def test_example_writes_the_repository_job_and_all_files_it_references(name: str) -> None:
    result = CliRunner().invoke(app, ["example", name])
    assert result.exit_code == 0, result.output
    assert result.stdout.endswith(f"next: gvm run {name}.yaml\n")
    job = load_job(Path(f"{name}.yaml"))
    assert job == load_job(ROOT / f"examples/{name}.yaml")
    spec = job.spec
    needed = [spec.dataset.path, *(each.path for each in spec.evaluation.datasets if each.path)]
    needed += [spec.sft.dataset.path] if spec.sft else []
    for model in filter(None, (spec.model, spec.teacher_model)):
        needed += [str(path.relative_to(ROOT)) for path in (ROOT / model.path).glob("*")]
    needed += (job.metadata.model_extra or {}).get("annotations", {}).values()
    if spec.reward.function:
        needed.append(spec.reward.function.partition(":")[0].replace(".", "/") + ".py")
    if spec.environment:  # a comment in the job offers the agent instead of the class
        needed += [f"examples/{name}/{module}.py" for module in ("tools", "agent")]
    written = contents()
    assert f"examples/{name}.yaml" not in written.pop(Path(f"{name}.yaml")).decode()
    assert written == {Path(path): (ROOT / path).read_bytes() for path in needed}


@pytest.mark.parametrize("name", EXAMPLES)
def test_beside_a_vllm_for_gpus_the_server_requests_one(name: str) -> None:
    job = Path(f"{name}.yaml")
    job.write_bytes(example_files(name, on_a_gpu=True)[job])
    spec, original = load_job(job).spec, load_job(ROOT / "examples" / job).spec
    assert (spec.rollout.resources.num_gpus, spec.learner.resources.num_gpus) == (1, 0)
    assert spec.rollout.resources.limits == original.rollout.resources.limits | {"nvidia.com/gpu": 1}


def test_a_second_call_only_adds_what_is_missing() -> None:
    CliRunner().invoke(app, ["example", "sorting"])
    before = contents()
    assert "already here" in CliRunner().invoke(app, ["example", "sorting"]).stdout
    Path("examples/sorting/eval.jsonl").unlink()
    assert CliRunner().invoke(app, ["example", "sorting"]).exit_code == 0
    assert contents() == before


@pytest.mark.parametrize("kind", ["file", "link to nothing"])
@pytest.mark.parametrize(
    "name", ["sorting.yaml", "examples", "examples/sorting/policy", "examples/sorting/verifier.py"]
)
def test_example_writes_nothing_if_a_conflicting_file_exists(name: str, kind: str) -> None:
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    Path(name).write_text("mine") if kind == "file" else Path(name).symlink_to("nothing")
    result = CliRunner().invoke(app, ["example", "sorting"])
    assert result.exit_code == 2
    assert result.stderr.startswith(f"gvm: {name}: already there with other content")
    assert contents() == ({Path(name): b"mine"} if kind == "file" else {})


def test_the_examples_are_listed_without_a_name_and_with_a_wrong_one() -> None:
    listed, wrong = CliRunner().invoke(app, ["example"]), CliRunner().invoke(app, ["example", "../spot"])
    assert [line.split()[0] for line in listed.stdout.splitlines()] == list(EXAMPLES)
    assert wrong.exit_code == 2
    assert wrong.stderr == f"gvm: there is no example '../spot'; choose one of {', '.join(EXAMPLES)}\n"
    assert contents() == {}


def test_the_wheel_has_every_example_and_the_pins(tmp_path_factory: pytest.TempPathFactory) -> None:
    site = tmp_path_factory.mktemp("site")
    subprocess.run([sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", site], cwd=ROOT, check=True)
    with zipfile.ZipFile(next(site.glob("*.whl"))) as archive:
        archive.extractall(site)
    calls = [["example", name] for name in EXAMPLES] + [["setup", "--dry-run", "--device", d] for d in ("cpu", "cuda")]
    program = f"from gvm_cli.main import app\nfor call in {calls}: assert not app(call, standalone_mode=False)"
    subprocess.run([sys.executable, "-c", program], env=os.environ | {"PYTHONPATH": str(site)}, check=True)
    assert contents() == {k: v for name in EXAMPLES for k, v in example_files(name, on_a_gpu=False).items()}
    assert {"torch-cpu.txt", "torch-cuda.txt"} <= {path.name for path in site.glob("gvm_cli/bundled/requirements/*")}
