"""The release as its users get it: `make release-check`, or `python tests/release/run.py [FOLDER]`.

Builds wheel, source distribution and chart package into dist/, with a bill of materials for each image and a list of
checksums. Then unpacks the source distribution and builds the same wheel from it, installs the wheel with its pins into
an empty environment and trains the first example in an empty folder, and lints and renders the chart package.
"""

import hashlib
import json
import os
import re
import subprocess
import sys
import tempfile
import tomllib
import zipfile
from pathlib import Path

import helm_python

ROOT = Path(__file__).parents[2]
IMAGES = {
    "operator": ["operator"],
    "allocator": ["allocator"],
    "trainer": ["torch", "trainer"],
    "rollout": ["torch", "rollout"],
}
"""The pins of each image."""


def main() -> None:
    """Build and check everything; exit 1 with the first fault."""
    dist = (Path(sys.argv[1]) if len(sys.argv) > 1 else ROOT / "dist").resolve()
    dist.mkdir(exist_ok=True)
    for old in dist.iterdir():
        old.unlink()
    version = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"]
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        build(dist, ROOT)
        wheel, source = dist / f"gvm_operator-{version}-py3-none-any.whl", dist / f"gvm_operator-{version}.tar.gz"
        check_source(source, wheel, folder / "source")
        environment = folder / "environment"
        check_wheel(wheel, version, environment)
        check_first_steps(environment / "bin/gvm", folder / "elsewhere")
        run(*pip(environment), "--require-hashes", "--requirement", ROOT / "requirements/release.txt")
        for image, lists in IMAGES.items():
            write_materials(dist / f"{image}.cdx.json", lists, environment)
    chart = Path(helm_python.package(ROOT / "charts/gvm-operator", destination=dist))
    check_chart(chart, version)
    sums = "".join(f"{digest(each)}  {each.name}\n" for each in sorted(dist.iterdir()))
    (dist / "SHA256SUMS").write_text(sums)
    print(f"{sums}{dist}: wheel, source, chart and bills of materials are good")


def run(*command: object, cwd: Path | None = None, code: int = 0) -> str:
    """What a command prints, or its errors if it is to fail with `code`. It sees nothing of this checkout."""
    ours = ("PYTHONPATH", "VIRTUAL_ENV", "KUBECONFIG")
    environment = {name: value for name, value in os.environ.items() if name not in ours}
    done = subprocess.run([str(part) for part in command], cwd=cwd, env=environment, capture_output=True, text=True)
    if done.returncode != code:
        raise SystemExit(f"{' '.join(map(str, command))}\n{done.stdout}{done.stderr}")
    return done.stderr if code else done.stdout


def build(dist: Path, source: Path, *options: str) -> None:
    """Wheel and source distribution, by the pinned hatchling of this environment."""
    run(sys.executable, "-m", "hatchling", "build", "--directory", dist, *options, cwd=source)


def check_source(source: Path, wheel: Path, folder: Path) -> None:
    """What the source distribution builds is the wheel."""
    folder.mkdir()
    run("tar", "--extract", "--strip-components=1", "--file", source, "--directory", folder)
    build(folder / "dist", folder, "--target", "wheel")
    (rebuilt,) = (folder / "dist").iterdir()
    assert contents(rebuilt) == contents(wheel), f"{source.name} builds another wheel than the checkout"


def contents(wheel: Path) -> dict[str, int]:
    """Checksum of every file in a wheel."""
    with zipfile.ZipFile(wheel) as archive:
        return {entry.filename: entry.CRC for entry in archive.infolist()}


def check_wheel(wheel: Path, version: str, environment: Path) -> None:
    """The command works where nothing else is installed, and nothing of this checkout is near."""
    run(sys.executable, "-m", "venv", environment)
    run(*pip(environment), "--require-hashes", "--requirement", ROOT / "requirements/cli.txt")
    run(*pip(environment), wheel)
    gvm, job = environment / "bin/gvm", "arithmetic.yaml"
    assert run(gvm, "--version", cwd=environment) == f"gvm {version}\n"
    run(gvm, "example", "arithmetic", cwd=environment)
    assert "OK (arithmetic)" in run(gvm, "validate", job, cwd=environment)
    assert "kind: Deployment" in run(gvm, "render", job, cwd=environment)
    assert "run gvm setup" in run(gvm, "run", job, cwd=environment, code=1)
    assert not (environment / "runs").exists(), "a run that cannot start has left a directory"


def check_first_steps(gvm: Path, folder: Path) -> None:
    """The three commands that `gvm --help` names train a model."""
    folder.mkdir()
    run(gvm, "setup", cwd=folder)
    run(gvm, "example", "arithmetic", cwd=folder)
    run(gvm, "run", "arithmetic.yaml", cwd=folder)
    trained, initial = folder / "runs/arithmetic/checkpoints/final", folder / "examples/arithmetic/policy"
    lines = [json.loads(line) for line in (folder / "runs/arithmetic/metrics.jsonl").read_text().splitlines()]
    first, *_, last = (line["eval"]["heldout"]["accuracy"] for line in lines if line.get("eval"))
    assert last > first + 0.2, f"the accuracy went from {first} to {last}"
    assert digest(trained / "model.safetensors") != digest(initial / "model.safetensors")


def pip(environment: Path) -> tuple[object, ...]:
    """The command that installs into an environment."""
    return environment / "bin/python", "-m", "pip", "install", "--quiet", "--no-deps"


def check_chart(package: Path, version: str) -> None:
    """The package is of the release's version, and renders."""
    values = {"watchNamespaces": ["research"]}
    faults = [each for each in helm_python.lint(package, values)["messages"] if "icon" not in str(each)]
    assert not faults, faults
    with helm_python.Chart.load_archive(package.read_bytes()) as chart:
        assert chart.version == version, f"{package.name} is not of version {version}"
        rendered = chart.render(values, name="gvm-operator", namespace="gvm-system")
    assert any("kind: Deployment" in text for text in rendered.values())


def write_materials(file: Path, lists: list[str], environment: Path) -> None:
    """A CycloneDX bill of materials of what an image installs by pip."""
    pins = environment / "pins.txt"
    pins.write_text("".join((ROOT / f"requirements/{name}.txt").read_text() for name in lists))
    run(environment / "bin/cyclonedx-py", "requirements", pins, "--output-file", file)
    components = json.loads(file.read_text())["components"]
    num_pins = len(re.findall(r"^[\w.-]+==", pins.read_text(), re.MULTILINE))
    assert len(components) == num_pins, f"{file.name} does not have all of the image's pins"


def digest(file: Path) -> str:
    """SHA-256 of a file."""
    return hashlib.sha256(file.read_bytes()).hexdigest()


if __name__ == "__main__":
    main()
