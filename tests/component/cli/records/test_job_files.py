"""Commands that take a job name, with a fake API server, and a fake kubectl that runs the real sender on a folder."""

import io
import json
import os
import sys
import tarfile
from dataclasses import dataclass
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from api_stand_in import api_server
from cluster_in_memory import new_job
from typer.testing import CliRunner

from gvm_cli.eval.models import default_in_cluster
from gvm_cli.main import app
from gvm_cli.records import job_files, sender
from gvm_cli.records.cluster_session import ClusterFilesError
from gvm_cli.records.job_files import JobFiles, NoSuchJobError
from gvm_runs.inputs import ModelOrigin

KUBECTL = """#!{python} -IS
import json, pathlib, subprocess, sys, time
folder = pathlib.Path({folder!r})
state = json.loads((folder / "state.json").read_text())
words = [word for word in sys.argv[1:] if not word.startswith(("--namespace", "--context"))]
with (folder / "calls").open("a") as file:
    print(json.dumps([word for word in sys.argv[1:] if "import" not in word]), file=file)
if state.get("ends") and "allocator-1" in words[1]:
    (folder / "ended").touch()
    sys.exit("error: unable to upgrade connection: container not found")
_, *program = [word.replace("/gvm/run", str(folder / "volume")) for word in words[words.index("--") + 1 :]]
stdin = None if "--stdin" in words else subprocess.DEVNULL
process = subprocess.Popen([sys.executable, "-IS", *program], stdin=stdin, stdout=subprocess.PIPE)
if state.get("is_slow"):
    process.stdout.peek()
    time.sleep(1)
    if process.poll() is not None:
        sys.exit("error: error reading from error stream: connection reset by peer")
left = state.get("cut", 2**40)
while block := process.stdout.read1(min(left, 2**16)):
    left -= sys.stdout.buffer.write(block)
    sys.stdout.flush()
process.kill()
"""


@dataclass
class Cluster:
    folder: Path

    @property
    def run(self):
        return self.folder / "volume" / "sums"

    def set(self, *, status=None, spec=None, **state):
        job = new_job("sums", **spec or {})
        job["metadata"] |= {"namespace": "research", "uid": "u-1"}
        usual = {"phase": "Failed", "message": "out of disk", "startTime": "2026-01-01T00:00:00Z"}
        job["status"] = usual | {"allocatorImage": "team/allocator:1", "pullSecrets": ["pull"]} | (status or {})
        (self.folder / "state.json").write_text(json.dumps({"job": job, "allocator": False} | state))

    def answer(self, method, resource, name, body):
        state = json.loads((self.folder / "state.json").read_text())
        with (self.folder / "calls").open("a") as file:
            print(json.dumps([{"POST": "create"}.get(method, method.lower()), resource, name]), file=file)
        running = {"containerStatuses": [{"name": "allocator", "state": {"running": {}}}]}
        match method, resource, name:
            case "GET", "gvmtrainingjobs", "sums":
                return state["job"]
            case "GET", "pods", "":
                has_one = state["allocator"] and not (self.folder / "ended").exists()
                return [{"metadata": {"name": "sums-allocator-1"}, "status": running}] * has_one
            case "GET", "pods", _:
                return {"metadata": {}, "status": state.get("reader", running)}
            case "GET", "configmaps", "sums-defaults" if "defaults" in state:
                return {"data": {"defaults.json": json.dumps(state["defaults"])}}
            case "GET", "persistentvolumeclaims", _ if "claim" in state:
                return {"metadata": {}, "status": {"phase": state["claim"]}}
            case "POST", _, _:
                if "refuses" in state and state["refuses"] in json.dumps(body):
                    return 403, state["refusal"]
                (self.folder / "pod.json").write_text(json.dumps(body))
                return body
        return None

    def calls(self, verb):
        return [call for call in map(json.loads, (self.folder / "calls").read_text().splitlines()) if verb in call[:3]]

    @property
    def pod(self):
        return json.loads((self.folder / "pod.json").read_text())


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    made = Cluster(tmp_path)
    (tmp_path / "kubectl").write_text(KUBECTL.format(python=sys.executable, folder=str(tmp_path)))
    (tmp_path / "kubectl").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.delenv("GVM_READER_IMAGE", raising=False)
    for folder in ("samples", "checkpoints/final"):
        (made.run / folder).mkdir(parents=True)
    (made.run / "job.yaml").write_text(json.dumps(new_job("sums")))
    (made.run / "metrics.jsonl").write_text('{"iteration": 0}\n')
    for name in ("model é.bin", ".model.writing"):
        (made.run / "checkpoints/final" / name).write_bytes(bytes(range(256)) * 4)
    for iteration in (1, 2):
        row = {"prompt_id": "a", "stage": "main", "completion": f"of iteration {iteration}", "token_ids": [1]}
        pq.write_table(pa.Table.from_pylist([row]), made.run / f"samples/{iteration:06}.parquet")
    (tmp_path / "here").mkdir()
    monkeypatch.chdir(tmp_path / "here")
    made.set()
    with api_server(made.answer, tmp_path, monkeypatch):
        yield made


