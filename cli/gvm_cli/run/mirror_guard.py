"""Keeps a new run from continuing an earlier one, which its learner would restore from the mirror."""

import asyncio
import os
from pathlib import Path

from gvm_api.errors import SpecProblem
from gvm_api.load import InvalidJobError
from gvm_api.spec import GVMTrainingJob
from gvm_api.spec.mirror import MirrorSpec
from gvm_cli.run.processes import expand
from gvm_cli.terminal import invalid_job
from gvm_runs.directory import RunDirectory

_FIELD, _FIX = "spec.storage.mirror.url", "give the new run its own url"


def check_not_shared(job: GVMTrainingJob, *, beside: Path) -> None:
    """Refuse the mirror of a run in a neighbouring directory. The new run would also write over that one's copy."""
    if (mirror := job.spec.storage.mirror) is None or not beside.parent.is_dir():
        return
    for earlier in sorted(beside.parent.iterdir()):
        other = _mirror_of(RunDirectory(earlier))
        if other and (other.url.rstrip("/"), other.endpoint) == (mirror.url.rstrip("/"), mirror.endpoint):
            fault = f"{mirror.url!r} holds the run in {earlier}, which a new run would continue"
            raise invalid_job(_FIELD, fault, _FIX)


def _mirror_of(run: RunDirectory) -> MirrorSpec | None:
    try:
        return run.read_job().spec.storage.mirror if run.find_checkpoints() else None
    except InvalidJobError, OSError:  # not a run
        return None


def check_has_no_run(job: GVMTrainingJob) -> None:
    """Refuse `--new` unless the mirror is known to have no checkpoint."""
    from gvm_trainer.checkpoints.mirror import bucket, layout  # needs the learner's packages

    if (mirror := job.spec.storage.mirror) is None:
        return
    own = dict(os.environ)
    try:  # the store's client reads the environment, which has to be the learner's
        for entry in job.spec.learner.env:
            if "value" in entry:
                os.environ[entry["name"]] = expand([entry["value"]], os.environ)[0]
        checkpoints = layout.complete_checkpoints(asyncio.run(bucket.open_bucket(mirror).sizes()))
    except bucket.MirrorError as error:
        fault = f"{error.cause}, so --new cannot tell whether it holds a run"
        raise invalid_job(_FIELD, fault, "check the url and the credentials") from None
    except ValueError as error:
        raise InvalidJobError([SpecProblem.of(error)]) from None
    finally:
        os.environ.clear()
        os.environ.update(own)
    if checkpoints:
        fault = f"{mirror.url!r} holds a run with a checkpoint of iteration {checkpoints[-1]}"
        raise invalid_job(_FIELD, fault, f"{_FIX}, or leave out --new to continue that one")
