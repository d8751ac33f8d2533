"""The whole product on a cluster, as its user meets it: `make e2e`, or `python tests/e2e/run.py --help`.

Images are built, the chart is installed by Helm, `kubectl apply` runs the arithmetic example (short) to its end, in a
restricted namespace with a quota. On the way: a wrong image is named in the status, the live page and all metrics are
looked at, a server that is lost costs what it had not answered, a pause frees all pods and adds memory, a learner
that is killed goes on from its checkpoint, and the result is right although the token key has changed. Then the
calculator example learns with its tool and data from a ConfigMap, and `gvm doctor` passes on data
that `gvm upload` has sent. The model is downloaded after its job is gone. At the end the jobs and the
release are removed, and nothing of them may be left. Prints the time of every step, and one JSON object.
"""

import argparse
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import Any

import helm_python
import yaml

ROOT = Path(__file__).parents[2]
sys.path.append(str(ROOT / "tests/support"))

from s3_server import BUCKET, KEYS, s3_server  # noqa: E402

NAMESPACE, SYSTEM, RELEASE = "gvm-e2e", "gvm-e2e-system", "gvm"
"""Of the jobs, and of the operator."""
TARGETS = ("operator", "allocator", "trainer", "rollout")
ITERATIONS = 12
CALCULATOR_AT_LEAST = 0.7
"""Its accuracy is about 0.55 at the start."""
LIMITS = """
{apiVersion: v1, kind: ResourceQuota, metadata: {name: team}, spec: {hard: {requests.cpu: "4", limits.memory: 20Gi}}}
---
{apiVersion: v1, kind: LimitRange, metadata: {name: team}, spec: {limits: [{type: Container, default: {cpu: "1", memory: 512Mi}}]}}
"""  # noqa: E501
KINDS = "gvmjobs,pods,deployments,replicasets,jobs,services,configmaps,secrets,pvc,networkpolicies"
Manifest = dict[str, Any]


def main() -> None:
    """Run all steps; exit 1 with the first that fails."""
    options = arguments()
    report: dict[str, float | int | str] = {}
    begun = time.perf_counter()
    if not os.environ.get("KUBECONFIG"):
        with step("cluster", report):
            subprocess.run([f"{options.cluster}/up"], check=True)
            found = subprocess.run([f"{options.cluster}/kubeconfig"], check=True, capture_output=True, text=True)
            os.environ["KUBECONFIG"] = found.stdout.strip()
    if not options.no_build:
        for target in TARGETS:
            with step(f"build {target}", report):
                build = [f"{options.cluster}/build-image", f"gvm-{target}:e2e", "--target", target, str(ROOT)]
                subprocess.run(build, check=True, stdout=subprocess.DEVNULL)
    with tidied() as folder:
        everything(report, options.images, folder, options.store_address)
    report["total_seconds"] = round(time.perf_counter() - begun, 1)
    print(json.dumps(report))


@contextmanager
def tidied() -> Iterator[Path]:
    """A folder for job files and a volume for the job; removes all at the end, and exits 1 if something failed."""
    with storage("arithmetic-run"), storage("calculator-run"), storage("data"), tempfile.TemporaryDirectory() as folder:
        try:
            yield Path(folder)
        except AssertionError as error:
            explain(error)
            raise SystemExit(1) from error
        finally:
            kubectl("delete", "gvmjobs", "--all", "--timeout=60s", "--ignore-not-found")
            uninstall()
            run("kubectl", "delete", "namespace", NAMESPACE, SYSTEM, "--timeout=120s", "--ignore-not-found")


