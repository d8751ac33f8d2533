"""The operator at work on a cluster in memory, in real time.

lives       of one job, by listings alone and by watches alone · of two at a time · deleted · made anew
refused     status 409, 404, 422 · creation 403, and when it is allowed again · an event · a kind that is not served
down        at the start · in the middle · for so long that nothing is known any more
faults      of ours, in one job's look
progress    read while the allocator is up, with the job's token · before an end is written · by a new operator
"""

import asyncio
import signal
import threading
import time
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager
from copy import deepcopy
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

import pytest
from played_kueue import PRIORITY, QUEUE, Kueue

from gvm_api.progress import Progress
from gvm_api.spec import KIND
from gvm_operator.children.network import Neighbours
from gvm_operator.children.site import Images
from gvm_operator.children.tokens import token
from gvm_operator.clients.cluster import ClusterError
from gvm_operator.decision.configuration import Operator
from gvm_operator.runtime import controller
from gvm_operator.runtime.controller import Controller
from gvm_operator.runtime.metrics import Metrics
from gvm_operator.runtime.workqueue import WorkQueue

KEY = b"0123456789abcdef"
STATUS = "GVMTrainingJob/status"
WORKING = Progress(phase="Running", iteration=3, max_iterations=20, step=12, accuracy=0.5)
DONE = Progress(phase="Succeeded", iteration=20, max_iterations=20, step=80, accuracy=0.9)


class FakeReader:
    """Allocators that all say the same."""

    def __init__(self, says: Progress | None = None) -> None:
        self.says = says
        self.asked: list[tuple[str, str, str]] = []
        self.is_closed = False

    async def read(self, namespace: str, name: str, token: str) -> Progress | str:
        self.asked.append((namespace, name, token))
        return self.says or "HTTP 401"

    async def close(self) -> None:
        self.is_closed = True


class HeldQueue(WorkQueue[Any]):
    """A queue in which a pause of half a second or more only passes when the test lets it."""

    def __init__(self) -> None:
        super().__init__()
        self.pauses: dict[Any, float] = {}

    def add_after(self, key: Any, seconds: float) -> None:
        if seconds < 0.5:
            super().add_after(key, seconds)
        else:
            self.pauses[key] = min(seconds, self.pauses.get(key, seconds))

    async def let_pass(self, scene: Scene, name: str = "a") -> float:
        """Make a job due once it pauses. Returns the seconds that it would have waited."""
        key = ("default", name)
        await scene.until(lambda: key in self.pauses and key not in self._at_work)
        self.add(key)
        return self.pauses.pop(key)


@pytest.fixture
def queue(monkeypatch: pytest.MonkeyPatch) -> HeldQueue:
    """The queue of the test's controller."""
    held = HeldQueue()
    monkeypatch.setattr(controller, "WorkQueue", lambda: held)
    return held


class Scene:
    """A controller, and all that it has around it."""

    def __init__(
        self, cluster: Any, reader: FakeReader | None = None, *, resync_seconds: float = 0.05, **settings: Any
    ) -> None:
        self.cluster = cluster
        self.reader = reader or FakeReader()
        self.metrics = Metrics()
        self.controller = Controller(
            cluster,
            operator=Operator(images=Images(), neighbours=Neighbours(operator="gvm-system"), **settings),
            token_key=KEY,
            progress=self.reader,  # type: ignore[arg-type]
            metrics=self.metrics,
            num_workers=3,
            resync_seconds=resync_seconds,
            progress_seconds=0.05,
        )

    def count(self, metric: str, **labels: str) -> float:
        return self.metrics.registry.get_sample_value(f"gvm_{metric}", labels) or 0.0

    @property
    def num_looks(self) -> float:
        results = ("success", "error")
        return sum(self.count("operator_reconcile_total", result=result) for result in results)

    async def until(self, is_so: Callable[[], bool], seconds: float = 20.0) -> None:
        deadline = time.monotonic() + seconds
        while not is_so():
            assert time.monotonic() < deadline, f"{self.cluster.log}, {[*self.cluster.objects]}"
            await asyncio.sleep(0.01)

    async def until_phase(self, phase: str, name: str = "a", *, step: bool = False) -> None:
        def is_there() -> bool:
            if step:
                self.cluster.step()
                self.cluster.now = datetime.now(UTC)
            return bool(self.cluster.status(name).get("phase") == phase)

        await self.until(is_there)

    async def quiet(self, seconds: float = 0.3) -> None:
        """Let everything settle."""
        await asyncio.sleep(seconds)


