"""A pool of worker processes that judge responses, with time limits. pebble manages the processes."""

import multiprocessing
import threading
from collections.abc import Sequence
from concurrent.futures import Future
from concurrent.futures.process import BrokenProcessPool
from contextlib import suppress
from dataclasses import dataclass
from types import TracebackType
from typing import Any, Literal, Self

from pebble import ProcessExpired, ProcessPool
from pebble.pool.process import WORKERS_NAME

from gvm_api.spec import RewardSpec
from gvm_trainer.rewards.python import PythonReward
from gvm_trainer.rewards.registry import build_reward
from gvm_trainer.rewards.worker import judge, prepare, resident_bytes

Outcome = Literal["accepted", "rejected", "timeout", "error"]

_MEMORY_BYTES = 4 * 1024**3  # address space of a worker with a built-in reward
_CHECK_SECONDS = 0.2
_MOST_BREAKS = 3  # in a row, without a result in between


@dataclass(frozen=True, kw_only=True, slots=True)
class Verdict:
    """The result for one response.

    `reward` is None exactly if `outcome` is "timeout" or "error", which is not the same as 0. `message` explains these
    outcomes.

    Example:
        Verdict(reward=1.0, outcome="accepted")
    """

    reward: float | None
    outcome: Outcome
    message: str = ""

    def __post_init__(self) -> None:
        assert (self.reward is None) == (self.outcome in ("timeout", "error")), "a judged sample has a reward"


