"""`gvm status` against a loopback API server: requests, output and exit codes.

Cases: the table (order, namespaces, narrow terminals), one job (roles, conditions, events, checkpoints, next steps),
JSON, watching, and each way not to get an answer.
"""

import io
import json
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, urlsplit

import pytest
import yaml
from rich.console import Console
from typer.testing import CliRunner, Result

from gvm_api.status import Condition, JobProgress, JobStatus, LearnerFailure, Phase, RoleStatus
from gvm_cli.main import app
from gvm_cli.status.hints import next_steps
from gvm_cli.status.view import detail, read_status, table

GROUP = "/apis/gvm.rlhflow.dev/v1alpha1"
JOBS_OF_RED = f"{GROUP}/namespaces/red/gvmtrainingjobs"
EVENTS_OF_RED = "/api/v1/namespaces/red/events"
NOW = datetime(2026, 1, 2, 12, 0, tzinfo=UTC)
Answer = tuple[int, Any]


class Api:
    """An API server that answers a path as it was told, and 404 for all others."""

    def __init__(self) -> None:
        self.answers: dict[str, Answer] = {}
        self.requests: list[tuple[str, dict[str, list[str]], str]] = []
        """Path, query and Authorization of each."""
        api = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                url = urlsplit(self.path)
                authorization = self.headers.get("Authorization", "")
                api.requests.append((url.path, parse_qs(url.query), authorization))
                code, body = api.answers.get(url.path, (404, "404 page not found\n"))
                content = body if isinstance(body, str) else json.dumps(body)
                self.send_response(code)
                self.end_headers()
                self.wfile.write(content.encode())

            def log_message(self, *_: Any) -> None:
                pass

        self._server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self._thread = threading.Thread(target=self._server.serve_forever, args=(0.01,), daemon=True)
        self._thread.start()
        self.url = f"http://127.0.0.1:{self._server.server_port}"

    def holds(self, *jobs: dict[str, Any], path: str = JOBS_OF_RED) -> None:
        self.answers[path] = (200, listing(*jobs))
        for job in jobs:
            self.answers[f"{path}/{job['metadata']['name']}"] = (200, job)

    def close(self) -> None:
        self._server.shutdown()
        self._server.server_close()
        self._thread.join()


@pytest.fixture
def api() -> Iterator[Api]:
    server = Api()
    server.answers[EVENTS_OF_RED] = (200, listing())
    yield server
    server.close()


@pytest.fixture
def kubeconfig(api: Api, tmp_path: Path) -> Path:
    file = tmp_path / "kubeconfig"
    file.write_text(kubeconfig_text(api.url))
    return file


def kubeconfig_text(server: str) -> str:
    return yaml.safe_dump(
        {
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "lab",
            "clusters": [{"name": "lab", "cluster": {"server": server}}],
            "users": [{"name": "ada", "user": {"token": "sesame"}}],
            "contexts": [{"name": "lab", "context": {"cluster": "lab", "user": "ada", "namespace": "red"}}],
        }
    )


def listing(*items: dict[str, Any]) -> dict[str, Any]:
    return {"apiVersion": "gvm.rlhflow.dev/v1alpha1", "metadata": {"resourceVersion": "7"}, "items": list(items)}


def refusal(code: int, reason: str, message: str) -> Answer:
    return code, {"kind": "Status", "status": "Failure", "reason": reason, "message": message, "code": code}


def job(name: str = "sums", namespace: str = "red", status: JobStatus | None = None) -> dict[str, Any]:
    metadata = {"name": name, "namespace": namespace, "uid": f"uid-{name}", "generation": 1}
    manifest: dict[str, Any] = {"metadata": {**metadata, "creationTimestamp": "2026-01-02T09:00:00Z"}, "spec": {}}
    return manifest if status is None else {**manifest, "status": status.model_dump(mode="json", exclude_none=True)}