@asynccontextmanager
async def at_work(scene: Scene) -> AsyncIterator[Scene]:
    await scene.controller.start()
    try:
        yield scene
    finally:
        await scene.controller.stop()


def play(scene: Scene, story: Callable[[Scene], Coroutine[Any, Any, None]]) -> Scene:
    async def whole() -> None:
        async with at_work(scene):
            await story(scene)

    asyncio.run(whole())
    return scene


@pytest.fixture
def cluster(make_cluster: Callable[[], Any]) -> Any:
    """A cluster whose clock is the machine's."""
    cluster = make_cluster()
    cluster.now = datetime.now(UTC)
    return cluster


# --- lives ------------------------------------------------------------------------------------------------------


def test_job_completes_its_lifecycle_without_watch_events(cluster, make_job) -> None:
    cluster.apply(make_job())

    async def story(scene: Scene) -> None:
        await scene.until_phase("Pending")
        scene.reader.says = WORKING
        await scene.until_phase("Running", step=True)
        await scene.until(lambda: scene.count("job_phase", namespace="default", job="a", phase="Running") == 1)
        scene.reader.says = DONE
        cluster.end("learner")
        await scene.until_phase("Succeeded", step=True)
        await scene.until(lambda: cluster.names("Deployment") == [])

    scene = play(Scene(cluster), story)
    assert cluster.status()["progress"]["accuracy"] == 0.9
    reasons = [event["reason"] for event in cluster.events]
    assert reasons == ["Started", "Accepted", *reasons[2:-2], "LearnerRunning", "Complete"]
    assert sorted(reasons[2:-2]) == ["AllocatorReady", "RolloutReady"]
    assert len({event["metadata"]["name"] for event in cluster.events}) == len(reasons)
    assert scene.count("operator_reconcile_total", result="error") == 0
    assert scene.reader.is_closed


def test_watch_event_triggers_a_prompt_reconcile(cluster, make_job) -> None:
    async def story(scene: Scene) -> None:
        await scene.quiet()
        cluster.apply(make_job())
        scene.controller.on_object(cluster.get("GVMTrainingJob", "default", "a"))
        await scene.until(lambda: cluster.names("Job") == ["a-learner-0"])
        await scene.until(lambda: cluster.status() != {})
        gone = cluster.get("Service", "default", "a-rollout")
        cluster.delete("Service", "default", "a-rollout")
        scene.controller.on_deletion(gone)
        await scene.until(lambda: "a-rollout" in cluster.names("Service"))

    play(Scene(cluster, resync_seconds=1000), story)


