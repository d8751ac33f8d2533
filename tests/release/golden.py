"""Records what this release leaves behind, so that later ones are tested with it: `make release-golden`.

Writes tests/golden/releases/VERSION.tar.gz, with

- run/: an interrupted run without its logs. Job, model and prompts are next to it, and all paths are relative;
- cluster.yaml: a running job in a cluster, its status, and everything that operator and controllers created for it;
- chart.yaml: the values of an installation, and its objects.


Only the archive of the current version is replaced. Those of published releases stay as their own code wrote them.
That of 0.1.0 also has requests.jsonl, an exchange with its allocator, and states/, its learner's checkpoints with
various settings of DeepSpeed. DeepSpeed's conversion scripts are left out of these.
"""

import contextlib
import json
import shutil
import signal
import subprocess
import sys
import tarfile
import tempfile
import time
import tomllib
from pathlib import Path
from typing import Any

import yaml
from benchmarks.chaos.jobs import write_job
from cluster_in_memory import FakeCluster, FakeOperator, new_job
from job_lives import start
from rendered_chart import EVERYTHING, KEY, objects

from gvm_api import yaml_format

ROOT = Path(__file__).parents[2]
RELEASES = ROOT / "tests/golden/releases"
VERSION = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"]
CHECKPOINT = "run/checkpoints/iteration-000004"
"""The run is interrupted after this one."""
_IN_CHART = ("ClusterRole", "ClusterRoleBinding", "Deployment", "Role", "RoleBinding", "Secret", "Service")
_LIMIT_SECONDS = 600.0


def main() -> None:
    """Write the archive."""
    archive = RELEASES / f"{VERSION}.tar.gz"
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        with contextlib.chdir(folder):  # so that the job's paths are relative
            interrupt_run(_usual_job())
        (folder / "cluster.yaml").write_text(yaml_format.dump(*job_in_a_cluster()))
        (folder / "chart.yaml").write_text(yaml_format.dump(installation()))
        pack(folder, archive)


def pack(folder: Path, archive: Path) -> None:
    """Write a folder's content as an archive."""
    archive.parent.mkdir(exist_ok=True)
    with tarfile.open(archive, "w:gz") as packed:
        for path in sorted(folder.iterdir()):
            packed.add(path, arcname=path.name, filter=_anonymous)
    print(f"{archive}: {archive.stat().st_size / 1024:.0f} KiB")


def _usual_job() -> dict[str, Any]:
    draft = write_job(Path(), "raftpp", iterations=1000, on_vllm=False)
    job = yaml.safe_load(draft.read_text())
    draft.unlink()
    job["metadata"]["name"] = "golden"
    job["spec"]["learner"] |= {"processesPerNode": 1}
    job["spec"]["algorithm"] |= {"maxStaleness": 1}  # checkpoints then also contain samples that were drawn ahead
    return job


def interrupt_run(job: dict[str, Any]) -> None:
    """Run a job in the working directory until it has a checkpoint and some iterations after it."""
    Path("job.yaml").write_text(yaml.safe_dump(job, sort_keys=False))
    command = [sys.executable, "-m", "gvm_cli.main", "run", "job.yaml", "--run-dir", "run"]
    command.append("--static")  # the dry run refuses a task that a copy of the question solves
    process = subprocess.Popen(command, stdout=subprocess.DEVNULL)
    end = time.monotonic() + _LIMIT_SECONDS
    while not Path(CHECKPOINT).exists() and process.poll() is None and time.monotonic() < end:
        time.sleep(0.02)
    for _ in range(2):  # the second one stops it before it writes another checkpoint
        process.send_signal(signal.SIGINT)
        time.sleep(0.02)
    process.wait()
    log = Path("run/logs/learner-0.log").read_text()
    begun = sorted(Path("run/checkpoints").glob("*iteration-*"), key=lambda path: path.name[-6:])
    if begun[-1:] != [Path(CHECKPOINT)] or json.loads(Path("run/status.json").read_text())["phase"] != "Suspended":
        raise SystemExit("the run was not interrupted in time; try again\n" + log)
    shutil.rmtree("run/logs")
    Path("run/.lock").unlink()


def job_in_a_cluster() -> list[dict[str, Any]]:
    """All objects of a running job, as the API server has them."""
    (written,) = yaml_format.load_all((ROOT / "tests/golden/rich.job.yaml").read_text())
    cluster = FakeCluster()
    cluster.add_claim(written["spec"]["storage"]["existingClaim"], "ReadWriteMany")
    start(cluster, FakeOperator(cluster), lambda: new_job(**written["spec"]))
    return [cluster.objects[key] for key in sorted(cluster.objects)]


def installation() -> dict[str, Any]:
    """Values, and the objects that Helm has to change in an upgrade."""
    values = {**EVERYTHING, "tokenKey": {"value": KEY}}
    return {"values": values, "objects": [each for each in objects(values) if each["kind"] in _IN_CHART]}


def _anonymous(entry: tarfile.TarInfo) -> tarfile.TarInfo:
    entry.uid = entry.gid = 0
    entry.uname = entry.gname = ""
    return entry


if __name__ == "__main__":
    main()