def running(message: str = "iteration 3 of 20") -> JobStatus:
    return JobStatus(
        phase="Running",
        observed_generation=1,
        progress=JobProgress().updated(
            iteration=3, max_iterations=20, accuracy=0.5, accept_rate=0.3125, realised_variance_reduction=0.42
        ),
        roles=(
            RoleStatus.of("rollout", desired=2, ready=1, failed=0),
            RoleStatus.of("allocator", desired=1, ready=1, failed=0),
            RoleStatus.of("learner", desired=1, ready=1, failed=0),
        ),
        restarts=2,
        checkpoints="persistentvolumeclaim/sums-run: sums/checkpoints",
        message=message,
    )


def condition(kind: str, reason: str, message: str = "", *, status: Any = "False") -> Condition:
    return Condition(
        type=kind, status=status, reason=reason, message=message, last_transition_time="2026-01-02T11:00:00Z"
    )


def troubled(*conditions: Condition, phase: Phase = "Starting") -> JobStatus:
    return running().model_copy(update={"conditions": conditions, "phase": phase})


def gvm(kubeconfig: Path, *args: str) -> Result:
    return CliRunner().invoke(app, ["status", *args], env={"KUBECONFIG": str(kubeconfig), "COLUMNS": "80"})


def rendered(renderable: Any, width: int) -> str:
    console = Console(file=io.StringIO(), width=width)
    with console.capture() as captured:
        console.print(renderable)
    return captured.get()


def cells(line: str) -> list[str]:
    return line.split()


def test_jobs_in_the_current_namespace_are_listed_sorted_by_name(api: Api, kubeconfig: Path) -> None:
    api.holds(job("sums", status=running()), job("poems"))
    result = gvm(kubeconfig)
    assert (result.exit_code, result.stderr) == (0, "")
    header, poems, sums = result.stdout.splitlines()
    names = "NAME PHASE ITER ACCURACY ROLLOUT ALLOC LEARNER RESTARTS AGE MESSAGE"
    assert cells(header) == names.split()
    assert cells(poems)[:8] == ["poems", "Pending", *"–––––", "0"]
    expected = ["sums", "Running", "3/20", "0.500", "1/2", "1/1", "1/1", "2"]
    assert cells(sums)[:8] == expected
    assert sums.endswith("iteration 3 of 20"), "a pipe gets whole lines, whatever COLUMNS says"
    assert api.requests == [(JOBS_OF_RED, {"limit": ["500"]}, "Bearer sesame")]


def test_namespace_and_all_namespaces_options_select_jobs(api: Api, kubeconfig: Path) -> None:
    api.holds(path=f"{GROUP}/namespaces/blue/gvmtrainingjobs")
    api.holds(job("a", "red"), job("b", "blue"), path=f"{GROUP}/gvmtrainingjobs")
    assert gvm(kubeconfig, "-n", "blue").stdout == "no jobs in namespace blue; gvm status -A lists all jobs\n"
    rows = [cells(line)[:2] for line in gvm(kubeconfig, "--all-namespaces").stdout.splitlines()]
    assert rows == [["NAMESPACE", "NAME"], ["blue", "b"], ["red", "a"]]


def test_a_narrow_terminal_gets_fewer_columns_and_the_messages_below() -> None:
    view = table([job(status=running(message="[red]not markup[/red]"))], "red", NOW)
    narrow, wide = rendered(view, 79).splitlines(), rendered(view, 160).splitlines()
    assert cells(narrow[0]) == ["NAME", "PHASE", "ITER", "ACCURACY", "ROLLOUT", "LEARNER", "AGE"]
    assert cells(narrow[1]) == ["sums", "Running", "3/20", "0.500", "1/2", "1/1", "3h"]
    assert narrow[2].rstrip() == "sums: [red]not markup[/red]"
    assert len(wide) == 2
    assert wide[1].rstrip().endswith("3h   [red]not markup[/red]")


