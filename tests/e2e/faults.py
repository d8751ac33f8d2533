"""The arithmetic example, applied with kubectl, and what may happen to it on the way to its end.

A wrong image is named in the status, the live page and all metrics are looked at, a server that is lost costs what it
had not answered, a pause frees all pods and adds memory, a learner that is killed or frozen goes on from its
checkpoint, and the result is right although the token key has changed.
"""

import json
import signal
import subprocess
import sys
import time
import urllib.error
import urllib.request
from pathlib import Path

from chart import operator_memory_mib, operator_metrics, operator_requests
from harness import (
    ITERATIONS,
    NAMESPACE,
    RELEASE,
    START_SECONDS,
    SYSTEM,
    Manifest,
    apply,
    condition,
    gvm,
    has_ended,
    iteration,
    kubectl,
    run,
    short_example,
    status,
    step,
    suspend,
    until,
    until_running,
    workloads,
)

SILENT_SECONDS = 150
"""After which a frozen learner is restarted. It is called silent 30 seconds earlier."""


def faults(report: Manifest, folder: Path) -> None:
    """The job succeeds in spite of all of them."""
    with step("a wrong image is named", report):
        wrong_image(report, folder)
    requests_before = operator_requests()
    with step("run", report):
        job = short_example()
        job["spec"]["storage"]["accessModes"] = ["ReadWriteMany"]  # the other scenarios have ReadWriteOnce
        job["spec"]["runPolicy"] = {"restartAfterSilenceSeconds": SILENT_SECONDS}
        apply(job, folder)
        created = time.perf_counter()
        until(lambda: len(workloads("arithmetic", "deployments,jobs")) == 3, 30, "the job's workloads")
        report["children_seconds"] = round(time.perf_counter() - created, 2)
        until_running()
        report["running_after_seconds"] = round(time.perf_counter() - created, 1)
    with step("look at it", report):
        until(lambda: iteration() >= 2, 300, "two iterations")
        look_at_the_page()
        look_at_the_metrics()
    with step("a server that is lost is replaced", report):
        lose_the_server(report)
    with step("pause and resume", report):
        pause_and_resume()
    with step("a learner that is killed goes on", report):
        kill_the_learner(report)
    report["operator_requests"] = operator_requests() - requests_before
    with step("a frozen learner is restarted", report):
        freeze_the_learner(report)
    with step("a new token key is named", report):
        change_the_token_key()
    with step("to the end", report):
        until(lambda: has_ended("arithmetic"), 900, "the end")
        final = status()
        assert final["phase"] == "Succeeded", final
        assert final["progress"]["iteration"] == ITERATIONS, final
        assert final["progress"]["accuracy"] > 0.5, final
        assert kubectl("wait", "gvmjob/arithmetic", "--for=condition=Complete", "--timeout=5s")
        report |= {key: final["progress"][key] for key in ("accuracy", "acceptRate")} | {"restarts": final["restarts"]}
        until(lambda: not workloads("arithmetic"), 60, "servers and allocator to go")
    report["operator_memory_mib"] = operator_memory_mib()
    kubectl("delete", "gvmjob", "arithmetic", "--timeout=60s")


def wrong_image(report: Manifest, folder: Path) -> None:
    """A job whose image does not exist says so within 30 seconds, in its status and in an event."""
    job = short_example()
    job["metadata"]["name"] = "wrong"
    job["spec"]["rollout"]["image"] = "localhost/nobody/has-this:1"
    apply(job, folder)

    def is_named() -> bool:
        conditions = [c for c in status("wrong").get("conditions", []) if c["type"] == "RolloutReady"]
        return (
            bool(conditions)
            and conditions[0]["reason"] == "ImagePullBackOff"
            and "has-this" in conditions[0]["message"]
        )

    begun = time.perf_counter()
    until(is_named, 30, "the wrong image in the status")
    report["wrong_image_named_seconds"] = round(time.perf_counter() - begun, 1)
    assert condition("Ready", "wrong")["status"] == "False"
    assert "ImagePullBackOff" in kubectl("describe", "gvmjob", "wrong")
    kubectl("delete", "gvmjob", "wrong", "--timeout=60s")
    until(lambda: not workloads("wrong", "pods,deployments,jobs"), 120, "its pods to go")


def look_at_the_page() -> None:
    """`gvm page` brings the live page and its data here, for who has the token."""
    command = [sys.executable, "-m", "gvm_cli.main", "page", "arithmetic", "--namespace", NAMESPACE]
    process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
    try:
        assert process.stdout is not None
        address, _, token = process.stdout.readline().removeprefix("live page: ").strip().partition("#token=")
        assert "<title>" in get(address)
        seen = json.loads(get(f"{address}v1/jobs/arithmetic/run", token))
        assert [line["iteration"] for line in seen["lines"]][:3] == [0, 1, 2], seen
        assert json.loads(get(f"{address}v1/jobs/arithmetic/run/samples", token))["samples"]
        assert status_code(f"{address}v1/jobs/arithmetic/run", "wrong") == 401
    finally:
        process.send_signal(signal.SIGINT)
        process.wait(timeout=30)


