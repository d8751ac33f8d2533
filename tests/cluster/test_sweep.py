"""`gvm submit`, label selectors, a job that waits for another, and what a rollback hides, on a real API server."""

import json
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import yaml
from typer.testing import CliRunner

from gvm_api import env
from gvm_api.spec import API_VERSION, KIND
from gvm_cli.main import app

CRD = "gvmtrainingjobs.gvm.rlhflow.dev"
ROOT = Path(__file__).parents[2]


def job(name, spec=None):
    nowhere = {"nodeSelector": {"gvm-test": "no-node-has-this"}}
    sections = {"model": {"path": "org/model"}, "dataset": {"path": "org/data"}, **(spec or {})}
    sections |= {role: nowhere | sections.get(role, {}) for role in ("rollout", "learner", "allocator")}
    return {"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": name}, "spec": sections}


@pytest.fixture
def gvm(bench, tmp_path, monkeypatch):
    """Calls a command in the namespace, in a folder with job.yaml."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("signal.signal", lambda *_: None)  # only the main thread may
    (tmp_path / "job.yaml").write_text(json.dumps(job("a")))
    return lambda *arguments: CliRunner().invoke(app, [*arguments, "-n", bench.namespace])


def test_a_sweep_is_submitted_and_selected_by_its_labels(bench, gvm):
    def submit(name, *changes):
        return gvm("submit", "job.yaml", "--static", f"--set=metadata.name={name}", *(f"--set={c}" for c in changes))

    for name, rate in (("slow", "1e-5"), ("fast", "0.0002")):
        result = submit(name, f"learner.learningRate={rate}", f"metadata.labels.lr={rate}", "metadata.labels.sweep=1")
        assert (result.exit_code, result.stdout) == (0, f"gvmtrainingjob.gvm.rlhflow.dev/{name} created\n"), (
            result.output
        )
    assert bench.job("fast")["metadata"]["labels"] == {"lr": "0.0002", "sweep": "1"}
    assert bench.job("slow")["spec"]["learner"]["learningRate"] == 1e-5
    for result, said in (
        (submit("fast"), "exists already"),
        (submit("lr-0.1"), "is not a valid name"),
        (submit("b", "learner.learningRate=-1"), "spec.learner.learningRate"),
        (submit("b", "metadata.labels.note=a b"), "metadata.labels"),
        (submit("b", "model.path=job://b"), "this job itself"),
        (gvm("status", "-l", "a b c"), "--selector: 'a b c' is not valid"),
        (gvm("compare", "-l", "sweep=1"), "fast is left out, because it has no iteration"),
        (gvm("compare", "-l", "sweep=2"), "matches no job"),
    ):
        assert (result.exit_code, said in result.stderr) == (2, True), result.output
    listed = json.loads(gvm("status", "-l", "sweep=1,lr notin (1e-5)", "--json").stdout)["jobs"]
    assert [each["name"] for each in listed] == ["fast"]
    assert bench.kubectl("get", "gvmjobs", "-o", "name").count("\n") == 2


@pytest.mark.parametrize(("end", "code"), [("succeeds", 0), ("fails", 1), ("collapses", 1), ("is suspended", 130)])
def test_submit_waits_and_exits_like_a_run(bench, operator, gvm, end, code):
    expires_at_once = "--set=runPolicy.ttlSecondsAfterFinished=0"
    with ThreadPoolExecutor(1) as pool:
        waiting = pool.submit(gvm, "submit", "job.yaml", "--static", "--wait", expires_at_once)
        try:
            bench.wait_for_pods("a", "learner", 1)
            if end == "is suspended":
                bench.patch("a", {"suspend": True})
            elif end == "collapses":
                result = {"phase": "Succeeded", "hasNoGoodModel": True}
                bench.end_learner("a", exit_code=0, message=env.SUCCEEDED + json.dumps(result))
            else:
                result = env.SUCCEEDED + '{"phase": "Succeeded"}'
                bench.end_learner("a", exit_code=code, message=f"{env.INVALID_INPUT}no column" if code else result)
            outcome = waiting.result(timeout=120)
        finally:
            bench.kubectl("delete", "gvmjob", "a", "--wait=false", "--ignore-not-found")
    assert outcome.exit_code == code, outcome.output
    assert ("no column" in outcome.stderr) == (end == "fails")
    assert ("has no good model" in outcome.stderr) == (end == "collapses")


def test_kustomize_names_the_reward_and_the_job_starts_once_its_source_has_succeeded(bench, operator, wait):
    bench.kubectl("label", "namespace", bench.namespace, "pod-security.kubernetes.io/enforce=restricted")
    config, adapter = yaml.safe_load_all(bench.kubectl("kustomize", str(ROOT / "examples/sweep/adapter")))
    assert adapter["spec"]["code"]["configMap"] == config["metadata"]["name"] != "reward"
    bench.apply("adapter", spec=adapter["spec"] | {"learner": {}, "rollout": {}, "allocator": {}})
    bench.apply("lr-1e-4")
    bench.until_condition("adapter", "ModelsCopied", reason="WaitingForJob")
    bench.wait_for_pods("lr-1e-4", "learner", 1)
    bench.end_learner("lr-1e-4", exit_code=0, message=env.SUCCEEDED + '{"phase": "Succeeded"}')
    bench.kubectl("wait", "gvmjob/lr-1e-4", "--for=jsonpath={.status.completionTime}", "--timeout=120s")
    (pod,) = bench.wait_for_pods("adapter", "model-copy", 1)
    end = {"exitCode": 0, "message": f"{env.SUCCEEDED}the best model"}
    container = {"name": "learner", "image": "x", "imageID": "", "ready": False, "restartCount": 0}
    bench.set_pod(pod, phase="Succeeded", containerStatuses=[container | {"state": {"terminated": end}}])
    bench.wait_for_pods("adapter", "learner", 1)
    wait(lambda: not bench.pods("adapter", "model-copy"))
    assert bench.condition("adapter", "Accepted")["status"] == "True"


def test_a_job_without_a_status_can_be_edited(bench):
    bench.apply("a")
    bench.apply("a", spec={"learner": {"learningRate": 0.5}, "model": {"path": "other"}})
    bench.kubectl("patch", "gvmjob", "a", "--subresource=status", "--type=merge", "-p", '{"status": null}')
    bench.patch("a", {"algorithm": {"maxIterations": 3}})
    stored = bench.job("a")
    assert (stored["spec"]["model"]["path"], stored["spec"]["algorithm"]["maxIterations"]) == ("other", 3)
    assert stored["status"] == {"observedGeneration": -1}


def test_a_job_whose_claim_a_quota_refused_is_created_again_by_resume(bench, operator, gvm):
    bench.kubectl("create", "quota", "small", "--hard=requests.storage=10Gi")
    bench.apply("a", spec={"runPolicy": {"startupDeadlineSeconds": 2}})
    assert "quota" in bench.until_phase("a", "Failed")["message"]
    result = gvm("resume", "a", "--set=storage.size=5Gi", "--set=runPolicy.startupDeadlineSeconds=600")
    assert (result.exit_code, "created again" in result.stdout) == (0, True), result.output
    bench.wait_for_pods("a", "learner", 1)


def test_after_a_rollback_no_job_is_accepted_without_its_later_fields(bench, start_operator, drop_rules, wait):
    def has_later_fields():
        return "later" in bench.job("applied")["spec"]

    def is_applied(name, *command, **spec):
        try:
            return bench.kubectl(*command, "-f", "-", stdin=json.dumps(job(name, {"suspend": True, **spec})))
        except AssertionError:  # the API server takes up a definition after a moment
            return False

    fields = "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties"
    places = ("", "/learner/properties", "/reward/properties/parts/items/properties")
    later = [{"op": "add", "path": f"{fields}{place}/later", "value": {"type": "integer"}} for place in places]
    bench.kubectl("patch", "crd", CRD, "--type=json", "-p", json.dumps(later))  # drop_rules restores it in any case
    wait(lambda: is_applied("applied", "apply", later=1))
    assert is_applied("created", "create", learner={"later": 1})
    assert is_applied("server-side", "apply", "--server-side", later=1)
    assert is_applied("in-list", "apply", reward={"parts": [{"name": "r", "type": "exact", "later": 1}]})
    assert is_applied("plain", "apply")

    bench.kubectl("apply", "-f", str(ROOT / "crds/gvmtrainingjobs.yaml"))
    wait(lambda: not has_later_fields())
    names = ("applied", "created", "server-side", "in-list")
    for name in (*names, "plain"):
        bench.patch(name, {"suspend": False})  # which removes the fields for good, before any operator has seen them
    start_operator()
    bench.wait_for_pods("plain", "learner", 1)
    for name in names:  # in a list, only the annotation has the key, so it could also be a typo
        reason, words = ("InvalidSpec", ".later: unknown") if name == "in-list" else ("LostFields", ".later: lost")
        assert words in bench.until_condition(name, "Accepted", reason=reason)["message"]
        assert bench.children(name) == []
