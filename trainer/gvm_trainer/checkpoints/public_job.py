"""A run's records as checkpoints and the mirror get them: without anything in the job that may be a key."""

import json
from pathlib import Path
from typing import Any

from gvm_api import limits, yaml_format
from gvm_api.job_file.copies import public, salt_of
from gvm_runs import history as run_history

_DAMAGED = b"The run's own file was damaged, so its keys could not be hidden.\n"


def public_content(record: Path) -> bytes:
    """The content of a file in the run directory. It only differs if the file has a job with something to hide."""
    content = record.read_bytes()
    if record.name not in run_history.FILES:
        return content
    try:
        if record.name == run_history.HISTORY:
            periods = [period | {"job": _public_job(period["job"])} for period in json.loads(content)]
            return (json.dumps(periods, indent=2) + "\n").encode()
        jobs = yaml_format.load_all(content.decode(errors="replace"), max_values=2 * limits.MAX_JOB_VALUES)
        shown = list(map(_public_job, jobs))
    except ValueError, LookupError, TypeError, AttributeError:  # whoever reads the copy reports the damage
        return _DAMAGED
    return content if shown == jobs else yaml_format.dump(*shown).encode()


def _public_job(manifest: Any) -> Any:
    return public(manifest, salt=salt_of(manifest.get("spec", {})))
