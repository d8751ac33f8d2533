"""TensorBoard, Weights & Biases and MLflow, if `learner.reportTo` asks for them.

Wrong settings of a tracker are an error at a run's first start. Later no tracker ends the run, because a run is worth
more than its plots. Going back moves the trackers' files away, so that each starts a new run.
"""

import itertools
import logging
import threading
import time
import uuid
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

from gvm_api.errors import SpecError
from gvm_api.iteration import IterationRecord
from gvm_api.job_file.copies import public
from gvm_api.spec import GVMTrainingJob
from gvm_runs.directory import RunDirectory
from gvm_runs.disk.storage import replace_text
from gvm_runs.rewind import annotation_of
from gvm_trainer.records.mlflow_run import MlflowRun
from gvm_trainer.records.tracker_feed import Entry, Feed, TrackerRun, error_text

logger = logging.getLogger(__name__)

_WANDB_INIT_SECONDS = 60.0
_CLOSE_SECONDS = 60.0
_STEP = "iteration"
_PRIVATE = ("env", "envFrom", "podTemplate", "volumes", "imagePullSecrets")
"""Settings of a role that may contain tokens and do not describe the training."""


class Trackers:
    """All trackers of a run. Call `log` with every record."""

    def __init__(self, sinks: Sequence[Feed]) -> None:
        self._sinks = list(sinks)
        self.has_succeeded = False
        """The outcome that `close` reports to the trackers."""

    def log(self, line: IterationRecord) -> None:
        """Pass a record on."""
        figures = flat_figures(line)
        for sink in self._sinks:
            sink.log(figures, line.iteration)

    def close(self) -> None:
        """Flush all trackers. This takes at most a minute, because an upload that hangs must not hold GPUs."""
        deadline, outcome = time.monotonic() + _CLOSE_SECONDS, {"has_succeeded": self.has_succeeded}
        threads = [threading.Thread(target=sink.close, kwargs=outcome, daemon=True) for sink in self._sinks]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join(deadline - time.monotonic())
        if any(thread.is_alive() for thread in threads):
            logger.warning(
                "the trackers in learner.reportTo did not finish within %g s and were abandoned", _CLOSE_SECONDS
            )


def open_trackers(
    job: GVMTrainingJob, run_dir: Path, *, first_iteration: int = 0, on_trouble: Callable[[str], None] = lambda _: None
) -> Trackers:
    """Open the trackers that the job names.

    Args:
        first_iteration: the next one that they will receive; 0 if the run has no checkpoint.
        on_trouble: called from any thread with what is wrong with them, or with an empty string.

    Raises:
        SpecError: the run has only just begun, and a tracker is not installed or not configured.
    """
    new_id, attempts = uuid.uuid4().hex, itertools.count()
    runs: dict[str, Callable[[], TrackerRun]] = {
        "tensorboard": partial(TensorBoard, job, run_dir, first_iteration),
        "wandb": lambda: WeightsAndBiases(job, run_dir, new_id, is_retry=next(attempts) > 0),
        "mlflow": lambda: MlflowRun(job.metadata.name, dict(_leaves(public_settings(job), ".")), run_dir / "mlflow-id"),
    }
    troubles: dict[str, str] = dict.fromkeys(job.spec.learner.report_to, "")

    def open_run(name: str) -> TrackerRun:
        try:
            return runs[name]()
        except ImportError as error:
            raise SpecError(
                "spec.learner.reportTo",
                f"{name} is not installed where the learner runs",
                "run gvm setup, or in a cluster use a learner's image that has it (docs/container-images.md)",
            ) from error

    def note(name: str, trouble: str) -> None:
        troubles[name] = trouble
        on_trouble("; ".join(filter(None, troubles.values())))

    def earlier() -> list[Entry]:
        lines = RunDirectory(run_dir).read_metrics().records if first_iteration else []
        kept = (line for line in lines if line.iteration < first_iteration)
        return [Entry(flat_figures(line), line.iteration, line.time or time.time()) for line in kept]

    feed = partial(Feed, earlier=earlier, may_refuse=not (first_iteration or annotation_of(job)))
    return Trackers([feed(name, partial(open_run, name), on_trouble=partial(note, name)) for name in troubles])


