"""`gvm upload`, `gvm download` and the client's counterparts, in a fake cluster whose claims are folders."""

import json
import os
import sys
from functools import partial
from pathlib import Path

import pytest
from api_stand_in import api_server
from cluster_in_memory import FakeCluster, FakeOperator, new_job
from job_lives import start
from typer.testing import CliRunner

import gvm_client
from gvm_cli.main import app
from gvm_cli.upload.folder import files_in, stream

KUBECTL = """#!{python} -IS
import pathlib, subprocess, sys
folder = pathlib.Path({folder!r})
words = sys.argv[1:]
_, *program = [word.replace("/gvm/run", str(folder / "volume")) for word in words[words.index("--") + 1 :]]
cut = folder / "cut"
given = sys.stdin.buffer.read(int(cut.read_text())) if cut.exists() and "receive" in words else None
sys.exit(subprocess.run([sys.executable, "-IS", *program], input=given).returncode)
"""
JOB = new_job("sums", code={"path": "task", "volume": {"persistentVolumeClaim": {"claimName": "task"}}})
FILES = {"a.py": b"pass\n", "data/é 1.jsonl": bytes(range(256)) * 9000, "data/empty": b"", "z.txt": b"z"}


def answer(folder, method, resource, name, body):
    """Each object is a file."""
    path = folder / f"{resource}.{name}"
    if method == "POST":
        body["metadata"] |= {"uid": "u"}
        body["status"] = {"containerStatuses": [{"name": "allocator", "state": {"running": {}}}]}
        body["status"] |= {"observedGeneration": 1, "allocatorImage": "team/allocator:2"}
        for file in (f"{resource}.{body['metadata']['name']}", f"last-{body['kind']}"):
            (folder / file).write_text(json.dumps(body))
        return body
    if not path.exists():
        return None if name else []
    stored = json.loads(path.read_text())
    if method == "PATCH":
        stored |= {part: stored[part] | changes for part, changes in body.items()}
        stored["status"] = {"phase": "Suspended" if stored["spec"]["suspend"] else "Starting"}
        path.write_text(json.dumps(stored))
    elif method == "DELETE":
        path.unlink()
    return stored


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    (tmp_path / "kubectl").write_text(KUBECTL.format(python=sys.executable, folder=str(tmp_path)))
    (tmp_path / "kubectl").chmod(0o755)
    (tmp_path / "volume").mkdir()
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.delenv("GVM_READER_IMAGE", raising=False)
    monkeypatch.chdir(tmp_path)
    write(tmp_path / "task", {**FILES, ".env": b"KEY=1", "__pycache__/a.pyc": b""})
    Path("job.yaml").write_text(json.dumps(JOB))
    with api_server(partial(answer, tmp_path), tmp_path, monkeypatch):
        yield tmp_path


def write(folder, files):
    for name, content in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(content)