def arguments() -> argparse.Namespace:
    """The command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument(
        "--cluster",
        default=os.environ.get("CLUSTER", "../shared/cluster"),
        help="folder with the commands up, kubeconfig and build-image, used where KUBECONFIG names no cluster",
    )
    parser.add_argument("--no-build", action="store_true", help="the images are in the cluster already")
    parser.add_argument("--images", default="localhost/gvm-{target}:e2e", help="image of each target")
    parser.add_argument(
        "--store-address",
        metavar="IP",
        help="an address of this machine that pods can reach. The calculator then has a mirror there, in SeaweedFS, "
        "and loses its volume",
    )
    return parser.parse_args()


def everything(report: Manifest, images: str, folder: Path, store_address: str | None) -> None:
    """Install, run the jobs, look at all, remove."""
    with step("install", report):
        install(images)
    with step("a wrong image is named", report):
        wrong_image(report, folder)
    requests_before = operator_requests()
    with step("run", report):
        apply(short_example(), folder)
        created = time.perf_counter()
        until(lambda: len(workloads("arithmetic", "deployments,jobs")) == 3, 30, "the job's workloads")
        report["children_seconds"] = round(time.perf_counter() - created, 2)
        until_running(300)
        report["running_after_seconds"] = round(time.perf_counter() - created, 1)
    with step("look at it", report):
        until(lambda: status().get("progress", {}).get("iteration", 0) >= 2, 300, "two iterations")
        look_at_the_page()
        look_at_the_metrics()
    with step("a server that is lost is replaced", report):
        lose_the_server(report)
    with step("pause and resume", report):
        pause_and_resume()
    with step("a learner that is killed goes on", report):
        kill_the_learner(report)
    report["requests_of_the_job"] = operator_requests() - requests_before
    with step("a new token key is named", report):
        change_the_token_key()
    with step("to the end", report):
        until(lambda: status().get("phase") in ("Succeeded", "Failed"), 900, "the end")
        final = status()
        assert final["phase"] == "Succeeded", final
        assert final["progress"]["iteration"] == ITERATIONS, final
        assert final["progress"]["accuracy"] > 0.5, final
        assert kubectl("wait", "gvmjob/arithmetic", "--for=condition=Complete", "--timeout=5s")
        report |= {key: final["progress"][key] for key in ("accuracy", "acceptRate")} | {"restarts": final["restarts"]}
        until(lambda: not workloads("arithmetic"), 60, "servers and allocator to go")
    report["operator_memory_mib"] = operator_memory_mib()
    with step("download after the job is gone", report):
        download(folder)
    with step("tools from a ConfigMap", report):
        calculator(report, folder, store_address)
    with step("gvm upload, and gvm doctor with three servers", report):
        doctor(folder)
    with step("delete", report):
        uninstall()
        until(lambda: not leftovers(), 120, "nothing to be left")


def short_example() -> Manifest:
    """examples/arithmetic.yaml, of fewer iterations, each with its checkpoint."""
    job: Manifest = yaml.safe_load((ROOT / "examples/arithmetic.yaml").read_text())
    job["spec"]["algorithm"]["maxIterations"] = ITERATIONS
    job["spec"]["storage"]["checkpointEveryIterations"] = 1
    job["spec"]["evaluation"]["everyIterations"] = 2
    return job


def calculator(report: Manifest, folder: Path, store_address: str | None) -> None:
    """examples/calculator.yaml as a user's own task: its tool and prompts are in no image under these names."""
    example = ROOT / "examples/calculator"
    job: Manifest = yaml.safe_load(example.with_suffix(".yaml").read_text())
    spec = job["spec"]
    spec["code"] = {"path": "task", "configMap": "task"}
    spec["environment"]["class"], spec["dataset"]["path"] = "own_tools:Calculator", "task/train.jsonl"
    spec["algorithm"]["maxIterations"], spec["storage"]["checkpointEveryIterations"] = 10, 2
    tools = (example / "tools.py").read_text() + "\nimport os\n\nassert 'AWS_SECRET_ACCESS_KEY' not in os.environ\n"
    files = [f"--from-literal=own_tools.py={tools}", f"--from-file={example / 'train.jsonl'}"]
    kubectl("create", "configmap", "task", *files)
    with ExitStack() as stack:
        if store_address:
            server = stack.enter_context(s3_server(folder, address=store_address))
            kubectl("create", "secret", "generic", "store", *(f"--from-literal={k}={v}" for k, v in KEYS.items()))
            stack.callback(kubectl, "delete", "secret", "store")
            spec["storage"]["mirror"] = {"url": f"s3://{BUCKET}/calculator", "endpoint": server.endpoint}
            spec["learner"]["envFrom"] = [{"secretRef": {"name": "store"}}]
            apply(job, folder)
            marker = "checkpoints/iteration-000002/SHA256SUMS"
            until(lambda: marker in server.keys("calculator") or has_ended("calculator"), 900, "an upload")
            assert not has_ended("calculator"), status("calculator")
            kubectl("delete", "gvmjob", "calculator", "--timeout=60s")
            until(lambda: not workloads("calculator", "pods,pvc"), 120, "the volume to go")
        apply(job, folder)
        until(lambda: has_ended("calculator"), 1800, "the calculator's end")
        assert condition("Ready", "calculator")["reason"] == "Succeeded", status("calculator")
        log = kubectl("logs", "job/calculator-learner-0")
        if store_address:
            assert "restored iteration-" in log, log
            assert KEYS["AWS_SECRET_ACCESS_KEY"] not in log
            assert "checkpoints/final/SHA256SUMS" in server.keys("calculator")
    report["calculator_accuracy"] = accuracy = status("calculator")["progress"]["accuracy"]
    assert accuracy > CALCULATOR_AT_LEAST, status("calculator")
    kubectl("delete", "gvmjob", "calculator", "--timeout=60s")
    kubectl("delete", "configmap", "task")


