"""Takes `allocation.knownRates` from a checkpoint, so that a resumed run does not need their source."""

from collections.abc import Sequence
from pathlib import Path

from gvm_api.load import load_job
from gvm_api.spec import JobSpec
from gvm_tasks.prompts.problems import Problems
from gvm_trainer.allocation.known_rates import OTHER_RATES, RATES_FILE, KnownRates, load_known_rates
from gvm_trainer.allocation.saved_arrays import load_arrays
from gvm_trainer.checkpoints.migrations.known_rates import reloaded_rates


def rates_of_run(spec: JobSpec, checkpoint: Path | None, sets: Sequence[Problems] = ()) -> KnownRates | None:
    """The rates of a run that begins, or resumes from this checkpoint. None if the job has none.

    Raises:
        ValueError: see `load_known_rates`. Or the job now names other rates than the run started with.
    """
    if checkpoint is not None and _has_rates_for(spec, checkpoint):
        return _read(checkpoint)
    if checkpoint is not None and (reloaded := reloaded_rates(spec, checkpoint, sets)):
        return reloaded
    if (rates := load_known_rates(spec, sets=sets)) is None or checkpoint is None:
        return rates
    if (checkpoint / RATES_FILE).exists() and rates.checksum == _read(checkpoint).checksum:
        return rates
    raise ValueError(
        f"{OTHER_RATES}; change it back, or start anew with gvm run FILE --new, or as a job with another name"
    )


def _has_rates_for(spec: JobSpec, checkpoint: Path) -> bool:
    """Whether the checkpoint contains rates, and the job still names the source that they came from."""
    if not (checkpoint / RATES_FILE).exists():
        return False
    recorded = load_job(checkpoint / "job.yaml", is_recorded=True, skips_unknown=True).spec
    return recorded.allocation.known_rates == spec.allocation.known_rates


def _read(checkpoint: Path) -> KnownRates:
    arrays = load_arrays(checkpoint / RATES_FILE, "keys", "results")
    summary = f"the known rates are those in {checkpoint.name}"
    return KnownRates(keys=arrays["keys"], results=arrays["results"], summary=summary, warnings=())
