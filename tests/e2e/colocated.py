"""A job with server and learner in one pod succeeds, although first the server is killed, and then the learner.

It begins with supervised fine-tuning.
"""

from pathlib import Path

from harness import Manifest, apply, has_ended, kubectl, short_example, status, step, until, workloads

NAME, ITERATIONS, SFT_STEPS = "colocated", 5, 2
KILL = """
import os, pathlib, psutil, sys, time, urllib.request
while not pathlib.Path(os.environ["GVM_RUN_DIR"], "checkpoints", sys.argv[1]).exists():
    time.sleep(0.02)
print(urllib.request.urlopen("http://127.0.0.1:8000/metrics").read().decode(), flush=True)
processes = psutil.process_iter(["cmdline"])
next(p for p in processes if sys.argv[2] in (p.info["cmdline"] or ())[2:4] and "-m" in p.info["cmdline"]).kill()
"""
"""Waits for a checkpoint, prints the pod's metrics, and kills the process that runs a module."""


def colocated(report: Manifest, folder: Path) -> None:
    """Each kill restarts the pod, which resumes from its checkpoint."""
    job = short_example()
    job["metadata"]["name"] = NAME
    job["spec"]["algorithm"] |= {"maxIterations": ITERATIONS, "promptsPerIteration": 48}
    job["spec"]["evaluation"]["datasets"][0]["limit"] = 32
    job["spec"]["rollout"]["colocate"] = True
    job["spec"]["sft"] = {"responseField": "answer", "steps": SFT_STEPS, "learningRate": 1e-6}
    with step("a colocated job loses its server, then its learner", report):
        apply(job, folder)
        assert "server 0 was stopped by SIGKILL" in kill(0, "vllm.entrypoints.launchers.api_server.entry")
        assert workloads(NAME) == [f"deployment/{NAME}-allocator"]
        assert "rank 0 was ended by SIGKILL" in kill(1, "gvm_trainer")
        until(lambda: has_ended(NAME), 900, "the job to end")
        final = status(NAME)
        assert (final["phase"], final["restarts"]) == ("Succeeded", 2), final
        assert (final["progress"]["iteration"], final["progress"]["sft"]["step"]) == (ITERATIONS, SFT_STEPS), final
        kubectl("delete", "gvmjob", NAME, "--cascade=foreground", "--timeout=120s")


def kill(attempt: int, module: str) -> str:
    """Kill a process after the attempt's first checkpoint, and return the failure that the job's status reports."""

    def is_ready() -> bool:
        now = status(NAME)
        assert now.get("phase") != "Failed", now
        ready = {role["name"]: role["ready"] for role in now.get("roles", ())}
        return now.get("restarts") == attempt and ready.get("rollout") == 1

    until(is_ready, 900, f"the server of attempt {attempt}")
    checkpoint = f"iteration-{attempt + 1:06}"
    metrics = kubectl("exec", f"job/{NAME}-learner-{attempt}", "--", "python", "-c", KILL, checkpoint, module)
    assert "\ngvm_max_iterations{" in metrics, metrics
    assert "\nvllm:generation_tokens_total{" in metrics, metrics
    until(lambda: status(NAME).get("lastFailure", {}).get("attempt") == attempt, 120, "the failure")
    return str(status(NAME)["lastFailure"]["message"])
