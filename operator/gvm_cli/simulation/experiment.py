"""Runs every policy with every seed, on all processor cores."""

import os
import signal
import threading
from collections.abc import Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from multiprocessing import active_children, get_context, parent_process

from gvm_api.spec.policies import EstimatorKind
from gvm_cli.simulation.allocator import InMemoryAllocator
from gvm_cli.simulation.figures import Policy, Run
from gvm_cli.simulation.jobs import SimulatedJob
from gvm_cli.simulation.record import Record
from gvm_cli.simulation.recorded_world import RecordedWorld, recorded_outcomes
from gvm_cli.simulation.run import simulate
from gvm_cli.simulation.worlds import Nature, Pool, SyntheticWorld, World

_WORTH_A_PROCESS = 1 << 15
"""Number of prompts, over all iterations and runs, below which a single process is faster than starting others."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Synthetic:
    """Populations of prompts on which the model learns, one for each seed."""

    pools: tuple[Pool, ...]
    nature: Nature
    is_from_file: bool = False
    """Whether the user gave the acceptance rates."""

    def world(self, place: int, seed: int) -> World:
        """A new world for one run."""
        return SyntheticWorld(pool=self.pools[place], nature=self.nature, seed=seed)


@dataclass(frozen=True, kw_only=True, slots=True)
class Replayed:
    """The prompts of a recorded run."""

    record: Record
    prediction_quality: float | None

    def world(self, place: int, seed: int) -> World:  # noqa: ARG002 (same signature as `Synthetic`)
        """A new world for one run."""
        return RecordedWorld(record=self.record, seed=seed, prediction_quality=self.prediction_quality)


Setting = Synthetic | Replayed


@dataclass(frozen=True, kw_only=True, slots=True)
class _Task:
    setting: Setting
    job: SimulatedJob
    place: int
    seed: int

    @property
    def num_iterations(self) -> int:
        """The number of iterations, which for a recorded run is limited to those recorded."""
        asked = self.job.spec.algorithm.max_iterations
        return asked if isinstance(self.setting, Synthetic) else min(asked, len(self.setting.record.batches))


def play(setting: Setting, jobs: Sequence[SimulatedJob], seeds: Sequence[int]) -> list[Policy]:
    """Simulate all jobs, each to its last iteration.

    The same seeds give the same figures, independent of the number of processor cores.
    """
    tasks = [
        _Task(setting=setting, job=job, place=place, seed=seed) for job in jobs for place, seed in enumerate(seeds)
    ]
    runs = _runs(tasks)
    return [
        Policy(label=job.label, runs=tuple(runs[at * len(seeds) : (at + 1) * len(seeds)]))
        for at, job in enumerate(jobs)
    ]


def recorded_policy(record: Record, estimator: EstimatorKind, seeds: Sequence[int]) -> Policy:
    """The figures of the recorded run itself, with the acceptance rates drawn for each seed."""
    return Policy(label="recorded", runs=tuple(recorded_outcomes(record, estimator, seed) for seed in seeds))


def _runs(tasks: Sequence[_Task]) -> list[Run]:
    num_processes = min(os.cpu_count() or 1, len(tasks))
    work = sum(task.job.spec.algorithm.prompts_per_iteration * task.num_iterations for task in tasks)
    if num_processes == 1 or work < _WORTH_A_PROCESS:
        return [_run(task) for task in tasks]
    pool = ProcessPoolExecutor(num_processes, mp_context=get_context("spawn"), initializer=_begin, initargs=(tasks,))
    with pool:
        try:
            with _workers_without_sigint():
                runs = [pool.submit(_run_at, place) for place in range(len(tasks))]
            return [run.result() for run in runs]
        except BaseException:
            # Leaving the pool waits for its workers, which can take minutes.
            pool.shutdown(wait=False, cancel_futures=True)
            for worker in active_children():
                worker.terminate()
            raise


@contextmanager
def _workers_without_sigint() -> Iterator[None]:
    """Processes started in this context ignore Ctrl-C, which a terminal sends to all of them.

    This process ends them, and handles a Ctrl-C received meanwhile at the end of the context.
    """
    before = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT})
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


_tasks: Sequence[_Task] = ()
"""State of a worker. It is passed when the process starts: sending more than fits into the pipe of a pool's queue would
block for ever if the workers are gone (Python before 3.11.5)."""


def _begin(tasks: Sequence[_Task]) -> None:
    """Turn this process into a worker."""
    global _tasks  # this process does nothing else
    _tasks = tasks
    _end_with_parent()


def _run_at(place: int) -> Run:
    return _run(_tasks[place])


def _end_with_parent() -> None:
    """End a worker when its parent is gone, because it would wait for tasks for ever."""
    parent = parent_process()
    assert parent is not None, "a worker has a parent"

    def follow() -> None:
        parent.join()
        os._exit(1)

    threading.Thread(target=follow, daemon=True).start()


def _run(task: _Task) -> Run:
    return simulate(
        task.job.spec,
        task.setting.world(task.place, task.seed),
        InMemoryAllocator(task.job.spec.allocation),
        seed=task.seed,
        num_iterations=task.num_iterations,
    )
