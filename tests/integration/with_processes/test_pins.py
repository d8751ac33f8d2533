"""Installing pins: real pip, in a virtual environment of its own, with wheels of ours and folders as indexes.

Cases: torch's CPU wheel at pip's own index, at PyTorch's with the pinned hash, with another one, nowhere; an
interrupted installation; from CPUs to GPUs and back; a changed wheel; no pip; constraints; then the pins themselves.
"""

import os
import subprocess
import sysconfig
import venv
from importlib.machinery import PathFinder
from pathlib import Path

import pytest
from wheels import pin, wheel

from gvm_cli.setup import pins

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[3]
REQUIREMENTS = ROOT / "requirements"
PIP = Path(PathFinder.find_spec("pip").origin).parent  # importlib's own search would make setuptools drop distutils
CUDA_BUILD = ["nvidia_some-1.0", "torch-9.1.0"]


class Machine:
    """An environment, lists of pins, and `pypi`, which pip is configured with. PyPI itself is out of reach."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.pypi = folder, folder / "pypi"
        venv.create(folder / "venv", symlinks=True)
        self.site = Path(sysconfig.get_path("purelib", vars={"base": str(folder / "venv")}))
        (self.site / "pip").symlink_to(PIP)  # seconds faster than ensurepip
        torch, library = wheel(self.pypi, "torch", "9.1.0"), wheel(self.pypi, "nvidia_some", "1.0")
        self.cpu_wheel = wheel(folder / "published", "torch", "9.1.0+cpu")
        for_cpus = wheel(self.pypi, "vllm_cpu", "1.0", {"vllm/build": "cpu"})
        for_gpus = wheel(self.pypi, "vllm", "1.0", {"vllm/build": "cuda"})
        elsewhere = pin(wheel(folder / "unpublished", "mainframe", "1.0"), marker=' ; platform_machine == "s390x"')
        self.write("torch", pin(torch))
        self.write("torch-cpu", pin(self.cpu_wheel))
        self.write("torch-cuda", pin(library) + pin(torch, equals="==="))
        self.write("cpu", elsewhere + pin(torch) + pin(for_cpus))
        self.write("cuda", pin(library) + pin(torch, equals="===") + pin(for_gpus))

    def write(self, name: str, lines: str) -> None:
        (self.folder / f"{name}.txt").write_text(f"# A comment.\n{lines}")

    def has(self, name: str, version: str) -> None:
        info = f"{name}-{version}.dist-info"
        (self.site / info).mkdir()
        (self.site / info / "METADATA").write_text(f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n")
        (self.site / info / "RECORD").write_text(f"{info}/METADATA,,\n{info}/RECORD,,\n")

    def offer_cpu_wheel(self) -> None:
        (self.pypi / self.cpu_wheel.name).write_bytes(self.cpu_wheel.read_bytes())

    def pytorchs_index(self) -> str:
        page, file = self.folder / "simple/torch/index.html", self.cpu_wheel
        page.parent.mkdir(parents=True)
        page.write_text(f'<a href="{file.as_uri().replace("+", "%2B")}">{file.name}</a>')
        return (self.folder / "simple").as_uri()

    def install(self, name: str, index: str = "", *, code: int = 0, **variables: str) -> str:
        (self.folder / "nothing").mkdir(exist_ok=True)
        settings = {
            "PIP_CONFIG_FILE": os.devnull,
            "PIP_INDEX_URL": (self.folder / "nothing").as_uri(),
            "PIP_FIND_LINKS": self.pypi.as_uri(),
            "PYTHONPATH": str(ROOT / "cli"),
        }
        clean = {name: value for name, value in os.environ.items() if not name.startswith("PIP_")}
        command = [self.folder / "venv/bin/python", "-m", "gvm_cli.setup", f"--torch-index={index}", self.folder, name]
        done = subprocess.run(command, env=clean | settings | variables, capture_output=True, text=True, check=False)
        assert done.returncode == code, done.stderr
        return done.stderr

    @property
    def installed(self) -> list[str]:
        return sorted(path.name.removesuffix(".dist-info") for path in self.site.glob("*.dist-info"))


@pytest.fixture
def machine(tmp_path: Path) -> Machine:
    return Machine(tmp_path / "a folder")


def test_cpu_wheel_from_a_configured_index_is_installed_once(machine: Machine) -> None:
    machine.offer_cpu_wheel()
    assert "CUDA" not in machine.install("torch")
    assert machine.installed == ["torch-9.1.0+cpu"]
    assert machine.install("torch") == ""


def test_falls_back_to_the_pinned_cpu_wheel_of_the_named_index(machine: Machine) -> None:
    assert "CUDA" not in machine.install("torch", machine.pytorchs_index())
    assert machine.installed == ["torch-9.1.0+cpu"]


def test_a_cpu_wheel_of_the_named_index_with_another_hash_is_not_taken(machine: Machine) -> None:
    machine.write("torch-cpu", f"torch==9.1.0+cpu --hash=sha256:{'0' * 64}\n")
    machine.install("torch", machine.pytorchs_index())
    assert machine.installed == CUDA_BUILD


@pytest.mark.parametrize("is_named", [False, True], ids=["none named", "out of reach"])
def test_falls_back_to_the_cuda_build_and_reports_its_download_size(machine: Machine, is_named: bool) -> None:
    said = machine.install("torch", (machine.folder / "gone").as_uri() if is_named else "")
    assert machine.installed == CUDA_BUILD
    assert said.count("2.4 GB to download") == 1


def test_a_cuda_build_that_was_interrupted_gets_its_libraries(machine: Machine) -> None:
    machine.has("torch", "9.1.0")
    machine.install("torch")
    assert machine.installed == CUDA_BUILD


def test_a_cpu_wheel_that_the_environment_inherits_is_enough(machine: Machine) -> None:
    machine.has("torch", "9.1.0+cpu")
    (inherited := machine.folder / "system").mkdir()
    (machine.site / "torch-9.1.0+cpu.dist-info").rename(inherited / "torch-9.1.0+cpu.dist-info")
    (machine.site / "system.pth").write_text(str(inherited))
    assert (machine.install("torch"), machine.installed) == ("", [])


def test_an_environment_changes_between_cpus_and_gpus(machine: Machine) -> None:
    machine.offer_cpu_wheel()
    machine.has("torch", "9.1.0+cpu")
    machine.install("cpu")
    assert "removing vllm-cpu" in machine.install("cuda")
    assert machine.installed == [*CUDA_BUILD, "vllm-1.0"]
    assert (machine.site / "vllm/build").read_text() == "cuda"
    machine.install("cpu")
    assert machine.installed == [*CUDA_BUILD, "vllm_cpu-1.0"]
    assert (machine.site / "vllm/build").read_text() == "cpu"


@pytest.mark.parametrize(
    ("present", "expected"),
    [
        ({"torch": "2.9.1", "torchvision": "0.24.1", "numpy": "1.0"}, ["torchvision"]),
        ({"torch": "9.1.0+cu128", "torchvision": "0.28.0"}, []),
        ({"vllm": "1.0", "vllm-cpu": "1.0"}, ["vllm", "vllm-cpu"]),
        ({"vllm-cpu": "0.9"}, []),
    ],
)
def test_only_conflicting_packages_are_removed(present: dict[str, str], expected: list[str]) -> None:
    assert pins.conflicting_packages({"torch": "9.1.0", "vllm-cpu": "1.0"}, present) == expected


def test_a_wheel_with_another_hash_ends_the_set_up_with_pips_reason(machine: Machine) -> None:
    machine.has("torch", "9.1.0+cpu")
    wheel(machine.pypi, "vllm_cpu", "1.0", {"vllm/build": "changed"})
    said = machine.install("cpu", code=1)
    assert "then run the same command to continue" in said
    assert "DO NOT MATCH THE HASHES" in said
    assert machine.installed == ["torch-9.1.0+cpu"]


def test_without_pip_and_ensurepip_the_message_says_how_to_get_it(machine: Machine) -> None:
    (machine.site / "pip").unlink()
    (machine.folder / "ensurepip.py").write_text("raise SystemExit('ensurepip is disabled in Debian/Ubuntu')")
    said = machine.install("cpu", code=1, PATH="", PYTHONPATH=f"{ROOT / 'cli'}:{machine.folder}")
    (line,) = said.splitlines()
    assert "has no pip" in line
    assert "uv pip install pip" in line
    assert "python3-venv" in line


@pytest.mark.parametrize(("bound", "code", "added"), [("<2", 0, ["vllm_cpu-1.0"]), ("<1", 1, [])])
def test_the_constraints_of_pip_apply(machine: Machine, bound: str, code: int, added: list[str]) -> None:
    machine.offer_cpu_wheel()
    machine.write("constraints", f"torch<10\nvllm-cpu{bound}\n")
    machine.install("cpu", code=code, PIP_CONSTRAINT=(machine.folder / "constraints.txt").as_uri())
    assert machine.installed == ["torch-9.1.0+cpu", *added]


def test_the_environment_for_gpus_has_the_tested_learner_and_one_pin_of_each_package() -> None:
    cpu, cuda = pins.read(REQUIREMENTS, ["cpu"]), pins.read(REQUIREMENTS, ["cuda"])
    assert pins.read(REQUIREMENTS, ["torch", "trainer", "tracking"]).items() <= cuda.items()
    assert cuda["vllm"] == cpu["vllm-cpu"]
    assert "vllm-cpu" not in cuda
    assert not cuda.keys() & pins.read(REQUIREMENTS, ["dev"]).keys()
    assert "\ntorch===" in (REQUIREMENTS / "cuda.txt").read_text(), "== would keep a CPU wheel"


def test_the_pins_of_torch_are_of_one_version() -> None:
    cpu, wheel, *cuda = (
        pins.read(REQUIREMENTS, [name])["torch"] for name in ("cpu", "torch-cpu", "torch-cuda", "cuda")
    )
    assert (wheel, cuda) == (f"{cpu}+cpu", [cpu, cpu])
