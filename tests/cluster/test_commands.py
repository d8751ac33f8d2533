"""Commands on jobs that never got a volume, in every phase, with the real kubectl and operator.

Reading a volume needs a node, so tests/e2e/commands.py has the same table for jobs with files.
"""

import json
import re

import pytest
from typer.testing import CliRunner

import gvm_client
from gvm_api import env
from gvm_cli import page
from gvm_cli.main import app
from gvm_cli.records import cluster_session

READERS = ("report a", "samples a", "compare a b", "download a model", "export a model")
NEXT_STEPS = {
    "Pending": {"eval a": "--model", "page a": "see gvm status a -n ", "resume a": "wait until it has ended"},
    "Running": {"resume a": "wait until it has ended"},
    "Suspended": {"page a": "set spec.suspend: false", "resume a": "set spec.suspend: false"},
    "Failed": {"page a": "use gvm report a -n "},
    # This job has reported iterations, so a pod tries to read its claim.
    "Succeeded": {"page a": "use gvm report a -n ", "resume a": "raise it", "report a": "storage.storageClassName"},
    "Deleted": {
        "page a": "gvm report",
        "resume a": "apply the job's file again",
        "status a": "a-run remains",
        "eval a": "gvm eval FILE",
    },
}


@pytest.fixture
def gvm(bench, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return lambda command: CliRunner().invoke(app, [*command.split(), "-n", bench.namespace])


def test_each_command_answers_or_names_the_next_step(bench, operator, gvm, monkeypatch):
    def check(phase, readers=READERS[:1]):
        if phase != "Deleted":
            bench.until_phase("a", phase)
            assert phase in gvm("status a").stdout
        for command, next_step in (dict.fromkeys(readers, "see gvm status a -n ") | NEXT_STEPS[phase]).items():
            result = gvm(command)
            assert result.exit_code in (1, 2), (phase, command, result.output)
            assert next_step in result.stderr, (phase, command, result.exception)

    monkeypatch.setattr(page, "_WAIT_SECONDS", 0)
    monkeypatch.setattr(cluster_session, "_QUIET_SECONDS", 0)
    bench.apply("a", spec={"storage": {"storageClassName": "absent"}, "runPolicy": {"backoffLimit": 0}})
    bench.wait_for_pods("a", "learner", 1)
    check("Pending", READERS)
    bench.patch("a", {"suspend": True})
    check("Suspended")
    bench.patch("a", {"suspend": False})
    bench.run_all("a")
    check("Running")
    bench.end_learner("a", exit_code=1)
    check("Failed")
    assert gvm("resume a").exit_code == 0
    bench.wait_for_pods("a", "learner", 1)
    result = {"phase": "Succeeded", "iteration": 100, "maxIterations": 100, "step": 100}
    bench.end_learner("a", exit_code=0, message=env.SUCCEEDED + json.dumps(result))
    check("Succeeded")
    bench.kubectl("delete", "gvmjob", "a")
    check("Deleted")


@pytest.mark.slow
@pytest.mark.parametrize("command", ["upload job.yaml", "doctor job.yaml --json --timeout=120"])
def test_a_command_that_waits_for_a_claim_gives_its_cause_and_remedy(
    bench, operator, gvm, tmp_path, monkeypatch, command
):
    spec = {"model": {"path": "org/model"}, "dataset": {"path": "org/data"}, "storage": {"storageClassName": "absent"}}
    spec["rollout"] = {"nodeSelector": {"gvm-test": "no-node-has-this"}}
    if "upload" in command:
        spec["code"] = {"path": ".", "volume": {"persistentVolumeClaim": {"claimName": "task"}}}
    job = {"apiVersion": "gvm.rlhflow.dev/v1alpha1", "kind": "GVMTrainingJob", "metadata": {"name": "a"}, "spec": spec}
    (tmp_path / "job.yaml").write_text(json.dumps(job))
    monkeypatch.setattr(cluster_session, "_QUIET_SECONDS", 0)
    monkeypatch.setattr("signal.signal", lambda *_: None)
    result = gvm(command)
    assert result.exit_code == 1, result.output
    assert re.search(r"(?s)storageclass\S* \S*absent\S* not found.*set spec.storage.storageClassName", result.output)
    assert "--timeout" not in result.output


@pytest.mark.slow
def test_the_client_says_once_that_it_waits_for_a_claim(bench, operator, capsys):
    bench.apply("a", spec={"storage": {"storageClassName": "absent", "accessModes": ["ReadWriteMany"]}})
    bench.until_condition("a", "LearnerRunning", reason="StorageUnsupported")
    bench.until_condition("a", "AllocatorReady", reason="StorageUnsupported")
    with pytest.raises(TimeoutError):
        gvm_client.attach("a", namespace=bench.namespace).wait(timeout=1)
    assert capsys.readouterr().err.count("set spec.storage.storageClassName") == 1
