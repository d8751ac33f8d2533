"""What earlier releases left behind is read by this one; docs/api-policy.md promises it.

| from any earlier release | here |
|---|---|
| a run directory | every command and every route that reads one accepts it |
| allocator.sqlite | brought up to date; that of a later release is refused |
| a running job in a cluster | the operator changes no pod but for a probe, restarts its learner, and sees its end |
| an installation | its values are valid, and Helm can change its objects into the new ones |

tests/integration/test_resumed_release.py resumes the run. A changed format without a new version fails here or there.
"""

import contextlib
import sqlite3
from pathlib import Path
from typing import Any

import pytest
from app_requests import request
from cluster_in_memory import FakeCluster, FakeOperator
from earlier_releases import ADVICE, ARCHIVES, KINDS, NEWEST, release_of, unpack
from job_lives import DONE, fail_gang, told
from probes import migrated_probe
from rendered_chart import objects
from typer.testing import CliRunner

from gvm_allocator.app import create_app
from gvm_allocator.service.store import FORMAT, NewerError, Store
from gvm_api import yaml_format
from gvm_api.load import load_with_warnings, parse_job
from gvm_api.spec import GVMTrainingJob
from gvm_cli.main import app
from gvm_cli.records import local_runs
from gvm_runs.directory import RunDirectory

RELEASES = pytest.mark.parametrize("archive", ARCHIVES, ids=release_of)
FIXED = {"Deployment": ("spec", "selector"), "ClusterRoleBinding": ("roleRef",), "RoleBinding": ("roleRef",)}
"""What Kubernetes does not let anyone change, by kind."""


def tables(path: Path) -> dict[str, dict[str, Any]]:
    """Table → column → type, whether it must be set, and place in the primary key."""
    with contextlib.closing(sqlite3.connect(path)) as db:
        names = [name for (name,) in db.execute("SELECT name FROM sqlite_master WHERE type = 'table'")]
        return {name: {c[1]: (c[2], c[3], c[5]) for c in db.execute(f"PRAGMA table_info({name})")} for name in names}


def version(path: Path) -> int:
    with contextlib.closing(sqlite3.connect(path)) as db:
        user_version: int = db.execute("PRAGMA user_version").fetchone()[0]
        return user_version


def new_database(folder: Path) -> Path:
    with contextlib.closing(Store(folder / "new.sqlite")):
        return folder / "new.sqlite"


def test_changed_tables_have_a_new_version_and_a_migration(tmp_path: Path) -> None:
    advice = "the allocator's tables changed: " + ADVICE.format(module="gvm_allocator.service.store")
    now = tables(new_database(tmp_path))
    assert now == tables(unpack(NEWEST, tmp_path / "newest") / "run/allocator.sqlite"), advice
    for archive in ARCHIVES:
        file = unpack(archive, tmp_path / release_of(archive)) / "run/allocator.sqlite"
        assert tables(file) == now or version(file) < FORMAT, advice
        with contextlib.closing(Store(file)):
            pass
        assert (tables(file), version(file)) == (now, FORMAT), advice


def test_a_database_of_a_later_release_is_refused_and_left_as_it_is(tmp_path: Path) -> None:
    file = new_database(tmp_path)
    with contextlib.closing(sqlite3.connect(file)) as db:
        db.execute(f"PRAGMA user_version = {FORMAT + 1}")
    before = file.read_bytes()
    with pytest.raises(NewerError, match=rf"a later release \(format {FORMAT + 1}, .* continue the run with that"):
        Store(file)
    assert file.read_bytes() == before