def doctor(folder: Path) -> None:
    """Every check passes. The third server gets its weights from the first, and all keep them in memory."""
    job = short_example()
    job["spec"]["rollout"]["replicas"], job["spec"]["weightSync"] = 3, {"medium": "Memory"}
    job["spec"]["rollout"]["resources"]["requests"]["cpu"] = "200m"
    task = folder / "task"
    (task / "data").mkdir(parents=True)
    shutil.copy(ROOT / job["spec"]["dataset"]["path"], task / "data/own.jsonl")
    (task / "large.bin").write_bytes(os.urandom(2**24))  # more than a ConfigMap holds
    job["spec"]["code"] = {"path": str(task), "volume": {"persistentVolumeClaim": {"claimName": "data"}}}
    job["spec"]["dataset"]["path"] = str(task / "data/own.jsonl")
    (file := folder / "doctor.yaml").write_text(yaml.safe_dump(job))
    assert "uploaded 2 files" in gvm("upload", str(file))
    assert "2 unchanged" in gvm("upload", str(file))
    table = gvm("doctor", str(file))
    assert "weight sync" in table
    assert "skipped" not in table
    kubectl("delete", "pvc", "data", "--wait=false")


def download(folder: Path) -> None:
    """The trained model and its samples are read from the claim of a job that was deleted."""
    retain = {"spec": {"storage": {"claimRetentionPolicy": "Retain"}}}
    kubectl("patch", "gvmjob", "arithmetic", "--type=merge", "-p", json.dumps(retain))
    until(lambda: "ownerReferences" not in kubectl("get", "pvc", "arithmetic-run", "-o", "json"), 30, "the retention")
    kubectl("delete", "gvmjob", "arithmetic", "--timeout=60s")
    gvm("download", "arithmetic", str(folder / "model"))
    assert (folder / "model/config.json").exists()
    assert list((folder / "model").glob("*.safetensors"))
    assert gvm("samples", "arithmetic")
    kubectl("delete", "pvc", "arithmetic-run", "--timeout=60s")


def gvm(*arguments: str) -> str:
    """The output of a command of gvm in the namespace, which must succeed."""
    command = [sys.executable, "-m", "gvm_cli.main", *arguments, "--namespace", NAMESPACE]
    done = subprocess.run(command, capture_output=True, text=True, timeout=900, check=False)
    print(done.stdout, file=sys.stderr)
    assert done.returncode == 0, done.stderr
    return done.stdout


def has_ended(name: str) -> bool:
    """Whether a job has succeeded or failed."""
    return status(name).get("phase") in ("Succeeded", "Failed")


def condition(kind: str, name: str = "arithmetic") -> Manifest:
    """A condition of a job, or nothing."""
    return next((each for each in status(name).get("conditions", []) if each["type"] == kind), {})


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


def wrong_image(report: Manifest, folder: Path) -> None:
    """A job whose image does not exist says so within 30 seconds, in its status and in an event."""
    job = short_example()
    job["metadata"]["name"] = "wrong"
    job["spec"]["rollout"]["image"] = "localhost/nobody/has-this:1"
    apply(job, folder)

    def is_named() -> bool:
        found = [c for c in status("wrong").get("conditions", []) if c["type"] == "RolloutReady"]
        return bool(found) and found[0]["reason"] == "ImagePullBackOff" and "has-this" in found[0]["message"]

    begun = time.perf_counter()
    until(is_named, 30, "the wrong image in the status")
    report["wrong_image_named_seconds"] = round(time.perf_counter() - begun, 1)
    assert condition("Ready", "wrong")["status"] == "False"
    assert "ImagePullBackOff" in kubectl("describe", "gvmjob", "wrong")
    kubectl("delete", "gvmjob", "wrong", "--timeout=60s")
    until(lambda: not workloads("wrong", "pods,deployments,jobs"), 120, "its pods to go")