def read(folder):
    return {str(path.relative_to(folder)): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def gvm(*arguments):
    return CliRunner().invoke(app, arguments)


def last(kind):
    return json.loads(Path(f"last-{kind}").read_text())


def test_a_folder_is_uploaded_to_a_new_claim_and_nothing_else_stays(cluster):
    result = gvm("upload", "job.yaml")
    assert result.stdout == "uploaded 4 files (2.3 MB) to claim task; 0 unchanged\n", result.stderr
    assert read(cluster / "volume") == FILES
    assert last("PersistentVolumeClaim")["spec"]["resources"] == {"requests": {"storage": "1Gi"}}
    pod = last("Pod")["spec"]
    assert {"name": "run", "persistentVolumeClaim": {"claimName": "task"}} in pod["volumes"]
    assert pod["containers"][0]["image"] == "team/allocator:2"
    assert last("GVMTrainingJob")["spec"]["suspend"]
    assert [*cluster.glob("pods.*"), *cluster.glob("gvmtrainingjobs.*")] == []


def test_an_upload_that_breaks_off_leaves_no_half_file_and_continues(cluster):
    Path("cut").write_text("100000")
    result = gvm("upload", "job.yaml")
    assert (result.exit_code, "broke off" in result.stderr) == (1, True)
    assert read(cluster / "volume") == {"a.py": b"pass\n", "data/empty": b""}
    Path("cut").unlink()
    assert gvm("upload", "job.yaml").stdout.endswith("; 2 unchanged\n")
    assert read(cluster / "volume") == FILES


@pytest.mark.parametrize("suspend", [False, True])
def test_a_job_that_was_applied_first_does_not_start_on_a_part_of_the_files(cluster, suspend):
    stored = cluster / "gvmtrainingjobs.sums"
    stored.write_text(json.dumps(JOB | {"spec": JOB["spec"] | {"suspend": suspend}}))
    Path("cut").write_text("100000")
    assert gvm("upload", "job.yaml").exit_code == 1
    assert json.loads(stored.read_text())["spec"]["suspend"]
    Path("cut").unlink()
    assert gvm("upload", "job.yaml").exit_code == 0
    assert json.loads(stored.read_text())["spec"]["suspend"] == suspend


def test_changes_are_uploaded_and_other_files_are_only_deleted_on_request(cluster):
    gvm_client.upload(JOB)
    write(cluster / "task", {"a.py": b"more\n"})
    Path("task/z.txt").unlink()
    with pytest.warns(UserWarning, match=r"1 file that the folder does not, such as z\.txt; delete=True"):
        gvm_client.upload(JOB)
    assert read(cluster / "volume") == {**FILES, "a.py": b"more\n"}
    assert gvm("upload", "job.yaml", "--delete").stdout.endswith("3 unchanged, 1 deleted\n")
    assert "z.txt" not in read(cluster / "volume")


def test_progress_counts_every_byte_and_a_file_that_changes_is_refused(cluster):
    files, seen = files_in(Path("task")), []
    list(stream(files, (), lambda *done_and_total: seen.append(done_and_total)))
    total = sum(map(len, FILES.values()))
    assert (seen[0], seen[-1], len(seen)) == ((5, total), (total, total), 5)
    Path("task/z.txt").write_text("longer")
    with pytest.raises(ValueError, match=r"z\.txt: has changed"):
        list(stream(files, (), lambda *_: None))


@pytest.mark.parametrize(
    ("change", "link", "words"),
    [
        ("code.volume=null", None, "claimName: sums-code"),
        ("code.path=nowhere", None, "'nowhere' is not a folder"),
        ("code.path=volume", None, "has no files"),
        ("storage.existingClaim=task", None, "holds the run directory"),
        ("code.path=task", "missing", "link: cannot be read"),
        ("code.path=task", ".", "a folder that contains it"),
    ],
)
def test_invalid_upload_is_refused_before_anything_is_created(cluster, change, link, words):
    if link:
        Path("task/link").symlink_to(link)
    result = gvm("upload", "job.yaml", "--set", change)
    assert (result.exit_code, words in result.stderr) == (2, True), result.stderr
    assert list(cluster.glob("last-*")) == []


@pytest.mark.parametrize("retained", ["from the start", "later", "by an earlier release"])
def test_the_model_of_a_deleted_job_is_downloaded_from_its_retained_claim(cluster, retained):
    memory, allocator = FakeCluster(), {"image": "mine:1", "resources": {"limits": {"memory": "1Gi"}}}
    operator, policy = FakeOperator(memory), "Retain" if retained == "from the start" else "Delete"
    start(memory, operator, new_job, allocator=allocator, storage={"claimRetentionPolicy": policy})
    memory.edit("storage", claimRetentionPolicy="Retain")
    operator.run(1)
    claim = memory.get("PersistentVolumeClaim", "default", "a-run")
    if retained == "by an earlier release":
        del claim["metadata"]["annotations"]
    Path("persistentvolumeclaims.a-run").write_text(json.dumps(claim))
    write(cluster / "volume/a/checkpoints/final", FILES)
    result = gvm("download", "a", "model")
    assert (result.exit_code, read(cluster / "model")) == (0, FILES), result.stderr
    (container,) = last("Pod")["spec"]["containers"]
    expected = {"image": "team/allocator:2"} if retained == "by an earlier release" else allocator
    assert expected.items() <= container.items()
    assert "model exists" in gvm("download", "a", "model").stderr


def test_download_of_a_missing_path_lists_the_available_ones(cluster):
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim"}
    claim["metadata"] = {"name": "a-run", "namespace": "research", "uid": "u"}
    Path("persistentvolumeclaims.a-run").write_text(json.dumps(claim))
    write(cluster / "volume/a/checkpoints/iteration-000005", FILES)
    result = gvm("download", "a", "model")
    assert (result.exit_code, Path("model").exists()) == (2, False)
    assert "(it was deleted); --path can be checkpoints/iteration-000005" in result.stderr
    assert "no claim b-run" in gvm("download", "b", "model").stderr
    write(cluster / "volume/b/checkpoints/final", FILES)
    assert gvm("download", "b", "model", "--claim", "a-run").exit_code == 0
    assert {"name": "run", "persistentVolumeClaim": {"claimName": "a-run"}} in last("Pod")["spec"]["volumes"]


def test_submit_warns_of_a_folder_that_no_pod_will_have(monkeypatch):
    monkeypatch.setattr("gvm_client.cluster.JobInCluster.create", lambda *_: None)
    gvm_client.submit(JOB, cluster=True)
    with pytest.warns(UserWarning, match="no pod will have the folder 'task'"):
        gvm_client.submit(new_job(code={"path": "task"}), cluster=True)
