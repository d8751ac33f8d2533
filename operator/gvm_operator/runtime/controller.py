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
from dataclasses import replace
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
from gvm_operator.decision import chains
from gvm_operator.decision.acceptance import is_managed
from gvm_operator.decision.configuration import Operator
from gvm_operator.decision.observed import (
    CLAIM,
    Manifest,
    Observed,
    Reference,
    condition_of,
    is_leaving,
    read_status,
    runs,
    stop_message,
)
from gvm_operator.decision.reconcile import desired
from gvm_operator.decision.references import must_be_current, references, with_referenced
from gvm_operator.runtime import diagnosis, figures
from gvm_operator.runtime.cache import Cache, JobKey
from gvm_operator.runtime.metrics import Metrics
from gvm_operator.runtime.reconciliation import carry_out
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
_STALE_RESYNCS = 3
_IF_UNSUPPORTED = {KIND: "apply its CustomResourceDefinition", KUEUE_WORKLOAD: "jobs in queues wait"}
"""The consequence to log if the API server does not know a kind."""


class Controller:
    """Reconciles all jobs of an operator.

    Args:
        token_key: key from which the jobs' tokens are derived.
        num_workers: number of jobs reconciled at the same time.
        resync_seconds: time between complete listings.
        progress_seconds: time between two reads of a running job's progress.
    """

    def __init__(
        self,
        cluster: Cluster,
        *,
        operator: Operator,
        token_key: bytes,
        progress: ProgressReader,
        metrics: Metrics,
        num_workers: int,
        resync_seconds: float,
        progress_seconds: float,
    ) -> None:
        self._cluster = cluster
        self._operator = operator
        self._token_key = token_key
        self._reader = progress
        self._metrics = metrics
        self._num_workers = num_workers
        self._resync_seconds = resync_seconds
        self._progress_seconds = progress_seconds
        self._cache = Cache()
        self._diagnosis = diagnosis.Diagnosis(cluster)
        self._queue: WorkQueue[JobKey] = WorkQueue()
        self._backlog: dict[JobKey, None] = {}
        """The jobs whose status lacks their latest figures, in the order in which they began to wait."""
        self._progress: dict[JobKey, tuple[str, Progress | None]] = {}
        """The latest report of each learner, with the UID of its job, because a new job may have the same name."""
        self._progress_errors: dict[JobKey, tuple[int, str]] = {}
        """How many times in a row progress could not be read, and why."""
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
            asyncio.create_task(self._repeat("resync", self._resync, self._resync_seconds, _FIRST_RESYNC_SECONDS)),
            asyncio.create_task(self._repeat("progress", self._read_all_progress, self._progress_seconds)),
            asyncio.create_task(self._repeat("figures", self._write_next_figures, figures.TURN_SECONDS)),
            *(asyncio.create_task(self._work()) for _ in range(self._num_workers)),
        ]

    async def stop(self) -> None:
        """Stop all tasks. Unfinished work is completed after the next start."""
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        await self._reader.close()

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
        return self.seconds_since_resync > _STALE_RESYNCS * self._resync_seconds + 30

    def _wake(self, key: JobKey | None) -> None:
        if key is not None:
            for job in (key, *self._dependants.pop(key, ())):
                self._queue.add_after(job, _WAKE_SECONDS)
            self._metrics.due(len(self._queue))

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
                self._metrics.count_failure(error.reason)
                pause = min(seconds, 5.0)
            except Exception:  # outermost loop: the task must survive our own bugs
                logger.exception("%s failed", task_name)
                self._metrics.count_failure("Bug")
            await asyncio.sleep(pause)

    async def _resync(self) -> None:
        self._shared = {}
        unread: frozenset[str] = frozenset()
        for kind in (KIND, *CHILD_KINDS, *((KUEUE_WORKLOAD,) if self._operator.serves_queues else ())):
            try:
                listing = await asyncio.to_thread(self._cluster.list, kind)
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
        self._metrics.set_resync_time(time.time())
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
        response = await self._reader.read(*key, token(self._token_key, *key))
        job = self._cache.job(key)
        if job is None:
            return
        previous, previous_error = self._last_progress(key, job), self._progress_error(key)
        if isinstance(response, Progress):
            self._progress_errors.pop(key, None)
        else:
            self._progress_errors[key] = self._progress_errors.get(key, (0, ""))[0] + 1, response
        self._progress[key] = job["metadata"]["uid"], response if isinstance(response, Progress) else previous
        if (error := self._progress_error(key)) and error != previous_error:
            logger.warning("%s/%s: progress cannot be read from the allocator: %s", *key, error)
        latest = self._last_progress(key, job)
        if error == previous_error and latest == previous:
            return
        if error == previous_error and figures.is_mere_progress(previous, latest):
            self._backlog[key] = None
        else:
            self._wake(key)

    async def _write_next_figures(self) -> None:
        """Give one job of the backlog its turn, unless other work is waiting."""
        key = next(iter(self._backlog), None)
        if key is not None and len(self._queue) == 0:
            del self._backlog[key]
            self._queue.add(key)

    def _progress_error(self, key: JobKey) -> str:
        """Why progress cannot be read. Empty after a single failure, which a busy allocator may cause."""
        num_failures, cause = self._progress_errors.get(key, (0, ""))
        return cause if num_failures > 1 else ""

    def _last_progress(self, key: JobKey, job: Manifest) -> Progress | None:
        """The latest report of this job's learner."""
        uid, progress = self._progress.get(key, ("", None))
        return progress if uid == job["metadata"]["uid"] else None

    def _needs_progress(self, key: JobKey, observed: Observed) -> bool:
        """Whether to ask for progress before deciding: on the first reconciliation, and when a learner has ended."""
        is_first = self._progress.get(key, ("", None))[0] != observed.job["metadata"]["uid"]
        has_ended = any(condition_of(job, "Complete") for job in observed.learner_jobs.values())
        return _has_allocator(observed) and (is_first or has_ended)

    def _observe_cache(self, key: JobKey) -> Observed | None:
        """The job's state as far as it is in the cache.

        None if the job does not exist or belongs to another controller.
        """
        job, children = self._cache.job(key), self._cache.children(key)
        if job is None or not is_managed(job):
            return None
        return Observed(
            job=job,
            status=read_status(job),
            now=datetime.now(UTC),
            children=tuple(child for child in children if child["kind"] != "Pod"),
            pods=tuple(child for child in children if child["kind"] == "Pod"),
            progress=self._last_progress(key, job),
            progress_error=self._progress_error(key),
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
        needed = references(observed, self._operator.job_defaults)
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
            manifest = await asyncio.to_thread(self._cluster.get, reference.kind, namespace, reference.name)
        except ClusterError as error:
            if error.code != 404:
                raise
        self._shared[namespace, reference] = manifest
        return manifest

    async def _work(self) -> None:
        await self.listed.wait()
        while True:
            key = await self._queue.get()
            self._metrics.due(len(self._queue))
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
            self._metrics.count_reconcile(time.perf_counter() - started, error=cause)

    def _retry(self, key: JobKey) -> None:
        self._failures[key] = self._failures.get(key, 0) + 1
        self._queue.add_after(key, min(_MAX_RETRY_SECONDS, 0.5 * 2 ** min(self._failures[key], 10)))

    async def _reconcile(self, key: JobKey) -> None:
        self._backlog.pop(key, None)
        observed = await self._observe(key)
        if observed is None:
            self._forget(key)
            return
        decision = desired(observed, operator=self._operator, token=token(self._token_key, *key))
        loop = asyncio.get_running_loop()

        def cache_object(manifest: Manifest) -> None:
            """Update the cache at once, in its own event loop, because a watch may report next that the object is
            gone."""
            loop.call_soon_threadsafe(self._cache.store, manifest)

        optional = self._unknown_kinds - {KUEUE_WORKLOAD}
        status, done = await asyncio.to_thread(carry_out, self._cluster, observed, decision, cache_object, optional)
        self._metrics.job(key, observed.job, status)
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
        self._metrics.forget(key)
        self._progress.pop(key, None)
        self._stops.pop(key, None)
        self._progress_errors.pop(key, None)
        self._failures.pop(key, None)


def _has_allocator(observed: Observed) -> bool:
    """Whether the job is running and its allocator can be asked."""
    return observed.status.phase not in TERMINAL and observed.has_ready_allocator


def _restart(subject: str, event: str) -> None:
    """End this process, which Kubernetes starts again: what is watched is only looked up at the start."""
    logger.info("%s %s now; restarting to change the watches", subject, event)
    signal.raise_signal(signal.SIGTERM)
