"""Workers that reconcile one job at a time, complete listings, and reading progress.

Every error leads to a metric, a log line and another attempt, never to a dead task. What the API server rejects is also
shown in the job's status.
"""

import asyncio
import logging
import math
import signal
import time
from collections.abc import Callable, Coroutine
from dataclasses import KW_ONLY, dataclass, field, replace
from datetime import UTC, datetime, timedelta
from typing import Any

from gvm_api import names
from gvm_api.progress import Progress
from gvm_api.spec import KIND
from gvm_api.status import TERMINAL
from gvm_operator.children.tokens import token
from gvm_operator.children.workload import KUEUE_WORKLOAD
from gvm_operator.clients.cluster import CHILD_KINDS, Cluster, ClusterError
from gvm_operator.clients.progress import ProgressReader
from gvm_operator.decision import chains, reports
from gvm_operator.decision.acceptance import is_managed
from gvm_operator.decision.configuration import Operator
from gvm_operator.decision.objects import condition_of, is_leaving, runs
from gvm_operator.decision.observed import CLAIM, Manifest, Observed, Reference, read_status, stop_message
from gvm_operator.decision.reconcile import desired
from gvm_operator.decision.references import must_be_current, references, with_referenced
from gvm_operator.runtime import diagnosis
from gvm_operator.runtime.cache import Cache, JobKey
from gvm_operator.runtime.execution import carry_out
from gvm_operator.runtime.metrics import Metrics
from gvm_operator.runtime.workqueue import WorkQueue

logger = logging.getLogger(__name__)

_WAKE_SECONDS = 0.05
"""Events arrive in bursts, so wait this long to handle them together."""
_MAX_RETRY_SECONDS = 60.0
_EVENTS_SECONDS = 10.0
"""How often to ask why pods do not exist or do not start."""
_FIRST_RESYNC_SECONDS = 5.0
"""Watches only begin after the first listing, and miss what is deleted until then, such as the pods of an evicted job.
So the second listing follows soon, and the pauses then double until they have their usual length."""
_TURN_SECONDS = 0.25
"""Time between two jobs of which only new figures are written. The API server checks all of the CRD's rules for each
status, so hundreds of running jobs would keep it busy, and delay those that need something done."""
_STALE_RESYNCS = 3
_IF_UNSUPPORTED = {KIND: "apply its CustomResourceDefinition", KUEUE_WORKLOAD: "jobs in queues wait"}
"""The consequence to log if the API server does not know a kind."""


@dataclass(frozen=True, slots=True)
class _Reading:
    """What a job's allocator has answered."""

    job_uid: str
    """Because a new job may have the same name."""
    progress: Progress | None = None
    """The latest report."""
    num_failures: int = 0
    """How many times in a row it could not be read since."""
    error: str = ""
    """Why. Empty after a single failure, which a busy allocator may cause."""