def test_one_job_shows_roles_conditions_events_and_checkpoints(api: Api, kubeconfig: Path) -> None:
    message = 'pod sums-rollout-x: image "gvm-rollout:9" cannot be pulled'
    status = troubled(
        condition("Accepted", "Accepted", status="True"), condition("RolloutReady", "ImagePullBackOff", message)
    )
    event = {"type": "Warning", "reason": "ImagePullBackOff", "message": message, "count": 4, "metadata": {}}
    many = [{**event, "reason": f"R{i:02}", "lastTimestamp": f"2026-01-02T10:{i:02}:00Z"} for i in range(12)]
    api.holds(job(status=status))
    api.answers[EVENTS_OF_RED] = (200, listing(*reversed(many)))
    result = gvm(kubeconfig, "sums")
    assert (result.exit_code, result.stderr) == (0, "")
    lines = [cells(line) for line in result.stdout.splitlines()]
    assert ["rollout", "1/2", "0"] in lines
    assert ["Accepted", "True", "Accepted"] in [line[:3] for line in lines]
    assert ["RolloutReady", "False", "ImagePullBackOff"] in [line[:3] for line in lines]
    assert [line[2] for line in lines if line[1:2] == ["Warning"]] == [f"R{i:02}" for i in range(2, 12)], "last ten"
    assert "checkpoints  persistentvolumeclaim/sums-run: sums/checkpoints" in result.stdout
    assert "RolloutReady: check spec.rollout.image" in result.stdout
    path, query, _ = api.requests[-1]
    assert (path, query) == (EVENTS_OF_RED, {"fieldSelector": ["involvedObject.uid=uid-sums"]})


def test_json_output_is_one_line_with_the_table_and_detail_data(api: Api, kubeconfig: Path) -> None:
    status = troubled(condition("LearnerRunning", "OOMKilled", "pod sums-learner-0-0: OOMKilled, exit code 137"))
    api.holds(job(status=status))
    (line,) = gvm(kubeconfig, "--json").stdout.splitlines()
    (listed,) = json.loads(line)["jobs"]
    assert (listed["namespace"], listed["name"], listed["status"]["progress"]["acceptRate"]) == ("red", "sums", 0.3125)
    (line,) = gvm(kubeconfig, "sums", "--json").stdout.splitlines()
    one = json.loads(line)
    assert one["status"] == listed["status"] == status.model_dump(mode="json")
    assert one["events"] == []
    assert one["next"] == [
        "LearnerRunning: it used more memory than spec.learner.resources.limits.memory: raise that limit, "
        "or lower learner.microBatchTokens; "
        "suspend the job for such a change, and resume it"
    ]


def test_user_without_access_to_events_still_sees_the_job(api: Api, kubeconfig: Path) -> None:
    api.holds(job(status=running()))
    api.answers[EVENTS_OF_RED] = refusal(403, "Forbidden", 'User "ada" cannot list resource "events"')
    result = gvm(kubeconfig, "sums")
    assert result.exit_code == 0
    last = result.stdout.splitlines()[-1]
    assert last == 'events cannot be read: the cluster rejected the request: User "ada" cannot list resource "events"'


REFUSALS = [
    (
        "forbidden",
        refusal(403, "Forbidden", 'User "ada" cannot\nlist resource'),
        'the cluster rejected the request: User "ada" cannot list resource',
    ),
    (
        "unauthorized",
        refusal(401, "Unauthorized", "Unauthorized"),
        "access denied: the credentials in the kubeconfig are invalid or have expired",
    ),
    (
        "no definition",
        (404, "404 page not found\n"),
        "the cluster has no GVMTrainingJobs; install the operator (docs/install.md)",
    ),
    ("a fault", refusal(500, "InternalError", "etcd is gone"), "the cluster rejected the request: etcd is gone"),
]


@pytest.mark.parametrize("args", [[], ["sums"]], ids=["all", "one"])
@pytest.mark.parametrize(("answer", "line"), [case[1:] for case in REFUSALS], ids=[case[0] for case in REFUSALS])
def test_a_cluster_that_refuses_is_exit_1_and_one_line(
    api: Api, kubeconfig: Path, args: list[str], answer: Answer, line: str
) -> None:
    api.answers = {JOBS_OF_RED: answer, f"{JOBS_OF_RED}/sums": answer}
    result = gvm(kubeconfig, *args)
    assert (result.exit_code, result.stdout, result.stderr) == (1, "", f"gvm: {line}\n")