def get(url: str, token: str = "") -> str:
    """The text behind a URL."""
    request = urllib.request.Request(url, headers={"Authorization": f"Bearer {token}"})
    with urllib.request.urlopen(request, timeout=30) as answer:
        text: str = answer.read().decode()
        return text


def status_code(url: str, token: str) -> int:
    """How a server answers."""
    try:
        get(url, token)
    except urllib.error.HTTPError as error:
        return error.code
    return 200


def look_at_the_metrics() -> None:
    """Each role's pods serve their own metrics at the port that the PodMonitor names."""
    code = "import urllib.request as u; print(u.urlopen('http://localhost:8000/metrics', timeout=10).read().decode())"
    for role, metric in (("learner", "gvm_accuracy{"), ("allocator", "gvm_plan_seconds_count{"), ("rollout", "vllm:")):
        pod = next(name for name in workloads("arithmetic", "pods") if role in name)
        assert metric in run("kubectl", "exec", "-n", NAMESPACE, pod, "--", "python", "-c", code), role


def lose_the_server(report: Manifest) -> None:
    """A server's pod that vanishes without a word: its replacement has another address, and the gang goes on."""
    pod = next(name for name in workloads("arithmetic", "pods") if "rollout" in name)
    before, begun = status(), time.perf_counter()
    kubectl("delete", pod, "--force", "--grace-period=0")
    until(
        lambda: status()["progress"]["iteration"] > before["progress"]["iteration"] + 1,
        START_SECONDS,
        "two iterations after the loss of the server",
    )
    report["lost_server_seconds"] = round(time.perf_counter() - begun, 1)
    assert status().get("restarts", 0) == before.get("restarts", 0), status()


def pause_and_resume() -> None:
    """A suspended job has no pods, can be given more memory, and goes on where it was. Its earlier log is kept."""
    before = iteration()
    suspend(120)
    until(lambda: not workloads("arithmetic", "pods"), 30, "the pods, whose processes have ended, to be removed")
    more = {"suspend": False, "learner": {"resources": {"limits": {"memory": "5Gi"}}}}
    kubectl("patch", "gvmjob", "arithmetic", "--type=merge", "-p", json.dumps({"spec": more}))
    until_running()
    assert "5Gi" in kubectl("get", "job", "arithmetic-learner-0", "-o", "yaml")
    log = kubectl("exec", "deployment/arithmetic-allocator", "--", "sh", "-c", "cat /gvm/run/arithmetic/logs/*.log")
    assert f"1/{ITERATIONS}" in log, log
    assert iteration() >= before, (before, status())


def kill_the_learner(report: Manifest) -> None:
    """SIGKILL to a learner: the learner restarts from its checkpoint."""
    before = status()
    signal_the_learner(signal.SIGKILL)
    until(lambda: status().get("restarts", 0) == 1 or status()["phase"] == "Succeeded", 120, "the restart")
    until(lambda: status().get("phase") in ("Running", "Succeeded"), START_SECONDS, "the job to run again")
    report["iteration_before_kill"] = before["progress"]["iteration"]


def freeze_the_learner(report: Manifest) -> None:
    """SIGSTOP to a learner: the job is not Ready, the operator's metric says why, and the learner is restarted."""
    before, begun = status(), time.perf_counter()
    signal_the_learner(signal.SIGSTOP)
    until(lambda: condition("Ready")["reason"] == "Silent", 300, "the silence to be noticed")
    assert condition("Ready")["status"] == "False", status()
    metric = f'gvm_job_learner_silent{{job="arithmetic",namespace="{NAMESPACE}"}} 1.0'
    until(lambda: metric in operator_metrics(), 20, "the silence in the operator's metrics")
    assert f"after {SILENT_SECONDS} s it restarts" in " ".join(gvm("status", "arithmetic").split())
    until(lambda: status()["restarts"] == before["restarts"] + 1, 300, "the restart")
    assert "restartAfterSilenceSeconds" in status()["lastFailure"]["message"], status()
    until_running()
    assert condition("Ready")["status"] == "True", status()
    report["frozen_learner_seconds"] = round(time.perf_counter() - begun, 1)


def change_the_token_key() -> None:
    """The operator can no longer ask the allocator, and says why. The learner is held, lest it end first."""
    signal_the_learner(signal.SIGSTOP)
    key = json.dumps({"stringData": {"token-key": "another key of thirty-two letters"}})
    run("kubectl", "patch", "secret", "-n", SYSTEM, f"{RELEASE}-gvm-operator-token-key", "-p", key)
    run("kubectl", "rollout", "restart", "-n", SYSTEM, f"deployment/{RELEASE}-gvm-operator")
    until(lambda: "token key has changed" in condition("LearnerRunning")["message"], 300, "the rejected token")
    signal_the_learner(signal.SIGCONT)


def signal_the_learner(number: int) -> None:
    """Send a signal to all processes of the learner's pod that runs."""
    selector = "gvm.rlhflow.dev/job=arithmetic,app.kubernetes.io/component=learner"
    pod = kubectl("get", "pods", "-l", selector, "--field-selector=status.phase=Running", "-o", "name").strip()
    others = "(int(p) for p in os.listdir('/proc') if p.isdigit() and int(p) not in (1, os.getpid()))"
    kubectl("exec", pod, "--", "python", "-c", f"import os; [os.kill(p, {number:d}) for p in {others}]")
