"""The learner's command in the real code of earlier releases: it refuses what they would ignore, and only that."""

import io
import os
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest
from cluster_in_memory import new_job

from gvm_api import env
from gvm_api.job_file import changes
from gvm_api.load import load_job, validate_job
from gvm_api.spec.policies import BUILT_IN
from gvm_operator.children import image_check

ROOT = Path(__file__).parents[3]
RELEASES = {"0.2.0": ("2228db17", "operator"), "0.7.0": ("c27b528d", "common"), "0.8.0": ("8dfedd3c", "common")}
RANKED = {"reward": {"type": "python", "function": "m:f", "scope": "group"}, "allocation": {"policy": "uniform"}}


@pytest.fixture
def start_in(tmp_path):
    """Runs a command with a release's contract, and a launcher that only says that it was started."""

    def start(release, command):
        commit, folder = RELEASES[release]
        archive = subprocess.run(
            ["git", "archive", f"{commit}:{folder}", "gvm_api"], cwd=ROOT, capture_output=True, check=False
        )
        if archive.returncode:
            pytest.skip("needs a clone with the history of the releases")
        with tarfile.open(fileobj=io.BytesIO(archive.stdout)) as packed:
            packed.extractall(tmp_path)
        (tmp_path / "gvm_trainer").mkdir(exist_ok=True)
        (tmp_path / "gvm_trainer/__init__.py").touch()
        (tmp_path / "gvm_trainer/launch.py").write_text("print('started')")
        variables = {**os.environ, env.TERMINATION_LOG: str(tmp_path / "message")}
        done = subprocess.run(
            [sys.executable, *command[1:]], cwd=tmp_path, env=variables, capture_output=True, text=True, check=False
        )
        return (tmp_path / "message").read_text() if done.returncode else done.stdout.strip()

    return start


def refusal(what):
    reason = f"is of an earlier release, which does not know {what}"
    return f"{env.INVALID_INPUT}spec.learner.image: {reason}; build it again on the current image"


@pytest.mark.parametrize(
    ("release", "spec", "expected"),
    [
        ("0.2.0", {"learner": {"learningRate": 1e-4}, "commonMetadata": {"labels": {"a": "b"}}}, "started"),
        (
            "0.2.0",
            {"algorithm": {"name": "grpo"}, "allocation": {"policy": "gvm_auto"}},
            refusal("allocation.policy: gvm_auto"),
        ),
        ("0.7.0", {"sft": {"steps": 1, "learningRate": 1e-4}}, refusal("sft")),
        ("0.7.0", RANKED, refusal("reward.scope")),
        ("0.8.0", RANKED | {"sft": {"steps": 1}}, "started"),
    ],
)
def test_an_earlier_learner_refuses_the_settings_that_it_lacks(start_in, release, spec, expected):
    job = validate_job(new_job(**{"allocation": {"policy": "uniform"}} | spec))
    assert start_in(release, image_check.learner_command(job.spec)) == expected


def test_the_last_release_refuses_a_policy_that_is_newer(start_in, monkeypatch):
    monkeypatch.setattr(image_check, "BUILT_IN", (*BUILT_IN, "later"))
    spec = validate_job(new_job(allocation={"policy": "later"})).spec
    assert start_in("0.8.0", image_check.learner_command(spec)) == refusal("allocation.policy: later")


def test_the_last_release_cannot_copy_models(start_in):
    assert start_in("0.8.0", image_check.module_command("gvm_trainer.export.job_model", "job://")) == refusal("job://")


def test_every_setting_that_affects_results_is_checked_and_this_release_knows_all(monkeypatch):
    spec, started = load_job(ROOT / "tests/golden/job.v1alpha1.yaml").spec, []
    monkeypatch.setattr("runpy.run_module", lambda name, **_: started.append(name))
    exec(image_check.learner_command(spec)[2], variables := {})
    assert started == ["gvm_trainer.launch"]
    plain = new_job(allocation={"policy": "gvm_auto", "samplesPerPrompt": 1}, learner={"learningRate": 1e-6})
    changed = changes.differences(validate_job(plain).spec, spec)
    sections = {".".join(change.field.split(".")[1:3]) for change in changed if change.affects in changes.RESULTS}
    assert sections <= set(variables["settings"])