def test_a_cluster_that_does_not_answer_is_exit_1_and_one_line(api: Api, kubeconfig: Path) -> None:
    api.close()
    done = run_gvm(kubeconfig)
    assert (done.returncode, done.stdout) == (1, "")
    (line,) = done.stderr.splitlines()
    assert line.startswith("gvm: the API server does not answer: HTTPConnection(host='127.0.0.1'")
    assert line.endswith("Connection refused")


def run_gvm(kubeconfig: Path, *args: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "gvm_cli.main", "status", *args]
    return subprocess.run(command, capture_output=True, text=True, check=False, env=environment(kubeconfig))


def environment(kubeconfig: Path) -> dict[str, str]:
    return {"KUBECONFIG": str(kubeconfig), "PATH": "/usr/bin:/bin", "HOME": "/nonexistent"}


WRONG = [
    (["nope"], "there is no job 'nope' in namespace red; gvm status -A lists all jobs"),
    (["-A", "sums"], "--all-namespaces cannot be combined with NAME or --namespace; remove one of them"),
    (["-A", "-n", "red"], "--all-namespaces cannot be combined with NAME or --namespace; remove one of them"),
    (["../pods"], "NAME: '../pods' is not a valid name; use lower-case letters, digits and '-'"),
    (["-n", "Red"], "--namespace: 'Red' is not a valid name; use lower-case letters, digits and '-'"),
]


@pytest.mark.parametrize(("args", "line"), WRONG, ids=[" ".join(args) for args, _ in WRONG])
def test_wrong_input_is_exit_2_and_one_line(api: Api, kubeconfig: Path, args: list[str], line: str) -> None:
    api.answers[f"{JOBS_OF_RED}/nope"] = refusal(404, "NotFound", 'gvmtrainingjobs "nope" not found')
    result = gvm(kubeconfig, *args)
    assert (result.exit_code, result.stdout, result.stderr) == (2, "", f"gvm: {line}\n")


@pytest.mark.parametrize(
    "text",
    [None, "", "just a word", "a: [", "clusters: []", kubeconfig_text("http://x").replace("name: lab", "name: other")],
    ids=["missing", "empty", "a word", "no YAML", "no context", "a context of no name"],
)
def test_missing_or_invalid_kubeconfig_exits_2_with_one_line(tmp_path: Path, text: str | None) -> None:
    file = tmp_path / "kubeconfig"
    if text is not None:
        file.write_text(text)
    result = gvm(file)
    assert (result.exit_code, result.stdout) == (2, "")
    (line,) = result.stderr.splitlines()
    beginning = f"there is no kubeconfig at {file}; set " if text is None else f"kubeconfig {file} cannot be used: "
    assert line.startswith(f"gvm: {beginning}")


def test_multiple_kubeconfigs_are_merged_as_in_kubectl(api: Api, kubeconfig: Path, tmp_path: Path) -> None:
    api.holds(job())
    both = f"{tmp_path / 'missing'}:{kubeconfig}"
    assert CliRunner().invoke(app, ["status"], env={"KUBECONFIG": both}).stdout.splitlines()[1].startswith("sums")


def test_watching_goes_on_through_a_fault_of_the_cluster_until_it_is_interrupted(api: Api, kubeconfig: Path) -> None:
    api.holds(job(status=running()))
    command = [sys.executable, "-m", "gvm_cli.main", "status", "--watch", "--json"]
    process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=environment(kubeconfig))
    with process:
        assert process.stdout is not None
        first = json.loads(process.stdout.readline())
        api.answers[JOBS_OF_RED] = refusal(500, "InternalError", "etcd is away")
        second = next(seen for line in process.stdout if "remark" in (seen := json.loads(line)))
        api.holds(job(status=running().model_copy(update={"progress": JobProgress(iteration=4)})))
        third = next(seen for line in process.stdout if "remark" not in (seen := json.loads(line)))
        process.send_signal(signal.SIGINT)
    assert process.returncode == 0
    assert [seen["jobs"][0]["status"]["progress"]["iteration"] for seen in (first, second, third)] == [3, 3, 4]
    assert second["remark"].endswith("the cluster rejected the request: etcd is away")


