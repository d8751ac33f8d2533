"""Reports what the learner does before its loop has a `Reporter`: restoring a checkpoint, or waiting for a service.

The operator renews the startup deadline whenever the stage or its fraction changes.
"""

import asyncio
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from pathlib import Path

from gvm_api import env
from gvm_api.errors import InvalidInputError
from gvm_api.outages import Outage
from gvm_api.progress import Progress
from gvm_api.spec import GVMTrainingJob
from gvm_api.status import LearnerCondition
from gvm_host.concurrency import in_background
from gvm_host.hub import HUB
from gvm_runs.directory import RunDirectory
from gvm_runs.disk.storage import StorageError
from gvm_tasks.prompts.image_downloads import RunContext, run_context
from gvm_trainer.allocation.client import AllocatorClient, AllocatorError, allocator_of
from gvm_trainer.checkpoints.mirror.layout import OWNER

_EVERY_SECONDS = 1.0


class Startup:
    """The progress of a learner that is Starting. Any thread may change it."""

    def __init__(self, job: GVMTrainingJob, learner_id: str = "") -> None:
        self._job, self._has_reported = job, False
        self.progress = Progress(
            phase="Starting", learner_id=learner_id, max_iterations=job.spec.algorithm.max_iterations
        )

    def stage(self, name: str, fraction: float | None = None) -> None:
        """Report a stage, and how much of it is complete, 0 to 1."""
        self.progress = self.progress.model_copy(update={"stage": name, "stage_fraction": fraction})

    def outage(self, service: str, *, has_worked: bool, condition: LearnerCondition | None = None) -> Outage:
        """Each attempt is a stage of its own, so that the outage's deadline applies instead of the startup's."""

        def on_trouble(message: str) -> None:
            self.stage(f"waiting for {service}, attempt {outage.num_failures + 1}" if message else "")
            troubles = {} if condition is None else {condition: message}
            self.progress = self.progress.model_copy(update={"message": message, "troubles": troubles})

        seconds = self._job.spec.run_policy.outage_seconds
        outage = Outage(service, deadline_seconds=seconds, has_worked=has_worked, on_trouble=on_trouble)
        return outage

    def mirror_outage(self, run_dir: Path) -> Outage:
        """The `outage` of the run's mirror."""
        return self.outage("the mirror", has_worked=(run_dir / OWNER).exists(), condition="Mirrored")

    @asynccontextmanager
    async def reporting(self, allocator: AllocatorClient) -> AsyncIterator[None]:
        """Report every second during the block, once there is something to say."""

        async def report() -> None:
            while True:
                await asyncio.sleep(_EVERY_SECONDS)
                if self.progress.stage or self._has_reported:
                    await self._report(allocator)

        async with in_background(report()):
            yield
        if self._has_reported:
            self.stage("")
            with suppress(TimeoutError):
                await asyncio.wait_for(self._report(allocator), 5 * _EVERY_SECONDS)

    async def _report(self, allocator: AllocatorClient) -> None:
        self._has_reported, spec = True, self._job.spec
        with suppress(AllocatorError, InvalidInputError, StorageError):  # the loop's own requests meet them again
            try:
                await allocator.progress(self.progress)
            except AllocatorError:  # on a new volume it does not know the job yet
                await allocator.register(spec.allocation, spec.algorithm.family)
                await allocator.progress(self.progress)


def load_with_progress[T](job: GVMTrainingJob, settings: env.LearnerEnv, load: Callable[[Outage], T]) -> T:
    """Call a function that reads models or data, and report outages and progress from another thread meanwhile.

    From now on, the images that this process downloads are kept in the run directory.
    """
    run = RunDirectory(settings.run_dir)
    with reported_startup(job, settings) as startup:
        run_context.set(RunContext(folder=run.images, on_progress=startup.stage, new_outage=startup.outage))
        return load(startup.outage(HUB, has_worked=run.metrics.exists()))


@contextmanager
def reported_startup(job: GVMTrainingJob, settings: env.LearnerEnv) -> Iterator[Startup]:
    """A `Startup` that another thread reports during the block."""
    startup, is_done = Startup(job, settings.learner_id), threading.Event()

    async def report() -> None:
        async with allocator_of(job, settings) as allocator, startup.reporting(allocator):
            await asyncio.to_thread(is_done.wait)

    thread = threading.Thread(target=lambda: asyncio.run(report()), name="startup")
    thread.start()
    try:
        yield startup
    finally:
        is_done.set()
        thread.join()