def test_a_deletion_before_the_watches_began_is_found_soon(cluster, make_job, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(controller, "_FIRST_RESYNC_SECONDS", 0.2)
    cluster.apply(make_job())

    async def story(scene: Scene) -> None:
        await scene.until(lambda: cluster.names("Job") == ["a-learner-0"] and cluster.status() != {})
        cluster.delete("Service", "default", "a-rollout")
        await scene.until(lambda: "a-rollout" in cluster.names("Service"))

    play(Scene(cluster, resync_seconds=1000), story)


def test_burst_of_watch_events_is_coalesced(cluster, make_job) -> None:
    async def story(scene: Scene) -> None:
        cluster.apply(make_job())
        await scene.quiet()
        before = scene.num_looks
        for _ in range(200):
            scene.controller.on_object(cluster.get("GVMTrainingJob", "default", "a"))
        await scene.quiet()
        assert scene.num_looks - before <= 2

    play(Scene(cluster, resync_seconds=1000), story)


def test_steady_job_causes_no_writes(cluster, make_job) -> None:
    cluster.apply(make_job())

    async def story(scene: Scene) -> None:
        scene.reader.says = WORKING
        await scene.until_phase("Running", step=True)
        await scene.quiet()
        version, log = cluster.job()["metadata"]["resourceVersion"], list(cluster.log)
        looks = scene.num_looks
        for _ in range(3):
            scene.controller.on_object(cluster.get("GVMTrainingJob", "default", "a"))
            await scene.quiet()
        assert scene.num_looks > looks
        assert (cluster.job()["metadata"]["resourceVersion"], cluster.log) == (version, log)

    play(Scene(cluster), story)


def test_no_job_is_reconciled_before_the_first_listing_completes(cluster, make_job) -> None:
    is_open = threading.Event()

    def fault(verb: str, kind: str, name: str) -> None:
        if (verb, kind) == ("list", "PodDisruptionBudget"):  # the last
            assert is_open.wait(20)

    cluster.fault = fault
    cluster.apply(make_job())

    async def story(scene: Scene) -> None:
        scene.controller.on_object(cluster.get("GVMTrainingJob", "default", "a"))
        await scene.quiet()
        assert cluster.names("ConfigMap") == [], "it might be there already"
        is_open.set()
        await scene.until(lambda: cluster.names("ConfigMap") == ["a-job"])

    play(Scene(cluster), story)


def test_deleted_job_leaves_no_series_and_a_recreated_job_starts_fresh(cluster, make_job) -> None:
    cluster.apply(make_job())

    async def story(scene: Scene) -> None:
        scene.reader.says = WORKING
        await scene.until_phase("Running", step=True)
        cluster.delete("GVMTrainingJob", "default", "a")
        await scene.until(lambda: scene.count("job_phase", namespace="default", job="a", phase="Running") == 0)
        scene.reader.says = None
        cluster.apply(make_job())
        await scene.until_phase("Running", step=True)
        assert cluster.status()["progress"]["iteration"] == 0

    play(Scene(cluster), story)


# --- refused ----------------------------------------------------------------------------------------------------


def test_status_conflict_rereads_the_job_and_reconciles_again(cluster, make_job) -> None:
    requests: list[tuple[str, str]] = []

    def fault(verb: str, kind: str, name: str) -> None:
        if (verb, kind) == ("patch", STATUS) and (verb, kind) not in requests:
            cluster.suspend(True)
        requests.append((verb, kind))

    cluster.apply(make_job())
    cluster.fault = fault

    async def story(scene: Scene) -> None:
        await scene.until(lambda: cluster.names("Deployment") == [] and cluster.status() != {})
        assert cluster.status()["phase"] == "Suspended", "as the newer job has it"
        assert scene.count("operator_reconcile_errors_total", reason="Conflict") == 1

    play(Scene(cluster, resync_seconds=1000), story)
    first = requests.index(("patch", STATUS))
    assert requests[first + 1] == ("get", "GVMTrainingJob")


def test_rejected_status_is_retried_with_backoff_without_blocking_other_jobs(cluster, make_job, queue) -> None:
    tries: list[str] = []

    def fault(verb: str, kind: str, name: str) -> None:
        if (verb, kind, name) == ("patch", STATUS, "a"):
            tries.append(name)
            raise ClusterError(422, "Invalid", "status.iteration: must be an integer")

    for name in ("a", "b"):
        cluster.apply(make_job(name))
    cluster.fault = fault

    async def story(scene: Scene) -> None:
        await scene.until(lambda: len(tries) == 1)
        await scene.until_phase("Pending", "b")
        await scene.quiet()
        assert len(tries) == 1
        assert [await queue.let_pass(scene) for _ in range(3)] == [1, 2, 4], "each wait is twice as long"
        await scene.until(lambda: len(tries) == 4)
        assert scene.count("operator_reconcile_errors_total", reason="Invalid") >= 2
        assert scene.count("operator_reconcile_total", result="error") >= 2

    play(Scene(cluster, resync_seconds=1000), story)


def test_job_deleted_during_a_status_write_is_dropped_without_an_error(cluster, make_job) -> None:
    def fault(verb: str, kind: str, name: str) -> None:
        if (verb, kind) == ("patch", STATUS):
            cluster.delete("GVMTrainingJob", "default", "a")

    cluster.apply(make_job())
    cluster.fault = fault

    async def story(scene: Scene) -> None:
        await scene.until(lambda: cluster.names("GVMTrainingJob") == [])
        await scene.quiet()
        assert scene.count("operator_reconcile_total", result="error") == 0
        assert scene.count("job_phase", namespace="default", job="a", phase="Pending") == 0

    play(Scene(cluster), story)


def test_a_job_that_another_controller_manages_is_left_alone(cluster, make_job) -> None:
    cluster.apply(make_job("foreign", managedBy="kueue.x-k8s.io/multikueue"))
    cluster.apply(make_job("own", managedBy="gvm.rlhflow.dev/gvm-operator"))

    async def story(scene: Scene) -> None:
        await scene.until(lambda: "own-rollout" in cluster.names("Deployment"))
        await scene.quiet()

    play(Scene(cluster), story)
    assert not any(name.startswith("foreign-") for _, _, name in cluster.objects)
    assert cluster.status("foreign") == {}
    assert {event["involvedObject"]["name"] for event in cluster.events} == {"own"}


def forbid(kind: str, name: str, tries: list[str]) -> Callable[[str, str, str], None]:
    def fault(verb: str, its_kind: str, its_name: str) -> None:
        if (verb, its_kind, its_name) == ("create", kind, name):
            tries.append(name)
            raise ClusterError(403, "Forbidden", f"{kind} {name} is forbidden: exceeded quota: gpus, used: 8")

    return fault


def test_child_forbidden_by_a_quota_is_reported_and_created_once_allowed(cluster, make_job) -> None:
    tries: list[str] = []
    cluster.fault = forbid("Deployment", "a-rollout", tries)
    cluster.apply(make_job())

    async def story(scene: Scene) -> None:
        await scene.until(lambda: cluster.condition("Created").get("reason") == "Refused")
        created = cluster.condition("Created")
        assert created["status"] == "False"
        assert created["message"] == (
            "Deployment a-rollout: Deployment a-rollout is forbidden: exceeded quota: gpus, used: 8"
        )
        assert cluster.status()["message"] == created["message"]
        assert cluster.names("Job") == ["a-learner-0"], "the rest is there"
        cluster.fault = lambda *_: None
        await scene.until(lambda: "a-rollout" in cluster.names("Deployment"))
        await scene.until(lambda: cluster.condition("Created")["status"] == "True")

    play(Scene(cluster), story)
    warnings = [event["reason"] for event in cluster.events if event["type"] == "Warning"]
    assert warnings == ["Refused"]


def test_why_a_learner_has_no_pods_is_in_the_status(cluster, make_job, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(controller, "_EVENTS_SECONDS", 0.05)
    cluster.apply(make_job())

    def refuse(message: str, at: str) -> None:
        """What a Job's controller does."""
        job = cluster.patch("Job", "default", "a-learner-0", {"metadata": {"annotations": {"tried": at}}})
        about = {"uid": job["metadata"]["uid"]}
        event = {"reason": "FailedCreate", "type": "Warning", "message": message, "lastTimestamp": at}
        cluster.record({"metadata": {"name": at}, "involvedObject": about, **event})

    async def story(scene: Scene) -> None:
        await scene.until(lambda: cluster.names("Job") == ["a-learner-0"])
        refuse("exceeded quota: gpus, used: 8", "2026-03-02T12:00:02Z")
        refuse("exceeded quota: gpus, used: 4", "2026-03-02T12:00:01Z")
        await scene.until(lambda: cluster.condition("LearnerRunning").get("reason") == "FailedCreate")
        assert cluster.condition("LearnerRunning")["message"] == "job a-learner-0: exceeded quota: gpus, used: 8"
        scene.reader.says = WORKING
        await scene.until_phase("Running", step=True)

    play(Scene(cluster), story)
    warnings = [event["reason"] for event in cluster.events if event["involvedObject"].get("kind") == KIND]
    assert warnings.count("FailedCreate") == 1


def test_why_a_pod_does_not_start_is_in_the_status(
    cluster, make_job, make_pod, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(controller, "_EVENTS_SECONDS", 0.05)
    cluster.apply(make_job())
    creating = make_pod("allocator", phase="Pending", waiting={"reason": "ContainerCreating"})["status"]
    cluster.stuck["allocator"] = creating | {"startTime": "2026-03-02T12:00:00Z"}

    def say(pod: Any, kind: str, reason: str, message: str, at: str | None) -> None:
        event = {"type": kind, "reason": reason, "message": message, "lastTimestamp": at}
        cluster.record({"metadata": {"name": message}, "involvedObject": {"uid": pod["metadata"]["uid"]}, **event})

    async def story(scene: Scene) -> None:
        await scene.until(lambda: cluster.names("Job") == ["a-learner-0"])
        cluster.step(2)
        (pod,) = cluster.pods("allocator")
        say(pod, "Warning", "FailedScheduling", "no node", None)
        say(pod, "Warning", "FailedMount", "no such Secret", "2026-03-02T12:00:02Z")
        say(pod, "Normal", "Scheduled", "to n1", "2026-03-02T12:00:01Z")
        await scene.until(lambda: cluster.condition("AllocatorReady").get("reason") == "FailedMount")
        assert cluster.condition("AllocatorReady")["message"].endswith(": no such Secret")

    play(Scene(cluster), story)


def test_persistent_refusal_is_one_transition_and_is_retried_with_backoff(cluster, make_job, queue) -> None:
    tries: list[str] = []
    cluster.fault = forbid("Deployment", "a-rollout", tries)
    cluster.apply(make_job())
    seen: list[Any] = []

    async def story(scene: Scene) -> None:
        for num_tries, pause in ((1, 1), (2, 2), (3, 4)):
            await scene.until(lambda n=num_tries: len(tries) >= n)
            await scene.quiet()
            seen.append(cluster.condition("Accepted"))
            assert len(tries) == num_tries
            assert await queue.let_pass(scene) == pause

    play(Scene(cluster, resync_seconds=1000), story)
    assert seen[0] == seen[1] == seen[2]


def test_an_event_that_cannot_be_recorded_stops_nothing(cluster, make_job) -> None:
    def fault(verb: str, kind: str, name: str) -> None:
        if kind == "Event":
            raise ClusterError(403, "Forbidden", "events is forbidden")

    cluster.fault = fault
    cluster.apply(make_job())

    async def story(scene: Scene) -> None:
        scene.reader.says = WORKING
        await scene.until_phase("Running", step=True)
        assert scene.count("operator_reconcile_total", result="error") == 0

    play(Scene(cluster), story)
    assert cluster.events == []


def test_kind_that_the_cluster_does_not_serve_is_skipped(cluster, make_job) -> None:
    def fault(verb: str, kind: str, name: str) -> None:
        if kind == "PodDisruptionBudget":
            raise ClusterError(404, "NotJson", "list PodDisruptionBudget: HTTP 404: 404 page not found")

    cluster.fault = fault
    cluster.apply(make_job(learner={"maxUnavailable": 0}))

    async def story(scene: Scene) -> None:
        await scene.until_phase("Pending")
        await scene.quiet()
        assert cluster.condition("Accepted")["status"] == "True"
        assert scene.count("operator_reconcile_errors_total", reason="NotJson") == 0
        assert scene.count("operator_last_resync_timestamp_seconds") > 0

    play(Scene(cluster), story)


def test_a_definition_that_is_applied_later_restarts_the_operator(cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    """kopf looks up kinds only when it starts, so it would never watch the jobs."""
    raised: list[int] = []
    monkeypatch.setattr(signal, "raise_signal", raised.append)
    is_defined = False

    def fault(verb: str, kind: str, name: str) -> None:
        if kind == KIND and not is_defined:
            raise ClusterError(404, "NotJson", "list GVMTrainingJob: HTTP 404: 404 page not found")

    cluster.fault = fault

    async def story(scene: Scene) -> None:
        nonlocal is_defined
        await scene.quiet()
        assert raised == []
        is_defined = True
        await scene.until(lambda: raised == [signal.SIGTERM])

    play(Scene(cluster), story)


@pytest.mark.parametrize("unread", [{"research"}, set()], ids=["becomes readable", "is deleted"])
def test_a_namespace_that_comes_or_goes_restarts_the_operator(cluster, monkeypatch, unread: set[str]) -> None:
    raised: list[int] = []
    monkeypatch.setattr(signal, "raise_signal", raised.append)
    plain = cluster.list
    monkeypatch.setattr(cluster, "list", lambda kind: replace(plain(kind), unread=frozenset(unread)))

    async def story(scene: Scene) -> None:
        await scene.quiet()
        assert raised == []
        unread.symmetric_difference_update({"research"})
        await scene.until(lambda: raised == [signal.SIGTERM])

    play(Scene(cluster), story)


# --- down -------------------------------------------------------------------------------------------------------


def test_an_api_server_that_is_down_at_the_start_is_waited_for(cluster, make_job) -> None:
    failures = iter(range(5))

    def fault(verb: str, kind: str, name: str) -> None:
        if verb == "list" and next(failures, None) is not None:
            raise ClusterError(0, "Unreachable", "the API server does not answer")

    cluster.fault = fault
    cluster.apply(make_job())

    async def story(scene: Scene) -> None:
        await scene.until_phase("Pending")
        assert scene.count("operator_reconcile_errors_total", reason="Unreachable") == 5

    play(Scene(cluster), story)


def test_controller_recovers_from_an_api_server_outage(cluster, make_job) -> None:
    def down(verb: str, kind: str, name: str) -> None:
        raise ClusterError(503, "ServiceUnavailable", "overloaded")

    cluster.apply(make_job())

    async def story(scene: Scene) -> None:
        scene.reader.says = WORKING
        await scene.until_phase("Running", step=True)
        cluster.fault = down
        cluster.end("learner", 1)
        scene.controller.on_object(cluster.job())
        await scene.quiet()
        assert cluster.status()["phase"] == "Running"
        cluster.fault = lambda *_: None
        await scene.until(lambda: cluster.condition("LearnerRunning")["reason"] == "Error" or cluster.step())

    play(Scene(cluster), story)


def test_cache_is_stale_after_three_resync_periods_plus_30_seconds(cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    clock = [1000.0]
    monkeypatch.setattr(time, "monotonic", lambda: clock[0])
    controller = Scene(cluster, resync_seconds=60).controller
    assert (controller.seconds_since_resync, controller.is_stale) == (0.0, False)
    clock[0] += 3 * 60 + 30
    assert (controller.seconds_since_resync, controller.is_stale) == (210.0, False)
    clock[0] += 1
    assert controller.is_stale


def test_only_a_complete_listing_refreshes_the_cache(cluster) -> None:
    def fault(verb: str, kind: str, name: str) -> None:
        if (verb, kind) == ("list", "Pod"):
            raise ClusterError(500, "InternalError", "etcd")

    async def story(scene: Scene) -> None:
        await scene.quiet()
        await scene.until(lambda: scene.controller.seconds_since_resync < 0.2)
        cluster.fault = fault
        await scene.until(lambda: scene.controller.seconds_since_resync > 1)
        cluster.fault = lambda *_: None
        await scene.until(lambda: scene.controller.seconds_since_resync < 0.2)

    play(Scene(cluster), story)


# --- faults -----------------------------------------------------------------------------------------------------


def test_unexpected_exception_in_one_job_is_counted_and_does_not_block_others(
    cluster, make_job, caplog: pytest.LogCaptureFixture
) -> None:
    def fault(verb: str, kind: str, name: str) -> None:
        if (verb, kind, name) == ("create", "Service", "a-rollout"):
            raise KeyError("a fault of ours")

    cluster.fault = fault
    cluster.apply(make_job())

    async def story(scene: Scene) -> None:
        await scene.until(lambda: scene.count("operator_reconcile_errors_total", reason="Bug") == 1)
        for name in ("b", "c", "d", "e"):
            cluster.apply(make_job(name))
        for name in ("b", "c", "d", "e"):
            await scene.until_phase("Pending", name)
        await scene.until(lambda: scene.count("operator_reconcile_errors_total", reason="Bug") == 2)
        cluster.fault = lambda *_: None
        await scene.until_phase("Pending")

    play(Scene(cluster), story)
    assert "default/a: reconciling failed" in caplog.text


def test_unexpected_exception_in_a_listing_does_not_stop_resyncs(cluster, make_job) -> None:
    failures = iter([True])

    def fault(verb: str, kind: str, name: str) -> None:
        if verb == "list" and next(failures, False):
            raise KeyError("a fault of ours")

    cluster.fault = fault
    cluster.apply(make_job())

    async def story(scene: Scene) -> None:
        await scene.until_phase("Pending")
        assert scene.count("operator_reconcile_errors_total", reason="Bug") == 1

    play(Scene(cluster), story)


# --- progress ---------------------------------------------------------------------------------------------------


def test_progress_is_asked_for_with_the_job_s_token_while_its_allocator_is_up(cluster, make_job) -> None:
    cluster.apply(make_job())

    async def story(scene: Scene) -> None:
        await scene.until_phase("Pending")
        await scene.quiet()
        assert scene.reader.asked == [], "nobody is there to be asked"
        scene.reader.says = WORKING
        await scene.until_phase("Running", step=True)
        scene.reader.says = WORKING.model_copy(update={"iteration": 4, "accuracy": 0.75})
        await scene.until(lambda: cluster.status()["progress"]["accuracy"] == 0.75)
        scene.reader.says = None
        await scene.quiet()
        assert (cluster.status()["phase"], cluster.status()["progress"]["iteration"]) == ("Running", 4), "as last heard"
        cluster.end("learner")
        scene.reader.says = DONE
        await scene.until_phase("Succeeded", step=True)
        await scene.until(lambda: cluster.active_pods() == [] or cluster.step())
        num_asked = len(scene.reader.asked)
        await scene.quiet()
        assert len(scene.reader.asked) == num_asked, "nobody is asked about what is finished"

    scene = play(Scene(cluster), story)
    assert set(scene.reader.asked) == {("default", "a", token(KEY, "default", "a"))}
    secret = cluster.get("Secret", "default", "a-allocator-token")
    assert secret["stringData"] == {"token": token(KEY, "default", "a")}


def test_new_operator_reads_progress_before_writing_a_status(cluster, make_job) -> None:
    cluster.apply(make_job())

    async def story(scene: Scene) -> None:
        scene.reader.says = WORKING
        await scene.until_phase("Running", step=True)

    play(Scene(cluster), story)
    version = cluster.job()["metadata"]["resourceVersion"]

    async def next_story(scene: Scene) -> None:
        await scene.until(lambda: scene.num_looks > 0)
        await scene.quiet()

    play(Scene(cluster, FakeReader(WORKING)), next_story)
    assert cluster.job()["metadata"]["resourceVersion"] == version, "nothing was lost, not even for a moment"


def test_stopping_leaves_no_task_behind(cluster, make_job) -> None:
    cluster.apply(make_job())

    async def whole() -> None:
        scene = Scene(cluster)
        async with at_work(scene):
            await scene.until_phase("Pending")
        assert [task for task in asyncio.all_tasks() if task is not asyncio.current_task()] == []
        cluster.apply(make_job("b"))
        await scene.quiet()
        assert "status" not in cluster.job("b")

    asyncio.run(whole())


def test_mere_progress_waits_for_its_turn_but_a_warning_does_not(cluster, make_job, monkeypatch) -> None:
    monkeypatch.setattr(controller, "_TURN_SECONDS", 3600)
    cluster.apply(make_job())

    async def story(scene: Scene) -> None:
        async def report(**news: Any) -> None:
            scene.reader.says, num_reads = WORKING.model_copy(update=news), len(scene.reader.asked)
            await scene.until(lambda: len(scene.reader.asked) > num_reads + 10)

        await scene.until_phase("Running", step=True)
        await report()
        await report(iteration=4)
        assert cluster.status()["progress"]["iteration"] == 3
        await scene.controller._write_next_figures()
        await scene.until(lambda: cluster.status()["progress"]["iteration"] == 4)
        await report(iteration=5, message="the disk is nearly full")
        await scene.until(lambda: cluster.status()["progress"]["iteration"] == 5)

    play(Scene(cluster, FakeReader(WORKING)), story)


def test_a_job_gets_the_current_flavour_and_priority_between_two_listings(cluster, make_job, monkeypatch) -> None:
    monkeypatch.setattr(controller, "_FIRST_RESYNC_SECONDS", 600)
    kueue, scene = Kueue(cluster), Scene(cluster, resync_seconds=600, serves_queues=True)
    kueue.make("ResourceFlavor", "h100", spec={"nodeLabels": {"pool": "old"}})
    kueue.make("WorkloadPriorityClass", "high", value=1)
    job = make_job()
    job["metadata"]["labels"] = {QUEUE: "research", PRIORITY: "high"}
    cluster.apply(job)
    seen: dict[Any, Any] = {}

    async def until(is_so: Callable[[], object]) -> None:
        def watch() -> bool:
            cluster.step()
            with cluster._lock:
                objects = deepcopy(cluster.objects)
            for key in seen.keys() - objects.keys():
                scene.controller.on_deletion(seen.pop(key))
            for key, manifest in objects.items():
                if seen.get(key) != manifest:
                    seen[key] = manifest
                    scene.controller.on_object(manifest)
            return bool(is_so())

        await scene.until(watch)

    async def start() -> tuple[int, str]:
        await until(lambda: cluster.names("Workload"))
        kueue.admit()
        await until(lambda: cluster.names("Deployment") and cluster.names("Job"))
        pods = cluster.get("Deployment", "default", "a-rollout")["spec"]["template"]["spec"]
        return kueue.workload["spec"]["priority"], pods["nodeSelector"]["pool"]

    async def story(scene: Scene) -> None:
        assert await start() == (1, "old")
        cluster.suspend(True)
        await until(lambda: not cluster.names("Workload"))
        cluster.patch("ResourceFlavor", "", "h100", {"spec": {"nodeLabels": {"pool": "new"}}})
        cluster.patch("WorkloadPriorityClass", "", "high", {"value": 100})
        cluster.suspend(False)
        assert await start() == (100, "new")

    play(scene, story)
