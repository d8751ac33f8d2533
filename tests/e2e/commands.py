"""Every command that takes a job's name, in every phase: it answers, or refuses and names the next step."""

import json
import re
import shlex
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from harness import GVM, NAMESPACE, START_SECONDS, Manifest, apply, kubectl, short_example, status, step, until

NAME = "phases"
READERS = ("samples JOB", "report JOB", "download JOB copy --path metrics.jsonl")
MODELS = ("download JOB model", "export JOB exported")
COMMANDS = ("status JOB", "page JOB", *READERS, *MODELS, "resume JOB")
REFUSALS = {
    "Pending": dict.fromkeys(("page JOB", *READERS, *MODELS), "gvm status") | {"resume JOB": "wait until"},
    "Running": {"resume JOB": "wait until"},
    "Suspended": dict.fromkeys(("page JOB", "resume JOB"), "spec.suspend: false"),
    "Succeeded": {"page JOB": "gvm report", "resume JOB": "raise it"},
    "Failed": {"page JOB": "gvm report"},
    "Deleted": {"page JOB": "gvm report"} | dict.fromkeys(("status JOB", "resume JOB"), "file again"),
}
"""The commands that refuse in each phase, with a pattern for the next step. All others must succeed."""


def commands(report: Manifest, folder: Path) -> None:
    """Lead a job through all phases but Succeeded, which the tutorial has."""
    job = short_example()
    spec, job["metadata"]["name"] = job["spec"], NAME
    spec["algorithm"] |= {"maxIterations": 1000, "promptsPerIteration": 128}
    spec["evaluation"]["datasets"][0]["limit"] = 16
    spec["storage"] |= {"claimRetentionPolicy": "Retain", "keepBest": False}
    spec["storage"] |= {"checkpointEveryIterations": 4, "keepLast": 20}  # one must outlast its export
    for role in ("learner", "rollout"):
        spec[role]["nodeSelector"] = {"pool": "absent"}
    with step("commands on a pending job", report):
        apply(job, folder)
        until(lambda: "startTime" in status(NAME), 60, "the job to be accepted")
        check_commands(NAME, "Pending")
    with step("commands on a running job", report):
        change({"suspend": True}, "Suspended")
        change({"suspend": False, "learner": {"nodeSelector": None}, "rollout": {"nodeSelector": None}}, "Running")
        until(lambda: status(NAME)["progress"]["iteration"] > 5, 300, "a checkpoint")
        check_commands(NAME, "Running")
    with step("commands on a suspended job", report):
        change({"suspend": True}, "Suspended")
        check_commands(NAME, "Suspended")
    with step("commands on a failed job", report):
        change({"suspend": False, "runPolicy": {"activeDeadlineSeconds": 1}}, "Failed")
        check_commands(NAME, "Failed")
    with step("commands on a deleted job", report):
        kubectl("delete", "gvmjob", NAME, "--cascade=foreground", "--timeout=150s")
        check_commands(NAME, "Deleted")
    kubectl("delete", "pvc", f"{NAME}-run", "--timeout=60s")


def change(spec: Manifest, phase: str) -> None:
    """Patch the job, and wait for the phase that follows."""
    kubectl("patch", "gvmjob", NAME, "--type=merge", "-p", json.dumps({"spec": spec}))
    until(lambda: status(NAME)["phase"] == phase, START_SECONDS, f"the phase {phase}")


def check_commands(name: str, phase: str) -> None:
    """Run all commands on a job in this phase."""
    wrong = []
    for command in COMMANDS:
        exit_code, output = outcome(shlex.split(command.replace("JOB", name)))
        print(f"{phase}: gvm {command}: {exit_code}: {output.strip()[-400:]}", file=sys.stderr)
        if next_step := REFUSALS[phase].get(command):
            is_right = exit_code in (1, 2) and re.search(next_step, output)
        else:
            is_right = exit_code == 0 and output
        if not is_right or "Traceback" in output:
            wrong.append((command, exit_code, output))
    assert not wrong, (phase, wrong)


def outcome(arguments: list[str]) -> tuple[int, str]:
    """Exit code and output of a command in an empty folder. `gvm page` gets Ctrl-C once it has printed its address."""
    with tempfile.TemporaryDirectory() as folder, (log := Path(folder, "output")).open("w") as file:
        process = subprocess.Popen([*GVM, *arguments, "-n", NAMESPACE], cwd=folder, stdout=file, stderr=file)
        try:
            until(lambda: process.poll() is not None or "#token=" in log.read_text(), 240, f"gvm {arguments[0]}")
            process.send_signal(signal.SIGINT)
            return process.wait(30), log.read_text()
        finally:
            process.kill()