@pytest.mark.parametrize("archive", [*ARCHIVES, *KINDS], ids=release_of)
@pytest.mark.usefixtures("no_drawing")
def test_every_command_reads_an_earlier_run(archive: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(unpack(archive, tmp_path))
    unpack(archive, tmp_path / "other")
    is_evaluated = bool(RunDirectory(Path("run")).read_job().spec.evaluation.datasets)
    comparisons = [["compare", "one=run", "other=other/run"]] if is_evaluated else []
    for command in (["report", "run"], *comparisons, ["samples", "run"]):
        done = CliRunner().invoke(app, command)
        assert done.exit_code == 0, f"gvm {' '.join(command)}: {done.output}"
    report, recorded = Path("run/report.html").read_text(), yaml_format.load_all(Path("run/job.yaml").read_text())[0]
    assert "accuracy" in report or not is_evaluated
    about_the_run = report.replace("is retired; set policy: gvm_auto", "")
    assert ("gvm_auto" in about_the_run) <= (recorded["spec"]["allocation"]["policy"] == "gvm_auto")


@RELEASES
def test_gvm_run_would_resume_an_earlier_run(archive: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(unpack(archive, tmp_path))
    job, _ = load_with_warnings(Path("job.yaml"), started=RunDirectory(Path("run")).read_job())
    choice = local_runs.choose(Path("run"), job=job, fresh=False)
    assert (choice.path, choice.resumes) == (Path("run"), True)
    assert local_runs.check_same_job(job, Path("run")).spec == RunDirectory(Path("run")).read_job().spec


@RELEASES
def test_the_live_page_and_the_allocator_show_an_earlier_run(archive: Path, tmp_path: Path) -> None:
    run_dir = unpack(archive, tmp_path) / "run"
    with contextlib.closing(Store(run_dir / "allocator.sqlite")) as store:
        routes = create_app(store, "secret", run_dir=run_dir)
        assert request(routes, "GET", "/v1/jobs").json() == {"jobs": ["golden"]}
        job = "/v1/jobs/golden"
        for path in ("/run", "/run/plan", "/run/samples", "/ledger", "/posterior", "/progress"):
            answer = request(routes, "GET", job + path)
            assert answer.status_code == 200, f"{path}: {answer.text}"
        shown = request(routes, "GET", f"{job}/run").json()
        assert (shown["lines"][-1]["iteration"] >= 3, shown["numUnreadable"]) == (True, 0)
        snapshot = request(routes, "GET", f"{job}/snapshot").json()
        assert request(routes, "PUT", f"{job}/snapshot", json=snapshot).status_code == 204


@RELEASES
def test_a_job_that_an_earlier_operator_started_goes_on(archive: Path, tmp_path: Path, api_server: Any) -> None:
    manifests = yaml_format.load_all((unpack(archive, tmp_path) / "cluster.yaml").read_text())
    cluster = FakeCluster()
    cluster.hold(manifests)
    operator = FakeOperator(cluster)
    stored = cluster.job() | {"status": {"startTime": cluster.status()["startTime"]}}  # the rest may be pruned
    assert api_server.admit(stored, stored) == []
    before = pod_templates(cluster)
    # The job file may be written anew, with the fields that were added since, and the learner's Job gets the servers.
    allowed = {"Patch ConfigMap a-job", "Patch Deployment a-rollout", "Patch Job a-learner-0"}
    assert set(told(operator.refresh().look())) <= allowed
    assert set(told(operator.refresh().look())) <= allowed
    if release_of(archive) == "0.13.0":  # its servers refuse their own probe
        (refused,) = (each for each in before if each["spec"]["containers"][0]["name"] == "vllm")
        probe = refused["spec"]["containers"][0]["livenessProbe"]
        del probe["httpGet"]
        probe["exec"] = {"command": migrated_probe()}
    assert pod_templates(cluster) == before
    assert told(operator.refresh().look()) == []
    assert cluster.status()["phase"] == "Running"
    assert cluster.condition("Accepted")["status"] == "True"
    method = started_job(cluster).spec.allocation
    assert method.policy == "gvm_paper"
    fail_gang(cluster, operator)
    cluster.wait(10)
    operator.run(3)
    assert cluster.names("Job") == ["a-learner-0", "a-learner-1"]
    assert started_job(cluster).spec.allocation == method
    cluster.end("learner")
    operator.progress = DONE
    operator.run(3)
    assert cluster.status()["phase"] == "Succeeded"


@RELEASES
def test_an_earlier_installation_can_be_upgraded(archive: Path, tmp_path: Path) -> None:
    (chart,) = yaml_format.load_all((unpack(archive, tmp_path) / "chart.yaml").read_text())
    now = {identity(each): each for each in objects(chart["values"])}
    for before in chart["objects"]:
        assert identity(before) in now, "a renamed object loses what others know of it, such as the token key"
        for kind, path in FIXED.items():
            if before["kind"] == kind:
                assert at(now[identity(before)], path) == at(before, path), f"Helm cannot change this in a {kind}"


def pod_templates(cluster: FakeCluster) -> list[dict[str, Any]]:
    return [each["spec"]["template"] for kind in ("Deployment", "Job") for each in cluster.list(kind).items]


def started_job(cluster: FakeCluster) -> GVMTrainingJob:
    """The job that the learner reads."""
    text = cluster.get("ConfigMap", "default", "a-job")["data"]["job.yaml"]
    return parse_job(text, source="a-job", is_recorded=True)


def identity(manifest: dict[str, Any]) -> tuple[str, str, str]:
    return manifest["kind"], manifest["metadata"].get("namespace", ""), manifest["metadata"]["name"]


def at(node: Any, path: tuple[str, ...]) -> Any:
    for name in path:
        node = node[name]
    return node