def test_watching_ends_with_exit_2_when_the_job_is_gone(api: Api, kubeconfig: Path) -> None:
    api.holds(job(status=running()))
    command = [sys.executable, "-m", "gvm_cli.main", "status", "sums", "--watch"]
    pipes: dict[str, Any] = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
    with subprocess.Popen(command, **pipes, env=environment(kubeconfig)) as process:
        assert process.stdout is not None
        assert process.stderr is not None
        assert process.stdout.readline().startswith("sums in red  Running")
        api.answers[f"{JOBS_OF_RED}/sums"] = refusal(404, "NotFound", 'gvmtrainingjobs "sums" not found')
        stderr = process.stderr.read()
    assert (process.returncode, stderr) == (
        2,
        "gvm: there is no job 'sums' in namespace red; gvm status -A lists all jobs\n",
    )


HINTS = [
    ("RolloutReady", "ImagePullBackOff", "", "Secret in imagePullSecrets must exist in namespace red"),
    ("RolloutReady", "CrashLoopBackOff", "", "component=rollout --tail=50 --previous"),
    ("RolloutReady", "CrashLoopBackOff", "pod x: OOMKilled, exit code 137", "spec.rollout.resources.limits.memory"),
    ("Failed", "StartupDeadlineExceeded", "", "resources.limits.memory if its pod was OOMKilled"),
    ("ModelsCopied", "InvalidImageName", "", "check spec.learner.image"),
    ("RolloutReady", "Unschedulable", "0/9 nodes: Insufficient nvidia.com/gpu", "lower spec.rollout.resources"),
    ("AllocatorReady", "Unschedulable", "unbound immediate PersistentVolumeClaims", "kubectl describe pvc -n red"),
    ("AllocatorReady", "Unschedulable", 'persistentvolumeclaim "sums-run" not found', "kubectl describe pvc -n red"),
    ("RolloutReady", "FailedCreate", "must specify limits.cpu for: vllm", "change spec.rollout as the message says"),
    ("AllocatorReady", "CreateContainerConfigError", "", "create the ConfigMap, Secret or claim"),
    ("LearnerRunning", "Error", "", "-l gvm.rlhflow.dev/job=sums,app.kubernetes.io/component=learner --tail=50"),
    ("LearnerRunning", "DisruptionTarget", "", "see DisruptionTarget in docs/troubleshooting.md"),
    ("LearnerRunning", "SomethingNew", "", "kubectl describe pods -n red -l gvm.rlhflow.dev/job=sums,app"),
    ("Accepted", "InvalidSpec", "", "gvm validate FILE"),
]


@pytest.mark.parametrize(("kind", "reason", "message", "expected"), HINTS, ids=[f"{k}-{r}" for k, r, *_ in HINTS])
def test_a_bad_condition_names_the_next_thing_to_try(kind: str, reason: str, message: str, expected: str) -> None:
    (step,) = next_steps(job(), troubled(condition(kind, reason, message)), NOW)
    assert step.startswith(f"{kind}: ")
    assert expected in step


def test_the_end_of_a_failed_job_names_the_last_attempt_s_logs() -> None:
    status = troubled(condition("Failed", "BackoffLimitExceeded", "exit code 1", status="True"), phase="Failed")
    assert list(next_steps(job(), status, NOW)) == [
        "Failed: see the last attempt: kubectl logs -n red job/sums-learner-2"
    ]


@pytest.mark.parametrize(
    ("kind", "reason", "attempt", "is_blamed"),
    [
        ("Failed", "BackoffLimitExceeded", 2, True),
        ("LearnerRunning", "Starting", 1, True),
        ("LearnerRunning", "Starting", 0, False),
    ],
)
def test_memory_is_blamed_by_the_record_of_the_last_attempt(kind, reason, attempt, is_blamed) -> None:
    failure = LearnerFailure(attempt=attempt, time="2026-03-02T12:00:00Z", reason="OOMKilled")
    status = troubled(condition(kind, reason, "")).model_copy(update={"last_failure": failure})
    assert ("spec.learner.resources.limits.memory" in "".join(next_steps(job(), status, NOW))) == is_blamed