def gvm(*arguments):
    return CliRunner().invoke(app, arguments)


def download(*paths):
    with JobFiles("sums") as files:
        return files.download(Path("copy"), paths)


def test_a_job_with_a_retired_value_can_be_read(cluster):
    cluster.set(allocator=True, spec={"algorithm": {"name": "grpo", "baseline": "token"}})
    assert download("job.yaml") == ["job.yaml"]


def test_a_running_job_is_read_in_its_allocator(cluster):
    cluster.set(allocator=True)
    assert download("checkpoints", "nothing", "job.yaml") == ["checkpoints/final/model é.bin", "job.yaml"]
    assert Path("copy/checkpoints/final/model é.bin").read_bytes() == bytes(range(256)) * 4
    assert cluster.calls("create") == []


def test_a_job_that_has_ended_is_read_in_a_pod_that_the_operator_ignores_and_that_is_deleted(cluster):
    cluster.set(spec={"storage": {"accessModes": ["ReadWriteOnce"]}, "allocator": {"nodeSelector": {"pool": "a"}}})
    assert download("job.yaml") == ["job.yaml"]
    metadata, spec = cluster.pod["metadata"], cluster.pod["spec"]
    assert [call[2] for call in cluster.calls("delete")] == [metadata["name"]]
    assert metadata["labels"] == {"app.kubernetes.io/component": "reader"}
    assert metadata["ownerReferences"][0]["uid"] == "u-1"
    assert (spec["affinity"], spec["nodeSelector"]) == ({}, {"pool": "a"}), "there is no learner to run beside"
    assert {"name": "run", "persistentVolumeClaim": {"claimName": "sums-run"}} in spec["volumes"]
    (container,) = spec["containers"]
    assert (container["image"], spec["imagePullSecrets"]) == ("team/allocator:1", [{"name": "pull"}])
    assert {"name": "run", "mountPath": "/gvm/run", "readOnly": True} in container["volumeMounts"]
    assert "env" not in container


def test_a_reader_gets_the_defaults_that_the_job_had(cluster):
    cluster.set(defaults={"tolerations": [{"key": "training"}], "serviceAccountName": "trainer"})
    download("job.yaml")
    assert (cluster.pod["spec"]["tolerations"], cluster.pod["spec"]["serviceAccountName"]) == (
        [{"key": "training"}],
        "trainer",
    )


def test_a_cluster_that_assigns_users_gets_a_reader_without_one(cluster):
    cluster.set(
        refuses="runAsUser", refusal="pods is forbidden: unable to validate against any security context constraint"
    )
    assert download("job.yaml") == ["job.yaml"]
    assert cluster.pod["spec"]["securityContext"]["runAsNonRoot"]


def test_a_job_that_ends_while_it_is_read_is_read_again(cluster):
    cluster.set(allocator=True, ends=True)
    assert download("job.yaml") == ["job.yaml"]
    assert len(cluster.calls("delete")) == 1


