"""What the run directories of earlier releases leave unsaid."""

from collections.abc import Iterable, Mapping
from pathlib import Path

from gvm_api.iteration import IterationRecord
from gvm_api.load import recorded_manifest, validate_job
from gvm_api.migrations import first_release
from gvm_api.migrations.jobs import upgraded_job
from gvm_api.spec import GVMTrainingJob


def job_as_it_ran(job: GVMTrainingJob, file: Path, checkpoints: Iterable[Path]) -> GVMTrainingJob:
    """The job in this file. Release 0.2.0 wrote its own defaults into that of a run of 0.1.0, and then failed."""
    if job.spec.allocation.selects and any((path / first_release.RANKS).exists() for path in checkpoints):
        return validate_job(upgraded_job(first_release.as_it_ran(recorded_manifest(file))), is_recorded=True)
    return job


def episode_events(line: IterationRecord) -> Mapping[str, int]:
    """A record's `episode_events`. Before `episode_failed` was counted, only the message told of such episodes."""
    has_failed = (line.unjudged_message or "").startswith("environment: ")
    return {"episode_failed": line.num_samples - line.num_judged if has_failed else 0} | (line.episode_events or {})


def accounting_conflict(last_records: Mapping[Path, IterationRecord]) -> str:
    """Why the priced tokens of these runs cannot be compared. Empty if they were all counted in the same way."""
    priced = {run: line for run, line in last_records.items() if line.work_total is not None}
    earlier = [str(run) for run, line in priced.items() if line.accounting is None]
    difference = "releases before 0.8.0 count a shared prefix again for every prompt and response"
    return f"{difference}, and such a release started {', '.join(earlier)}" if 0 < len(earlier) < len(priced) else ""


def last_good_checkpoint(line: IterationRecord, *, last_good: int, every: int) -> int | None:
    """A record's `last_good_checkpoint`. Before it was recorded, checkpoints came at a fixed interval."""
    return line.last_good_checkpoint if line.has_collapsed else last_good - last_good % every or None


def saved_despite_tie(lines: Iterable[IterationRecord]) -> set[int]:
    """The iterations whose model was saved if it only equalled the best. None were before scores had fingerprints."""
    return {line.iteration for line in lines if any(score.fingerprint for score in line.scores.values())}