def test_conditions_with_the_same_next_step_share_a_line() -> None:
    message = "pod has unbound immediate PersistentVolumeClaims"
    kinds = ("AllocatorReady", "LearnerRunning")
    (step,) = next_steps(job(), troubled(*(condition(kind, "Unschedulable", message) for kind in kinds)), NOW)
    assert step.startswith("AllocatorReady, LearnerRunning: the volume claim is missing or not bound")


def test_healthy_or_progressing_conditions_have_no_next_step() -> None:
    fine = [
        condition("Accepted", "Accepted", status="True"),
        condition("RolloutReady", "Starting"),
        condition("Suspended", "Resumed"),
        condition("Complete", "Complete", status="True"),
    ]
    assert list(next_steps(job(), troubled(*fine), NOW)) == []


@pytest.mark.parametrize(("minutes", "num_ready", "num_steps"), [(4, 0, 0), (6, 0, 1), (6, 1, 0)])
def test_role_without_a_ready_pod_for_long_gets_a_next_step(minutes: int, num_ready: int, num_steps: int) -> None:
    starting = condition("RolloutReady", "Starting", "0/2 pods are ready")
    counts = RoleStatus.of("rollout", desired=2, ready=num_ready, failed=0)
    status = troubled(starting).model_copy(update={"roles": (counts,)})
    now = datetime(2026, 1, 2, 11, 0, tzinfo=UTC) + timedelta(minutes=minutes)
    steps = list(next_steps(job(), status, now))
    assert len(steps) == num_steps
    assert all("no pod is ready yet" in step for step in steps)


def test_learner_waiting_long_with_ready_pods_gets_a_hint_to_read_its_log() -> None:
    starting = condition("LearnerRunning", "Starting", "the learner is waiting for servers and allocator")
    counts = RoleStatus.of("learner", desired=1, ready=1, failed=0)
    status = troubled(starting).model_copy(update={"roles": (counts,)})
    (step,) = next_steps(job(), status, datetime(2026, 1, 2, 11, 6, tzinfo=UTC))
    assert step.startswith("LearnerRunning: see what it waits for: kubectl logs -n red")


def test_job_not_picked_up_by_an_operator_is_reported_after_30_seconds() -> None:
    created = datetime(2026, 1, 2, 9, 0, tzinfo=UTC)
    assert list(next_steps(job(), JobStatus(), created + timedelta(seconds=29))) == []
    (step,) = next_steps(job(), JobStatus(), created + timedelta(seconds=31))
    assert step.startswith("no operator has picked up the job; is one running that serves namespace red?")


def test_job_managed_by_another_controller_names_that_controller() -> None:
    foreign = {**job(), "spec": {"managedBy": "kueue.x-k8s.io/multikueue"}}
    (step,) = next_steps(foreign, JobStatus(), NOW)
    assert step == "spec.managedBy assigns the job to kueue.x-k8s.io/multikueue, so the GVM operator ignores it"


def test_fields_of_a_newer_operator_are_left_out_and_an_unknown_phase_is_named() -> None:
    status = {**running().model_dump(mode="json"), "novelty": 1, "conditions": [{"type": "Accepted", "novelty": 1}]}
    status["conditions"][0] |= {"status": "True", "reason": "Accepted", "message": "the spec is valid"}
    status["conditions"][0]["lastTransitionTime"] = "2026-01-02T11:00:00Z"
    parsed_status = read_status({**job(), "status": status})
    assert (parsed_status.progress.iteration, parsed_status.conditions[0].reason) == (3, "Accepted")
    odd = read_status({**job(), "status": {"phase": "Dreaming"}})
    assert odd.message == "status.phase cannot be read; the operator has a different version than this gvm"


def test_the_detail_of_a_job_without_a_status_is_short() -> None:
    text = rendered(detail(job(), (), NOW), 120)
    assert [line.rstrip() for line in text.splitlines()[:2]] == [
        "sums in red  Pending  3h old",
        "iteration –  accuracy –  samples/s –  restarts 0",
    ]
    assert "CONDITION" not in text
    assert "checkpoints" not in text