def test_a_job_that_names_no_image_is_read_with_the_user_s(cluster, monkeypatch):
    cluster.set(status={"allocatorImage": ""})
    with pytest.raises(ClusterFilesError, match="set GVM_READER_IMAGE"):
        download("job.yaml")
    monkeypatch.setenv("GVM_READER_IMAGE", "python:3.11")
    download("job.yaml")
    assert cluster.pod["spec"]["containers"][0]["image"] == "python:3.11"


@pytest.mark.parametrize("cut", [0, 700, 2560, 3072])
def test_a_stream_that_ends_early_is_an_error_and_leaves_no_half_file(cluster, cut):
    cluster.set(allocator=True, cut=cut)
    with pytest.raises(ClusterFilesError, match="the transfer broke off"):
        download("checkpoints")
    assert [path.stat().st_size for path in Path().rglob("*") if path.is_file()] in ([], [1024])


def test_a_checkpoint_that_is_pruned_while_it_is_sent_is_not_complete(cluster, monkeypatch, capfdbinary):
    folder = cluster.run / "checkpoints/final"
    (folder / "z.bin").touch()
    entry = sender._entry

    def pruning(name, size):
        (folder / "z.bin").unlink(missing_ok=True)
        return entry(name, size)

    monkeypatch.setattr(sender, "_entry", pruning)
    with pytest.raises(SystemExit, match=r"has removed checkpoints/final/z\.bin meanwhile"):
        sender.main("send", str(cluster.run), "checkpoints/final")
    assert sender.LIST.encode() not in capfdbinary.readouterr().out


def test_a_slow_connection_delivers_the_end_although_it_would_close_with_the_sender(cluster):
    cluster.set(allocator=True, is_slow=True)
    assert download("job.yaml") == ["job.yaml"]


def test_stalled_stream_times_out(cluster, monkeypatch):
    monkeypatch.setattr(job_files, "ANSWER_SECONDS", 0.01)
    cluster.set(allocator=True, is_slow=True, cut=0)
    with pytest.raises(ClusterFilesError, match=r"the pod did not respond for 0\.01 s"):
        download("job.yaml")


@pytest.mark.parametrize(("name", "kind"), [("../out", tarfile.REGTYPE), ("link", tarfile.SYMTYPE)])
def test_only_files_inside_the_destination_are_written(tmp_path, name, kind):
    content, entry = io.BytesIO(), tarfile.TarInfo(name)
    entry.type = kind
    with tarfile.open(fileobj=content, mode="w") as archive:
        archive.addfile(entry)
    with pytest.raises(tarfile.ReadError, match="unexpected entry"):
        job_files._unpack(io.BytesIO(content.getvalue()), tmp_path / "copy", lambda _: None)
    assert list(tmp_path.iterdir()) == []


def waiting(reason):
    return {"containerStatuses": [{"name": "allocator", "state": {"waiting": {"reason": reason, "message": "why"}}}]}


GONE = {"status": "False", "reason": "Unschedulable", "message": 'persistentvolumeclaim "sums-run" not found'}


@pytest.mark.parametrize(
    ("state", "words"),
    [
        ({"reader": waiting("ImagePullBackOff")}, "did not start (ImagePullBackOff: why)"),
        ({"reader": {"conditions": [GONE]}}, '"sums-run" not found'),
        ({"refuses": "Pod", "refusal": "exceeded quota"}, "exceeded quota"),
    ],
)
def test_a_reader_that_cannot_start_is_explained_and_deleted(cluster, state, words):
    cluster.set(**state)
    result = gvm("report", "sums")
    assert (result.exit_code, words in result.stderr) == (2, True), result.stderr
    assert len(cluster.calls("delete")) == 1


