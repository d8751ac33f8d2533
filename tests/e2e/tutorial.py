"""The upload of docs/tutorials/cluster.md with a tiny model, then gvm eval, gvm resume and the Python client.

The model and a teacher are uploaded along with the data.
"""

import json
import os
import re
import shutil
import time
from pathlib import Path

import yaml
from commands import check_commands
from harness import (
    NAMESPACE,
    ROOT,
    START_SECONDS,
    Manifest,
    condition,
    gvm,
    has_ended,
    kubectl,
    short_example,
    status,
    step,
    until,
)

import gvm_client
from gvm_cli.records.job_files import JobFiles

NAME = "tutorial"
FIRST, RESUMED = 3, 5
"""Its maxIterations."""


def tutorial(report: Manifest, folder: Path) -> None:
    """Data goes in, and a model comes out."""
    with step("gvm upload", report):
        upload(folder)
    with step("train with the uploaded data, model and teacher", report):
        kubectl("apply", "-f", str(folder / "job.yaml"))
        until_succeeded(FIRST)
        gvm("download", NAME, "first", "--path", "checkpoints/final", folder=folder)
        earlier = gvm_client.attach(NAME, namespace=NAMESPACE).metrics()
        assert all(line["teacher_kl"] for line in earlier[1:]), earlier
    with step("commands on a job that has succeeded", report):
        check_commands(NAME, "Succeeded")
    with step("gvm eval", report):
        evaluate(folder)
    with step("gvm resume", report):
        gvm("resume", NAME, f"--set=algorithm.maxIterations={RESUMED}")
        until_succeeded(RESUMED)
    with step("download after the job is gone", report):
        kubectl("delete", "gvmjob", NAME, "--timeout=60s")
        download(folder, earlier)
    kubectl("delete", "pvc", f"{NAME}-run", "task", "--timeout=60s")


def upload(folder: Path) -> None:
    """Write the page's job.yaml and folder, and upload them. A second upload sends only what is new."""
    job = short_example()
    job["metadata"]["name"], job["spec"]["algorithm"]["maxIterations"] = NAME, FIRST
    (task := folder / "task").mkdir()
    shutil.copy(ROOT / job["spec"]["dataset"]["path"], task)
    add_tutorial_settings(job, "code", "dataset", "storage")
    shutil.copytree(ROOT / "examples/arithmetic/policy", task / "policy")
    shutil.copytree(ROOT / "examples/arithmetic/stronger_policy", task / "teacher")
    job["spec"]["model"]["path"] = "task/policy"
    job["spec"]["algorithm"].pop("baseline", None)  # a teacher needs none
    job["spec"]["algorithm"] |= {"teacher": {"path": "task/teacher"}, "rewardWeight": 0, "promptsPerIteration": 128}
    job["spec"]["allocation"] = {"policy": "uniform", "samplesPerPrompt": 1}
    (folder / "job.yaml").write_text(yaml.safe_dump(job))
    num_files = sum(path.is_file() for path in task.rglob("*"))
    assert f"uploaded {num_files} files " in gvm("upload", "job.yaml", folder=folder)
    (task / "more").mkdir()
    (task / "more/large.bin").write_bytes(os.urandom(2**24))  # more than a ConfigMap holds
    job["spec"]["code"]["path"] = str(task)  # this process has another working directory
    gvm_client.upload(job, namespace=NAMESPACE)
    assert f"{num_files + 1} unchanged" in gvm("upload", "job.yaml", folder=folder)


def add_tutorial_settings(job: Manifest, *sections: str) -> None:
    """Set the fields that the page's snippet has in these sections."""
    (block,) = re.findall(r"```yaml\n(.*?)```", (ROOT / "docs/tutorials/cluster.md").read_text(), re.DOTALL)
    for section in sections:
        job["spec"].setdefault(section, {}).update(yaml.safe_load(block)["spec"][section])


def until_succeeded(iterations: int) -> None:
    """Wait for the end, which must come after so many iterations, and without a restart."""
    until(lambda: has_ended(NAME), START_SECONDS, "the end")
    final = status(NAME)
    assert condition("Ready", NAME)["reason"] == "Succeeded", final
    assert (final["progress"]["iteration"], final["restarts"]) == (iterations, 0), final


def evaluate(folder: Path) -> None:
    """The trained model, read from the job's volume, has the accuracy that the job has measured."""
    (evaluation,) = json.loads(gvm("eval", "job.yaml", "--model=checkpoints/final", "--json", folder=folder))
    low, high = evaluation["interval"]
    assert low < status(NAME)["progress"]["accuracy"] < high, (evaluation, status(NAME))


def download(folder: Path, earlier: list[Manifest]) -> None:
    """Command and client read the retained claim. The resumed run has kept the `earlier` records, and trained on."""
    job = gvm_client.attach(NAME, namespace=NAMESPACE)
    lines = job.metrics()
    assert [line["iteration"] for line in lines] == list(range(RESUMED + 1)), lines
    assert lines[: FIRST + 1] == earlier, (lines, earlier)
    gvm("download", NAME, "model", folder=folder)
    job.download(folder / "by-client")
    weights = {name: (folder / name / "model.safetensors").read_bytes() for name in ("first", "model", "by-client")}
    assert weights["model"] == weights["by-client"]
    assert (folder / "model/config.json").exists()
    assert gvm("samples", NAME)
    with JobFiles(NAME, NAMESPACE) as files:  # a slow connection: the pod has sent everything long before it arrives
        begun = time.monotonic()
        files.download(
            folder, ["checkpoints/final"], lambda done, _: time.sleep(max(0, begun + done / 1e5 - time.monotonic()))
        )
    assert (folder / "checkpoints/final/model.safetensors").read_bytes() != weights["first"]
