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