def until_running(seconds: float) -> None:
    """Wait until the job runs; it must not have failed."""
    until(lambda: status().get("phase") in ("Running", "Failed"), seconds, "the job to run")
    assert status()["phase"] == "Running", status()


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
        300,
        "two iterations after the loss of the server",
    )
    report["lost_server_seconds"] = round(time.perf_counter() - begun, 1)
    assert status().get("restarts", 0) == before.get("restarts", 0), status()


def pause_and_resume() -> None:
    """A suspended job has no pods, can be given more memory, and goes on where it was. Its earlier log is kept."""
    iteration = status()["progress"]["iteration"]
    kubectl("patch", "gvmjob", "arithmetic", "--type=merge", "-p", '{"spec": {"suspend": true}}')
    until(lambda: status().get("phase") == "Suspended", 120, "the pause")
    until(lambda: not workloads("arithmetic", "pods"), 30, "the pods, whose processes have ended, to be removed")
    more = {"suspend": False, "learner": {"resources": {"limits": {"memory": "5Gi"}}}}
    kubectl("patch", "gvmjob", "arithmetic", "--type=merge", "-p", json.dumps({"spec": more}))
    until_running(300)
    assert "5Gi" in kubectl("get", "job", "arithmetic-learner-0", "-o", "yaml")
    log = kubectl("exec", "deployment/arithmetic-allocator", "--", "sh", "-c", "cat /gvm/run/arithmetic/logs/*.log")
    assert f"1/{ITERATIONS}" in log, log
    assert status()["progress"]["iteration"] >= iteration, (iteration, status())


def kill_the_learner(report: Manifest) -> None:
    """SIGKILL to a learner: the learner restarts from its checkpoint."""
    before = status()
    signal_the_learner(signal.SIGKILL)
    until(lambda: status().get("restarts", 0) == 1 or status()["phase"] == "Succeeded", 120, "the restart")
    until(lambda: status().get("phase") in ("Running", "Succeeded"), 300, "the job to run again")
    report["iteration_before_kill"] = before["progress"]["iteration"]


def install(images: str) -> None:
    """Install the chart by the real Helm, and wait for the operator."""

    def image(target: str) -> Manifest:
        repository, _, tag = images.format(target=target).rpartition(":")
        return {"repository": repository, "tag": tag}

    has_definition = bool(run("kubectl", "get", "crd", "gvmtrainingjobs.gvm.rlhflow.dev", "--ignore-not-found"))
    values = {
        "images": {"pullPolicy": "IfNotPresent", **{target: image(target) for target in TARGETS}},
        "crds": {"enabled": not has_definition, "keep": False},
        "settings": {"progressSeconds": 2},
        "watchNamespaces": [NAMESPACE],
    }
    for namespace in (NAMESPACE, SYSTEM):
        run("kubectl", "create", "namespace", namespace)
        run("kubectl", "label", "namespace", namespace, "pod-security.kubernetes.io/enforce=restricted")
    run("kubectl", "apply", "-n", NAMESPACE, "-f", "-", stdin=LIMITS)
    with closing(helm()) as config:
        config.install(ROOT / "charts/gvm-operator", RELEASE, values)
    run("kubectl", "rollout", "status", "-n", SYSTEM, f"deployment/{RELEASE}-gvm-operator", "--timeout=120s")


def helm() -> helm_python.Config:
    """Helm in the operator's namespace. It does not see a KUBECONFIG that is set after the process has begun."""
    return helm_python.Config(namespace=SYSTEM, kubeconfig_path=os.environ["KUBECONFIG"])


def uninstall() -> None:
    """Remove the release, if there is one."""
    with closing(helm()) as config:
        config.uninstall(RELEASE, ignore_not_found=True)


def leftovers() -> list[str]:
    """What is left in both namespaces, but for what every namespace has and what the chart keeps by its promise."""
    given = ("configmap/kube-root-ca.crt", "configmap/openshift-service-ca.crt")
    kept = (*given, f"secret/{RELEASE}-gvm-operator-token-key", "secret/default-token-")
    has_definition = run("kubectl", "get", "crd", "gvmtrainingjobs.gvm.rlhflow.dev", "--ignore-not-found")
    kinds = KINDS if has_definition else KINDS.removeprefix("gvmjobs,")
    left = [name for namespace in (NAMESPACE, SYSTEM) for name in names(kinds, namespace)]
    return [name for name in left if not name.startswith(kept)]