class TensorBoard:
    """Event files in RUN_DIR/tensorboard."""

    def __init__(self, job: GVMTrainingJob, run_dir: Path, first_iteration: int) -> None:
        from torch.utils.tensorboard import SummaryWriter

        folder = RunDirectory(run_dir).tensorboard
        self.is_new = not any(folder.glob("*"))
        # The purge replaces the values of repeated iterations.
        self._writer = SummaryWriter(folder, flush_secs=10, purge_step=first_iteration)
        self._writer.add_text("job", f"{job.metadata.namespace}/{job.metadata.name}", 0)

    def send(self, entry: Entry) -> None:
        """Write one scalar per value."""
        for name, value in entry.figures.items():
            self._writer.add_scalar(name, value, entry.iteration, entry.time)

    def finish(self, *, has_succeeded: bool) -> None:  # noqa: ARG002 (event files have no result)
        """Flush."""
        self._writer.close()


class WeightsAndBiases:
    """A W&B run that a resumed learner continues. W&B's own variables (WANDB_API_KEY, …) are set in learner.env."""

    def __init__(self, job: GVMTrainingJob, run_dir: Path, new_id: str, *, is_retry: bool) -> None:
        import wandb

        if is_retry:  # W&B's service holds the ID of a failed attempt as in use
            with suppress(SystemExit):  # raised if the service has crashed
                wandb.teardown()
        id_file = run_dir / "wandb-id"
        self.is_new = not id_file.exists()
        settings = wandb.Settings(init_timeout=_WANDB_INIT_SECONDS, console="off", silent=True)
        try:
            self._run = wandb.init(
                dir=run_dir,
                id=new_id if self.is_new else id_file.read_text().strip(),
                resume="allow",
                name=job.metadata.name,
                config=public_settings(job),
                settings=settings,
            )
        except (wandb.errors.UsageError, wandb.errors.AuthenticationError) as error:
            raise SpecError(
                "spec.learner.reportTo",
                f"wandb cannot start ({error_text(error)})",
                "put WANDB_API_KEY into spec.learner.env, or WANDB_MODE: offline",
            ) from None  # the error may contain the key
        if self.is_new:
            replace_text(id_file, new_id)
        self._run.define_metric("*", step_metric=_STEP)

    def send(self, entry: Entry) -> None:
        """Write one entry per iteration. W&B's steps must increase, although a resumed run repeats some iterations."""
        self._run.log({**entry.figures, _STEP: entry.iteration})

    def finish(self, *, has_succeeded: bool) -> None:
        """Finish the run."""
        self._run.finish(exit_code=0 if has_succeeded else 1)


def flat_figures(line: IterationRecord) -> dict[str, float]:
    """The numbers in a record by grouped names: train/loss, eval/SET/accuracy, seconds/STAGE, cost/PART.

    Example:
        {"iteration": 1, "loss": 0.5, "eval": {"heldout": {"accuracy": 0.9}}} →
        {"train/loss": 0.5, "eval/heldout/accuracy": 0.9}
    """
    recorded = line.model_dump(exclude_unset=True, exclude={"iteration", "time"})
    if line.sft and line.sft.losses:
        recorded["sft"]["loss"] = line.sft.losses[-1]
    grouped = {key if isinstance(value, dict) else f"train/{key}": value for key, value in recorded.items()}
    return {key: float(value) for key, value in _leaves(grouped, "/") if isinstance(value, int | float)}


def _leaves(nested: Mapping[str, Any], separator: str) -> Iterator[tuple[str, Any]]:
    for key, value in nested.items():
        if isinstance(value, Mapping):
            yield from ((f"{key}{separator}{path}", leaf) for path, leaf in _leaves(value, separator))
        else:
            yield key, value


def public_settings(job: GVMTrainingJob) -> dict[str, Any]:
    """The spec without anything that may contain a secret."""
    spec = public(job.spec.model_dump(mode="json", by_alias=True, exclude_none=True), "spec")
    return {
        section: {key: value for key, value in part.items() if key not in _PRIVATE} if isinstance(part, dict) else part
        for section, part in spec.items()
    }
