"""Where a `Job` comes from: it is submitted, or it was submitted earlier."""

import json
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from gvm_api.load import load_job, validate_job
from gvm_client.job import Job
from gvm_client.local import LocalJob


def submit(
    job: str | os.PathLike[str] | Mapping[str, Any],
    *,
    cluster: bool = False,
    namespace: str | None = None,
    run_dir: str | os.PathLike[str] | None = None,
    new: bool = False,
) -> Job:
    """Start a job, and return without waiting for it.

    Args:
        job: the path of a job file, or its content as a dictionary.
        cluster: create it in the cluster of the kubeconfig. Otherwise it runs on this machine, as with `gvm run`.
        namespace: implies `cluster`. Default: the job's own, or that of the kubeconfig's context.
        run_dir: on this machine, like `gvm run --run-dir`.
        new: on this machine, like `gvm run --new`.

    Raises:
        InvalidJobError: the job is invalid.
        JobError: it cannot start, e.g. because the cluster has a job of this name.
        ValueError: the arguments contradict each other, or there is no kubeconfig.
    """
    if isinstance(job, Mapping):
        valid = validate_job(json.loads(json.dumps(dict(job), default=_plain)))
    else:
        valid = load_job(Path(job).expanduser())
    if not cluster and namespace is None:
        return LocalJob.start(valid, run_dir=None if run_dir is None else Path(run_dir).expanduser(), new=new)
    if run_dir is not None or new:
        raise ValueError("run_dir and new are for this machine; in a cluster, give a new run another metadata.name")
    from gvm_client.cluster import JobInCluster  # Kubernetes' client is slow to load

    return JobInCluster.create(valid, namespace)


def attach(job: str | os.PathLike[str], *, cluster: bool = False, namespace: str | None = None) -> Job:
    """A job that was started earlier, in any way: by its run directory, or by its name with `cluster` or `namespace`.

    Raises:
        InvalidJobError: the directory has no run.
        JobError: the cluster has no such job.
    """
    if not cluster and namespace is None:
        return LocalJob(Path(job).expanduser())
    from gvm_client.cluster import JobInCluster  # as above

    return JobInCluster.find(os.fspath(job), namespace)


def _plain(value: Any) -> Any:
    """Paths and NumPy's numbers, of which notebooks are full."""
    if isinstance(value, os.PathLike):
        return os.fspath(value)
    if hasattr(value, "tolist"):
        return value.tolist()
    raise ValueError(f"a job cannot contain {value!r}; use text, numbers, lists and dictionaries")
