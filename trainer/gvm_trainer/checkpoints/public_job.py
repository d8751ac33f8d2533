"""A run's records as checkpoints and the mirror get them: without the keys that were written into the job."""

import json
from pathlib import Path

from gvm_api import limits, yaml_format
from gvm_api.keys import without_keys
from gvm_runs import history as run_history


def public_content(record: Path) -> bytes:
    """The content of a file in the run directory. It only differs if the file has a job with a key."""
    content = record.read_bytes()
    if record.name not in run_history.FILES:
        return content
    text, is_json = content.decode(errors="replace"), record.name == run_history.HISTORY
    try:
        jobs = json.loads(text) if is_json else yaml_format.load_all(text, max_values=2 * limits.MAX_JOB_VALUES)
    except ValueError:  # whoever reads it reports the damage
        return str(without_keys(text)).encode()
    if (shown := without_keys(jobs)) == jobs:
        return content
    return (json.dumps(shown, indent=2) + "\n" if is_json else yaml_format.dump(*shown)).encode()
