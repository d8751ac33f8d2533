"""`gvm doctor` in a cluster: on a job that is in order, and on jobs that cannot start or could write no checkpoint."""

import json
from pathlib import Path

import yaml
from harness import Manifest, gvm, kubectl, short_example, step, until, workloads


def doctor(report: Manifest, folder: Path) -> None:
    """Each job gets the verdict that it deserves."""
    for name, case in {
        "three servers": three_servers,
        "a missing ConfigMap": missing_config_map,
        "no node that fits": no_node,
        "a volume that is not shared": volume_not_shared,
    }.items():
        with step(f"gvm doctor with {name}", report):
            case(short_example() | {"metadata": {"name": "checked", "labels": {"scenario": "doctor"}}}, folder)
            kubectl("delete", "gvmjobs", "-l", "scenario=doctor", "--timeout=60s")  # a failed one stays, for its logs
            until(lambda: not workloads("checked", "pods"), 120, "its pods to go")


def three_servers(job: Manifest, folder: Path) -> None:
    """No check fails, with weights that are kept in memory. A server that is slow to start is only a warning."""
    job["spec"]["rollout"]["replicas"], job["spec"]["weightSync"] = 3, {"medium": "Memory"}
    checks = {check["name"]: check for check in examine(job, folder, exit_code=0)}
    assert [name for name, check in checks.items() if check["result"] == "skipped"] == []
    assert checks["update"]["found"].startswith("2 updates"), checks["update"]
    assert checks["weight sync"]["result"] == "ok", checks["weight sync"]


def missing_config_map(job: Manifest, folder: Path) -> None:
    """It is named without waiting for the timeout."""
    job["spec"]["code"] = {"path": "task", "configMap": "absent"}
    finding = failure(job, folder)["found"]
    assert '"absent" not found' in finding, finding
    assert "--timeout" not in finding, finding


def no_node(job: Manifest, folder: Path) -> None:
    """A node may still come, so it waits, and then says for what."""
    for role in ("rollout", "learner"):
        job["spec"][role]["nodeSelector"] = {"pool": "absent"}
    finding = failure(job, folder, "--timeout=20")["found"]
    assert "--timeout 20" in finding, finding
    assert "selector" in finding, finding


def volume_not_shared(job: Manifest, folder: Path) -> None:
    """Each pod of the learner has its own folder in place of the volume, as with a hostPath on two nodes."""
    learner = job["spec"]["learner"]
    job["spec"]["storage"]["accessModes"] = ["ReadWriteMany"]
    learner |= {"replicas": 2, "volumes": [{"name": "own", "emptyDir": {}}]}
    learner["volumeMounts"] = [{"name": "own", "mountPath": "/gvm/run"}]
    check = failure(job, folder)
    assert check["name"] == "volume", check
    assert "is not shared" in check["found"], check
    assert "ReadWriteMany" in check["remedy"], check


def failure(job: Manifest, folder: Path, *options: str) -> Manifest:
    """The one check that fails."""
    failed = [check for check in examine(job, folder, *options, exit_code=1) if check["result"] == "failed"]
    assert len(failed) == 1, failed
    return failed[0]


def examine(job: Manifest, folder: Path, *options: str, exit_code: int) -> list[Manifest]:
    """All checks."""
    (file := folder / "doctor.yaml").write_text(yaml.safe_dump(job))
    checks: list[Manifest] = json.loads(gvm("doctor", str(file), "--json", *options, exit_code=exit_code))
    return checks