@dataclass(eq=False)
class Controller:
    """Reconciles all jobs of an operator. `Settings` explains the numbers."""

    cluster: Cluster
    _: KW_ONLY
    operator: Operator
    token_key: bytes = field(repr=False)
    progress: ProgressReader
    metrics: Metrics
    num_workers: int
    resync_seconds: float
    progress_seconds: float

    def __post_init__(self) -> None:
        self._cache = Cache()
        self._diagnosis = diagnosis.Diagnosis(self.cluster)
        self._queue: WorkQueue[JobKey] = WorkQueue()
        self._backlog: dict[JobKey, None] = {}
        """The jobs whose status lacks their latest figures, in the order in which they began to wait."""
        self._readings: dict[JobKey, _Reading] = {}
        self._stops: dict[JobKey, Manifest] = {}
        """The pod of each job's last stopped learner, because it is deleted as soon as it has its final message."""
        self._shared: dict[tuple[str, Reference], Manifest | None] = {}
        """Objects that are not watched, by namespace, since the last complete listing. None if one does not exist."""
        self._dependants: dict[JobKey, set[JobKey]] = {}
        """The jobs to wake when another job of their chain changes."""
        self._failures: dict[JobKey, int] = {}
        self._unknown_kinds: set[str] = set()
        self._unread: frozenset[str] = frozenset()
        self._tasks: list[asyncio.Task[None]] = []
        self._resynced_at = time.monotonic()
        self.listed = asyncio.Event()
        """Set by the first complete listing."""

    async def start(self) -> None:
        """Start all tasks. No job is reconciled before the first complete listing."""
        self._tasks = [
            asyncio.create_task(self._repeat("resync", self._resync, self.resync_seconds, _FIRST_RESYNC_SECONDS)),
            asyncio.create_task(self._repeat("progress", self._read_all_progress, self.progress_seconds)),
            asyncio.create_task(self._repeat("figures", self._write_next_figures, _TURN_SECONDS)),
            *(asyncio.create_task(self._work()) for _ in range(self.num_workers)),
        ]

    async def stop(self) -> None:
        """Stop all tasks. Unfinished work is completed after the next start."""
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        await self.progress.close()

    def on_object(self, manifest: Manifest) -> None:
        """Called by a watch for an object that was added or changed."""
        key = self._cache.store(manifest)
        if key is not None and runs(manifest, names.LEARNER) and not is_leaving(manifest):
            self._stops.pop(key, None)
        self._wake(key)

    def on_deletion(self, manifest: Manifest) -> None:
        """Called by a watch for an object that was deleted."""
        key = self._cache.remove(manifest)
        if key is not None and stop_message(manifest):
            self._stops[key] = manifest
        self._wake(key)

    @property
    def seconds_since_resync(self) -> float:
        """Seconds since the last complete listing."""
        return time.monotonic() - self._resynced_at

    @property
    def is_stale(self) -> bool:
        """Whether complete listings have failed for too long to trust the cache."""
        return self.seconds_since_resync > _STALE_RESYNCS * self.resync_seconds + 30

    def _wake(self, key: JobKey | None) -> None:
        if key is not None:
            for job in (key, *self._dependants.pop(key, ())):
                self._queue.add_after(job, _WAKE_SECONDS)
            self.metrics.due(len(self._queue))

    async def _repeat(
        self, task_name: str, step: Callable[[], Coroutine[Any, Any, None]], seconds: float, at_first: float = math.inf
    ) -> None:
        while True:
            pause = min(seconds, at_first)
            try:
                await step()
                at_first = 2 * pause
            except ClusterError as error:
                logger.warning("%s failed: %s", task_name, error)
                self.metrics.count_failure(error.reason)
                pause = min(seconds, 5.0)
            except Exception:  # outermost loop: the task must survive our own bugs
                logger.exception("%s failed", task_name)
                self.metrics.count_failure("Bug")
            await asyncio.sleep(pause)

    async def _resync(self) -> None:
        self._shared = {}
        unread: frozenset[str] = frozenset()
        for kind in (KIND, *CHILD_KINDS, *((KUEUE_WORKLOAD,) if self.operator.serves_queues else ())):
            try:
                listing = await asyncio.to_thread(self.cluster.list, kind)
            except ClusterError as error:
                if error.code != 404:
                    raise
                if kind not in self._unknown_kinds:
                    without = _IF_UNSUPPORTED.get(kind, "jobs run without them")
                    logger.warning("the API server does not support %s; %s", kind, without)
                    self._unknown_kinds.add(kind)
                continue
            if kind in (KIND, KUEUE_WORKLOAD) and kind in self._unknown_kinds:
                _restart(kind, "exists")
            self._unknown_kinds.discard(kind)
            unread |= listing.unread
            for key in self._cache.replace_all(kind, listing.items, listing.resource_version, unread=listing.unread):
                self._wake(key)
        if unread - self._unread:
            logger.warning(
                "the operator may not read namespace %s, and leaves its jobs alone; if it was deleted, remove it from "
                "watchNamespaces",
                ", ".join(sorted(unread)),
            )
            if self.listed.is_set():  # kopf would end when it renews that namespace's watches, minutes from now
                _restart(f"namespace {', '.join(sorted(unread - self._unread))}", "cannot be read")
        if readable := self._unread - unread:
            _restart(f"namespace {', '.join(sorted(readable))}", "can be read")
        self._unread = unread
        self._resynced_at = time.monotonic()
        self.metrics.set_resync_time(time.time())
        if not self.listed.is_set():
            self.listed.set()
            for key in self._cache.jobs():
                self._queue.add(key)

    async def _read_all_progress(self) -> None:
        """Read the progress of all jobs, separately from reconciling, which an unresponsive allocator would delay."""
        states = {key: self._observe_cache(key) for key in self._cache.jobs()}
        await asyncio.gather(
            *(self._read_progress(key) for key, state in states.items() if state and _has_allocator(state))
        )

    async def _read_progress(self, key: JobKey) -> None:
        response = await self.progress.read(*key, token(self.token_key, *key))
        if (job := self._cache.job(key)) is None:
            return
        before = self._reading(key, job)
        if isinstance(response, Progress):
            now = _Reading(before.job_uid, response)
        else:
            now = replace(before, num_failures=before.num_failures + 1, error=response if before.num_failures else "")
        self._readings[key] = now
        if now.error and now.error != before.error:
            logger.warning("%s/%s: progress cannot be read from the allocator: %s", *key, now.error)
        if (now.error, now.progress) == (before.error, before.progress):
            return
        if now.error == before.error and reports.is_mere_progress(before.progress, now.progress):
            self._backlog[key] = None
        else:
            self._wake(key)

    async def _write_next_figures(self) -> None:
        """Give one job of the backlog its turn, unless other work is waiting."""
        key = next(iter(self._backlog), None)
        if key is not None and len(self._queue) == 0:
            del self._backlog[key]
            self._queue.add(key)

    def _reading(self, key: JobKey, job: Manifest) -> _Reading:
        blank = _Reading(job["metadata"]["uid"])
        return known if (known := self._readings.get(key, blank)).job_uid == blank.job_uid else blank

    def _needs_progress(self, key: JobKey, observed: Observed) -> bool:
        """Whether to ask for progress before deciding: on the first reconciliation, and when a learner has ended."""
        is_first = self._reading(key, observed.job) is not self._readings.get(key)
        has_ended = any(condition_of(job, "Complete") for job in observed.learner_jobs.values())
        return _has_allocator(observed) and (is_first or has_ended)

    def _observe_cache(self, key: JobKey) -> Observed | None:
        """The job's state as far as it is in the cache. None if it does not exist or has another controller."""
        job, children = self._cache.job(key), self._cache.children(key)
        if job is None or not is_managed(job):
            return None
        reading = self._reading(key, job)
        return Observed(
            job=job,
            status=read_status(job),
            now=datetime.now(UTC),
            children=tuple(child for child in children if child["kind"] != "Pod"),
            pods=tuple(child for child in children if child["kind"] == "Pod"),
            progress=reading.progress,
            progress_error=reading.error,
            stopped_learner=self._stops.get(key),
        )

    async def _observe(self, key: JobKey) -> Observed | None:
        """The job's cached state, completed with what must be requested from the allocator and the API server."""
        observed = self._observe_cache(key)
        if observed is not None and self._needs_progress(key, observed):
            await self._read_progress(key)
            observed = self._observe_cache(key)
        if observed is None:
            return None
        needed = references(observed, self.operator.job_defaults)
        objects = {reference: await self._find(key, reference, observed) for reference in needed}
        if diagnosis.is_needed(observed):
            self._queue.add_after(key, _EVENTS_SECONDS)
            observed = await asyncio.to_thread(self._diagnosis.explain, observed)
        observed = replace(observed, jobs=self._cache.jobs_in(key[0]))  # after the last await, so no change is missed
        for name in chains.watched(observed):
            self._dependants.setdefault((key[0], name), set()).add(key)
        return with_referenced(observed, objects)

    async def _find(self, key: JobKey, reference: Reference, observed: Observed) -> Manifest | None:
        namespace = key[0] if reference.kind == CLAIM else ""
        if (namespace, reference) in self._shared and not must_be_current(observed, reference):
            return self._shared[namespace, reference]
        manifest: Manifest | None = None
        try:
            manifest = await asyncio.to_thread(self.cluster.get, reference.kind, namespace, reference.name)
        except ClusterError as error:
            if error.code != 404:
                raise
        self._shared[namespace, reference] = manifest
        return manifest

    async def _work(self) -> None:
        await self.listed.wait()
        while True:
            key = await self._queue.get()
            self.metrics.due(len(self._queue))
            started, cause = time.perf_counter(), ""
            try:
                await self._reconcile(key)
            except ClusterError as error:
                cause = error.reason
                logger.warning("%s/%s: %s", *key, error)
                self._retry(key)
            except Exception:  # outermost loop: one job's failure must not stop the others
                cause = "Bug"
                logger.exception("%s/%s: reconciling failed", *key)
                self._retry(key)
            finally:
                self._queue.done(key)
            self.metrics.count_reconcile(time.perf_counter() - started, error=cause)

    def _retry(self, key: JobKey) -> None:
        self._failures[key] = self._failures.get(key, 0) + 1
        self._queue.add_after(key, min(_MAX_RETRY_SECONDS, 0.5 * 2 ** min(self._failures[key], 10)))

    async def _reconcile(self, key: JobKey) -> None:
        self._backlog.pop(key, None)
        observed = await self._observe(key)
        if observed is None:
            self._forget(key)
            return
        decision = desired(observed, operator=self.operator, token=token(self.token_key, *key))
        loop = asyncio.get_running_loop()

        def cache_object(manifest: Manifest) -> None:
            """At once, because a watch may report next that the object is gone."""
            loop.call_soon_threadsafe(self._cache.store, manifest)

        optional = self._unknown_kinds - {KUEUE_WORKLOAD}
        status, done = await asyncio.to_thread(carry_out, self.cluster, observed, decision, cache_object, optional)
        self.metrics.job(key, observed.job, status)
        if decision.requeue_at is not None:
            wait = decision.requeue_at - datetime.now(UTC)
            self._queue.add_after(key, max(0.1, wait / timedelta(seconds=1)))
        if done.error is not None:
            raise done.error
        if done.refusals:
            self._retry(key)
        else:
            self._failures.pop(key, None)

    def _forget(self, key: JobKey) -> None:
        self._queue.forget(key)
        self.metrics.forget(key)
        self._readings.pop(key, None)
        self._stops.pop(key, None)
        self._failures.pop(key, None)


def _has_allocator(observed: Observed) -> bool:
    """Whether the job is running and its allocator can be asked."""
    return observed.status.phase not in TERMINAL and observed.has_ready_allocator


def _restart(subject: str, event: str) -> None:
    """End this process, which Kubernetes starts again: what is watched is only looked up at the start."""
    logger.info("%s %s now; restarting to change the watches", subject, event)
    signal.raise_signal(signal.SIGTERM)