@contextmanager
def storage(claim: str) -> Iterator[None]:
    """A volume for a claim, where the cluster has no default StorageClass to make one."""
    classes = json.loads(run("kubectl", "get", "storageclass", "-o", "json"))["items"]
    default = "storageclass.kubernetes.io/is-default-class"
    if any(each["metadata"].get("annotations", {}).get(default) == "true" for each in classes):
        yield
        return
    folder = Path(tempfile.mkdtemp(prefix="gvm-e2e-"))
    folder.chmod(0o777)
    volume = {
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {"name": f"gvm-e2e-{claim}"},
        "spec": {
            "capacity": {"storage": "200Gi"},
            "accessModes": ["ReadWriteMany"],
            "hostPath": {"path": str(folder)},
            "claimRef": {"namespace": NAMESPACE, "name": claim},
        },
    }
    run("kubectl", "apply", "-f", "-", stdin=yaml.safe_dump(volume))
    try:
        yield
    finally:
        run("kubectl", "delete", "pv", f"gvm-e2e-{claim}", "--wait=false", "--ignore-not-found")
        shutil.rmtree(folder, ignore_errors=True)


def apply(job: Manifest, folder: Path) -> None:
    """`kubectl apply -f` of a job file."""
    file = folder / "job.yaml"
    file.write_text(yaml.safe_dump(job))
    kubectl("apply", "-f", str(file))


def status(name: str = "arithmetic") -> Manifest:
    """A job's status."""
    found: Manifest = json.loads(kubectl("get", "gvmjob", name, "-o", "json")).get("status") or {}
    return found


def names(kinds: str, namespace: str = NAMESPACE) -> list[str]:
    """kind/name of what is in a namespace."""
    found = run("kubectl", "-n", namespace, "get", kinds, "-o", "name", "--ignore-not-found").split()
    return [each.replace(".apps", "").replace(".batch", "") for each in found]


def workloads(job: str, kinds: str = "deployments") -> list[str]:
    """The same of one job."""
    return [name for name in names(kinds) if f"/{job}-" in name]


def operator_memory_mib() -> float:
    """Resident memory of the operator's process, by its own word."""
    code = "print([l.split()[1] for l in open('/proc/1/status') if l.startswith('VmRSS')][0])"
    return round(int(in_operator(code)) / 1024, 1)


def operator_requests() -> int:
    """Requests of the operator to the API so far, full listings and watches left out."""
    text = in_operator("import urllib.request as u; print(u.urlopen('http://localhost:9090/metrics').read().decode())")
    lines = [line for line in text.splitlines() if line.startswith("gvm_operator_api_requests_total{")]
    return int(sum(float(line.rpartition(" ")[2]) for line in lines if 'verb="list"' not in line))


def in_operator(code: str) -> str:
    """What a piece of Python prints in the operator's container."""
    deployment = f"deployment/{RELEASE}-gvm-operator"
    return run("kubectl", "exec", "-n", SYSTEM, deployment, "--", "python", "-c", code)


def until(check: Callable[[], bool], seconds: float, what: str) -> None:
    """Wait for something."""
    end = time.monotonic() + seconds
    while not check():
        assert time.monotonic() < end, f"waited {seconds:g} s for {what}"
        time.sleep(0.5)


@contextmanager
def step(name: str, report: Manifest) -> Iterator[None]:
    """Say what is done, and how long it took."""
    print(f"e2e: {name} …", file=sys.stderr, flush=True)
    begun = time.perf_counter()
    yield
    seconds = round(time.perf_counter() - begun, 1)
    report[f"{name} (seconds)"] = seconds
    print(f"e2e: {name}: {seconds} s", file=sys.stderr, flush=True)


def explain(error: AssertionError) -> None:
    """All that may tell why a step failed."""
    print(f"e2e: FAILED: {error}", file=sys.stderr)
    run("kubectl", "describe", "gvmjobs,pods", "-n", NAMESPACE, check=False, show=True)
    for namespace in (NAMESPACE, SYSTEM):
        for name in names("pods", namespace):
            run("kubectl", "logs", "--tail=60", "-n", namespace, name, check=False, show=True)


def kubectl(*args: str) -> str:
    """kubectl in the namespace."""
    return run("kubectl", "-n", NAMESPACE, *args)


def run(*command: str, stdin: str | None = None, check: bool = True, show: bool = False) -> str:
    """Run a command; an AssertionError with its words when it fails."""
    done = subprocess.run(command, input=stdin, text=True, capture_output=True, timeout=180)
    if show:
        print(done.stdout, done.stderr, file=sys.stderr)
    assert done.returncode == 0 or not check, f"{' '.join(command)}: {done.stderr}"
    return done.stdout


if __name__ == "__main__":
    main()