def test_missing_job_or_missing_files_are_reported(cluster):
    with pytest.raises(NoSuchJobError), JobFiles("other"):
        pass
    with pytest.raises(ClusterFilesError, match="is not in the run directory"):
        download("../other")
    assert "other: is not a run directory (it has no job.yaml), and was not found in a cluster: there is no job" in (
        gvm("report", "other").stderr
    )
    assert "runs/a: is not the name of a job" in gvm("report", "runs/a", "-n", "research").stderr
    (cluster.run / "metrics.jsonl").unlink()
    assert gvm("report", "sums").stderr == "gvm: sums: has no iteration; it has failed: out of disk\n"
    cluster.set(status={"phase": "Running"})
    assert gvm("report", "sums").stderr.startswith("gvm: sums: has no iteration yet")
    cluster.set()
    (cluster.run / "job.yaml").unlink()
    errors = gvm("report", "sums").stderr
    assert (
        errors == "gvm: sums: has not written anything; it has failed: out of disk; see gvm status sums -n research\n"
    )
    cluster.set(status={"startTime": None})
    assert "job sums has not started" in gvm("samples", "sums").stderr


def test_a_resumed_job_that_waits_has_the_files_of_its_claim(cluster):
    waiting = {"phase": "Suspended", "startTime": None}
    cluster.set(status=waiting, claim="Pending")
    with pytest.raises(ClusterFilesError, match="has not started"):
        download("metrics.jsonl")
    cluster.set(status=waiting, claim="Bound")
    assert download("metrics.jsonl") == ["metrics.jsonl"]


@pytest.mark.usefixtures("no_drawing")
def test_the_report_of_a_job_is_written_here_with_the_job_s_status(cluster):
    Path("sums").mkdir()  # as the folder of an example's data
    result = gvm("report", "sums", "-n", "research")
    assert (result.exit_code, result.stdout) == (0, "sums.html\n"), result.stderr
    assert "The run failed: out of disk." in Path("sums.html").read_text()
    assert len(cluster.calls("create")) == 1
    assert {call[0] for call in cluster.calls("exec")} == {"--namespace=research"}


def test_only_the_samples_that_are_asked_for_are_fetched(cluster):
    assert "of iteration 2" in gvm("samples", "sums").stdout
    fetched = [word for call in cluster.calls("exec") for word in call if word.endswith(".parquet")]
    assert fetched == ["samples/000002.parquet"]
    assert "samples exist for iterations 1-2" in gvm("samples", "sums", "-i", "7").stderr
    assert "of iteration 2" in gvm("samples", "sums", "-n", "research", "-n", "5").stdout
    assert "--namespace=research" in cluster.calls("exec")[-1]


def test_only_the_model_that_is_exported_is_fetched(cluster):
    for iteration in (1, 2):
        (folder := cluster.run / f"checkpoints/iteration-{iteration:06}/model").mkdir(parents=True)
        (folder / "config.json").write_text(json.dumps({"torch_dtype": "float32", "of": iteration}))
        (folder.parent / "loop.json").write_text('{"format": 3}')
    result = gvm("export", "sums", "out", "--checkpoint", "1", "-n", "research")
    assert result.exit_code == 0, result.output
    assert json.loads(Path("out/config.json").read_text())["of"] == 1
    assert not [word for call in cluster.calls("exec") for word in call if "000002/model" in word or "/state" in word]


def test_a_download_names_its_iteration_and_refuses_a_final_model_that_was_trained_further(cluster):
    final = cluster.run / "checkpoints/final"
    ModelOrigin(iteration=3, base_weights="", training="").write(final)
    assert gvm("download", "sums", "first").stdout == "downloaded the final model (iteration 3) to first\n"
    (model := cluster.run / "checkpoints/iteration-000006/model").mkdir(parents=True)
    (model / "config.json").touch()
    assert "the latest model of the unfinished run (iteration 6)" in gvm("download", "sums", "latest").stdout
    result = gvm("download", "sums", "second", "--path", "checkpoints/final")
    assert (result.exit_code, Path("second").exists()) == (2, False)
    assert "is from iteration 3, while the run has reached iteration 6" in result.stderr
    assert "give a path such as checkpoints/iteration-000006/model" in result.stderr
    assert default_in_cluster("sums", None) == "checkpoints/iteration-000006/model"


def test_a_run_directory_comes_before_a_job_of_its_name(cluster):
    Path("sums").symlink_to(cluster.run)
    assert "of iteration 2" in gvm("samples", "sums").stdout
    assert not (cluster.folder / "calls").exists()
