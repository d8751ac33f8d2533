"""TensorBoard, Weights & Biases and MLflow, if `learner.reportTo` asks for them.

A tracker that cannot be set up is an error in the job. One that fails later is abandoned with a warning, because a run
is worth more than its plots.
"""

import logging
import threading
import uuid
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Protocol

from gvm_api.errors import SpecError
from gvm_api.iteration import IterationRecord
from gvm_api.run_directory import RunDirectory
from gvm_api.spec import GVMTrainingJob
from gvm_host.redaction import without_secrets
from gvm_trainer.disk.storage import replace_text
from gvm_trainer.records.mlflow_run import MlflowRun

logger = logging.getLogger(__name__)

_WANDB_INIT_SECONDS = 60.0
_CLOSE_SECONDS = 60.0
_STEP = "iteration"
_PRIVATE = ("env", "envFrom", "podTemplate", "volumes", "imagePullSecrets")
"""Settings of a role that may contain tokens and do not describe the training."""


class Tracker(Protocol):
    """One tracking service."""

    def log(self, figures: Mapping[str, float], iteration: int) -> None:
        """Write one iteration's values."""
        ...

    def close(self, *, has_succeeded: bool) -> None:
        """Flush and close."""
        ...


class Trackers:
    """All trackers of a run. Call `log` with every record."""

    def __init__(self, sinks: Sequence[Tracker]) -> None:
        self._sinks = list(sinks)
        self.has_succeeded = False
        """The outcome that `close` reports to the trackers."""

    def log(self, line: IterationRecord) -> None:
        """Pass a record on. A tracker that fails is not used again."""
        figures = flat_figures(line)
        for sink in list(self._sinks):
            try:
                sink.log(figures, line.iteration)
            except Exception:  # third-party clients raise all kinds of exceptions
                logger.warning("%s failed; training continues without it", type(sink).__name__, exc_info=True)
                self._sinks.remove(sink)

    def close(self) -> None:
        """Flush all trackers. This takes at most a minute, because an upload that hangs must not hold GPUs."""
        thread = threading.Thread(target=self._close_all, name="trackers", daemon=True)
        thread.start()
        thread.join(_CLOSE_SECONDS)
        if thread.is_alive():
            logger.warning(
                "the trackers in learner.reportTo did not finish within %g s and were abandoned", _CLOSE_SECONDS
            )

    def _close_all(self) -> None:
        for sink in self._sinks:
            try:
                sink.close(has_succeeded=self.has_succeeded)
            except Exception:  # as above
                logger.warning("%s did not close cleanly", type(sink).__name__, exc_info=True)


def open_trackers(job: GVMTrainingJob, run_dir: Path, *, first_iteration: int = 0) -> Trackers:
    """Open the trackers that the job names. `first_iteration` is the next one that they will receive.

    Raises:
        ValueError: a tracker is not installed or not configured.
    """
    make: dict[str, Callable[[], Tracker]] = {
        "tensorboard": lambda: TensorBoard(job, run_dir, first_iteration),
        "wandb": lambda: WeightsAndBiases(job, run_dir),
        "mlflow": lambda: _mlflow(job, run_dir),
    }
    sinks: list[Tracker] = []
    for name in job.spec.learner.report_to:
        try:
            sinks.append(make[name]())
        except (_UnreachableError, OSError) as error:  # a full disk is not an error in the job
            logger.warning("learner.reportTo: %s cannot be opened (%s); training continues without it", name, error)
    return Trackers(sinks)


def _missing_package_error(package: str) -> ValueError:
    return SpecError(
        "spec.learner.reportTo",
        f"{package} is not installed where the learner runs",
        "run gvm setup, or in a cluster use a learner's image that has it (docs/container-images.md)",
    )


class TensorBoard:
    """Event files in RUN_DIR/tensorboard."""

    def __init__(self, job: GVMTrainingJob, run_dir: Path, first_iteration: int) -> None:
        try:
            from torch.utils.tensorboard import SummaryWriter
        except ImportError as error:
            raise _missing_package_error("tensorboard") from error
        self._writer = SummaryWriter(
            RunDirectory(run_dir).tensorboard,
            flush_secs=10,
            purge_step=first_iteration or None,  # replaces the values of repeated iterations
        )
        self._writer.add_text("job", f"{job.metadata.namespace}/{job.metadata.name}", 0)

    def log(self, figures: Mapping[str, float], iteration: int) -> None:
        """Write one scalar per value."""
        for name, value in figures.items():
            self._writer.add_scalar(name, value, iteration)

    def close(self, *, has_succeeded: bool) -> None:  # noqa: ARG002 (event files have no result)
        """Flush."""
        self._writer.close()


class _UnreachableError(Exception):
    """The tracker's service does not respond, which is no reason to reject the run."""


class WeightsAndBiases:
    """A W&B run that a resumed learner continues. W&B's own variables (WANDB_API_KEY, …) are set in learner.env."""

    def __init__(self, job: GVMTrainingJob, run_dir: Path) -> None:
        try:
            import wandb
        except ImportError as error:
            raise _missing_package_error("wandb") from error
        settings = wandb.Settings(init_timeout=_WANDB_INIT_SECONDS, console="off", silent=True)
        try:
            self._run = wandb.init(
                dir=run_dir,
                id=_run_id(run_dir / "wandb-id"),
                resume="allow",
                name=job.metadata.name,
                config=public_settings(job),
                settings=settings,
            )
        except (wandb.errors.UsageError, wandb.errors.AuthenticationError) as error:
            raise SpecError(
                "spec.learner.reportTo",
                f"wandb cannot start ({error})",
                "put WANDB_API_KEY into spec.learner.env, or WANDB_MODE: offline",
            ) from error
        except Exception as error:  # as above, and network errors
            raise _UnreachableError(f"W&B does not answer: {error}") from error
        self._run.define_metric("*", step_metric=_STEP)

    def log(self, figures: Mapping[str, float], iteration: int) -> None:
        """Write one entry per iteration. W&B's steps must increase, although a resumed run repeats some iterations."""
        self._run.log({**figures, _STEP: iteration})

    def close(self, *, has_succeeded: bool) -> None:
        """Finish the run."""
        self._run.finish(exit_code=0 if has_succeeded else 1)


def _mlflow(job: GVMTrainingJob, run_dir: Path) -> Tracker:
    try:
        return MlflowRun(job.metadata.name, dict(_leaves(public_settings(job), ".")), run_dir / "mlflow-id")
    except ImportError as error:
        raise _missing_package_error("mlflow") from error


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
    spec = without_secrets(job.spec.model_dump(mode="json", by_alias=True, exclude_none=True))
    return {
        section: {key: value for key, value in part.items() if key not in _PRIVATE} if isinstance(part, dict) else part
        for section, part in spec.items()
    }


def _run_id(path: Path) -> str:
    if not path.exists():
        replace_text(path, uuid.uuid4().hex)
    return path.read_text().strip()