class Verifier:
    r"""Scores completions in `reward.workers` processes. One that exceeds `timeout_seconds` is killed.

    Workers are spawned, so they do not share threads or memory with the trainer. A spawned process imports its parent's
    main module unless that is a package's `__main__`. So start the trainer as `python -m package`, or keep its main
    module light, because otherwise every worker loads torch.

    Example:
        with Verifier(RewardSpec(type="math")) as verifier:
            verifier.score([(r"so \boxed{5}", "5")]) == [Verdict(reward=1.0, outcome="accepted")]

    Raises:
        ValueError: the reward's pattern or function cannot be used.
    """

    def __init__(self, reward: RewardSpec) -> None:
        self.spec = reward
        self._reward = build_reward(reward)
        self.checksum = self._reward.checksum() if isinstance(self._reward, PythonReward) else ""
        """Checksum of the user's files as they were imported. "" for built-in rewards."""
        self._waiting: dict[Future[Verdict], tuple[str, Any]] = {}
        self._lost_once: set[Future[Verdict]] = set()
        """Completions whose first worker ended while it judged them."""
        self._overgrown: set[int] = set()
        """Process IDs of workers that were killed because they used too much memory."""
        self._lock = threading.RLock()
        self._num_breaks = 0
        self._pool = self._new_pool()
        self._closed = threading.Event()
        self._watcher = threading.Thread(target=self._watch, name="verifier", daemon=True)
        self._watcher.start()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def close(self) -> None:
        """Stop the workers, and cancel everything still waiting."""
        with self._lock:
            self._closed.set()
            waiting = list(self._waiting)
        self._watcher.join()
        for future in waiting:
            future.cancel()
        _stop(self._pool)

    @property
    def num_waiting(self) -> int:
        """Number of responses waiting to be judged."""
        return len(self._waiting)

    def submit(self, completion: str, answer: Any) -> Future[Verdict]:
        """Queue one completion. The future's result is always a verdict. Cancelling it frees the worker.

        The time limit starts when a worker begins, so a long queue does not cause timeouts.

        Raises:
            RuntimeError: the verifier is closed.
        """
        future: Future[Verdict] = Future()
        with self._lock:
            if self._closed.is_set():
                raise RuntimeError("the verifier is closed")
            self._waiting[future] = (completion, answer)
            self._schedule(future)
        return future

    def score(self, pairs: Sequence[tuple[str, Any]]) -> list[Verdict]:
        """Judge (completion, answer) pairs, in their order."""
        futures = [self.submit(completion, answer) for completion, answer in pairs]
        return [future.result() for future in futures]

    def _new_pool(self) -> ProcessPool:
        # A user's function may reserve far more memory than it uses, as GPU libraries do, so the watcher limits it.
        memory_bytes = None if self.spec.type == "python" else _MEMORY_BYTES
        return ProcessPool(
            max_workers=self.spec.workers,
            initializer=prepare,
            initargs=(self._reward, memory_bytes),
            context=multiprocessing.get_context("spawn"),
        )

    def _schedule(self, future: Future[Verdict]) -> None:
        with suppress(RuntimeError):  # the pool has just broken; the watcher schedules everything again
            task = self._pool.schedule(
                judge, args=(self._reward, *self._waiting[future]), timeout=self.spec.timeout_seconds
            )
            self._tie(task, future)

    def _tie(self, task: Future[tuple[float | None, str]], future: Future[Verdict]) -> None:
        task.add_done_callback(lambda done: self._finish(done, future))
        future.add_done_callback(lambda done: task.cancel() if done.cancelled() else None)

    def _finish(self, task: Future[tuple[float | None, str]], future: Future[Verdict]) -> None:
        """Pass the result of a finished task to its future. Runs in one of pebble's threads."""
        error = None if task.cancelled() else task.exception()
        if isinstance(error, BrokenProcessPool):
            return  # no result yet; the watcher schedules it again
        with self._lock:
            if isinstance(error, ProcessExpired) and future in self._waiting and future not in self._lost_once:
                self._lost_once.add(future)  # this completion may not have caused it
                self._schedule(future)
                return
            self._lost_once.discard(future)
            is_first = self._waiting.pop(future, None) is not None
            self._num_breaks = 0
        if is_first and future.set_running_or_notify_cancel():
            future.set_result(self._verdict(task))

    def _verdict(self, task: Future[tuple[float | None, str]]) -> Verdict:
        name = self.spec.function or f"reward {self.spec.type}"
        error = task.exception()
        if isinstance(error, TimeoutError):
            return _no_verdict("timeout", f"{name} took longer than {self.spec.timeout_seconds:g} s")
        if isinstance(error, ProcessExpired) and error.pid in self._overgrown:
            most = self.spec.worker_memory_gib
            return _no_verdict("error", f"{name} used more than the {most:g} GiB of reward.workerMemoryGib")
        if isinstance(error, ProcessExpired):
            return _no_verdict("error", f"{name} crashed its worker with exit code {error.exitcode}")
        if error is not None:
            return _no_verdict("error", f"{name} raised {type(error).__name__}: {error}")
        reward, message = task.result()
        if reward is None:
            return _no_verdict("error", f"{name} {message}")
        is_accepted = reward >= self.spec.accept_threshold
        return Verdict(reward=reward, outcome="accepted" if is_accepted else "rejected")

    def _watch(self) -> None:
        """Kill workers that use too much memory, and replace a broken pool.

        pebble gives up a whole pool if a worker dies between two tasks, and never resolves the tasks that were still
        queued. Without this, their futures would wait forever.
        """
        while not self._closed.wait(_CHECK_SECONDS):
            self._end_overgrown()
            if _is_broken(self._pool):
                broken = self._replace()
                _stop(broken)  # without the lock, because its threads may be about to call _finish

    def _end_overgrown(self) -> None:
        most = self.spec.worker_memory_gib * 2**30
        for worker in multiprocessing.active_children():
            if worker.name == WORKERS_NAME and worker.pid and resident_bytes(worker.pid) > most:
                self._overgrown.add(worker.pid)
                worker.kill()

    def _replace(self) -> ProcessPool:
        with self._lock:
            broken, self._pool = self._pool, self._new_pool()
            self._num_breaks += 1
            waiting = list(self._waiting)
            for future in waiting:
                if self._num_breaks < _MOST_BREAKS:
                    self._schedule(future)
                elif self._waiting.pop(future, None) and future.set_running_or_notify_cancel():
                    future.set_result(_no_verdict("error", "workers end before they judge a sample"))
        return broken


def _no_verdict(outcome: Outcome, message: str) -> Verdict:
    return Verdict(reward=None, outcome=outcome, message=message)


def _is_broken(pool: ProcessPool) -> bool:
    try:
        return not pool.active
    except RuntimeError:  # it could not start its workers
        return True


def _stop(pool: ProcessPool) -> None:
    pool.stop()  # type: ignore[no-untyped-call]  # pebble has no type hints here
    pool.join()
