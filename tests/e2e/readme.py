"""The README's job, shortened, on storage that only offers ReadWriteOnce, and a second experiment on its claim.

Its data comes from the images. Its model is uploaded, because the pods may not reach the hub.
"""

from pathlib import Path

import yaml
from harness import ROOT, START_SECONDS, Manifest, apply, gvm, has_ended, kubectl, status, step, until
from huggingface_hub import snapshot_download
from storage import only_read_write_once
from tutorial import add_tutorial_settings

NAME, ITERATIONS = "first", 2


def readme(report: Manifest, folder: Path) -> None:
    """One apply trains within the job's own memory, and the model outlives the job and its corrected successor."""
    job = shortened(folder)
    with only_read_write_once("readme", f"{NAME}-"), step("the README's job", report):
        (folder / "job.yaml").write_text(yaml.safe_dump(job))
        gvm("upload", "job.yaml", folder=folder)
        final = run_and_delete(job, folder)
        assert (final["phase"], final["restarts"]) == ("Succeeded", 0), final
        assert final["progress"]["iteration"] == ITERATIONS, final
    rate = job["spec"]["learner"]["learningRate"]
    with step("a changed job on its claim", report):
        job["spec"]["learner"]["learningRate"] = rate / 2
        final = run_and_delete(job, folder)
        assert (final["phase"], f"pvc/{NAME}-run" in final["message"]) == ("Failed", True), final
    gvm("export", NAME, "model", folder=folder)
    card = (folder / "model/README.md").read_text()
    assert f"Learning rate: {rate:g}," in card, card
    kubectl("delete", "pvc", f"{NAME}-run", f"{NAME}-model", "--timeout=120s")


def shortened(folder: Path) -> Manifest:
    """The example, with the tutorial's settings for a namespace with a quota. Its model is downloaded into `folder`."""
    job: Manifest = yaml.safe_load((ROOT / f"examples/{NAME}.yaml").read_text())
    spec, patterns = job["spec"], ["*.json", "*.txt", "*.safetensors"]
    snapshot_download(spec["model"]["path"], local_dir=folder / "task/policy", allow_patterns=patterns)
    spec["model"]["path"] = "task/policy"
    spec["code"] = {"path": "task", "volume": {"persistentVolumeClaim": {"claimName": f"{NAME}-model"}}}
    spec["algorithm"]["maxIterations"] = ITERATIONS
    spec["evaluation"] = {"datasets": [{"name": "heldout", "path": spec["dataset"]["path"], "holdOut": 16}]}
    add_tutorial_settings(job, "storage", "rollout", "learner", "allocator")
    return job


def run_and_delete(job: Manifest, folder: Path) -> Manifest:
    """The job's final status."""
    apply(job, folder)
    until(lambda: has_ended(NAME), 2 * START_SECONDS, "the end")
    final = status(NAME)
    kubectl("delete", "gvmjob", NAME, "--cascade=foreground", "--timeout=120s")
    return final
