"""Where a `Job` comes from: it is submitted, or it was submitted earlier."""

import json
import os
import warnings
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from gvm_api.load import load_job, validate_job
from gvm_api.spec import GVMTrainingJob
from gvm_cli.records.cluster_session import ClusterFilesError
from gvm_cli.upload.copying import upload_code
from gvm_client.job import Job, JobError
from gvm_client.local import LocalJob


def submit(
    job: str | os.PathLike[str] | Mapping[str, Any] | GVMTrainingJob,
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
    valid = job if isinstance(job, GVMTrainingJob) else _load_and_validate(job)
    if not cluster and namespace is None:
        return LocalJob.start(valid, run_dir=None if run_dir is None else Path(run_dir).expanduser(), new=new)
    if run_dir is not None or new:
        raise ValueError("run_dir and new are for this machine; in a cluster, give a new run another metadata.name")
    from gvm_client.cluster import JobInCluster  # Kubernetes' client is slow to load

    for warning in code_warnings(valid):
        warnings.warn(warning, stacklevel=2)
    return JobInCluster.create(valid, namespace)


def code_warnings(job: GVMTrainingJob) -> Iterator[str]:
    """A warning if a job for a cluster does not say how its code gets there."""
    if (code := job.spec.code) is not None and not (code.config_map or code.volume or job.spec.learner.image):
        yield (
            f"spec.code.path: no pod will have the folder {code.path!r}, unless it is in the learner's image; name a "
            "claim in code.volume, and upload the folder first (gvm upload, or gvm_client.upload)"
        )


def upload(
    job: str | os.PathLike[str] | Mapping[str, Any],
    *,
    namespace: str | None = None,
    size: str | None = None,
    delete: bool = False,
) -> None:
    """Copy the folder `spec.code.path` to the claim in `spec.code.volume`, like `gvm upload`. Call it before `submit`.

    Args:
        job: the path of a job file, or its content as a dictionary.
        namespace: by default the job's own, or that of the kubeconfig's context.
        size: of the claim if it has to be created, e.g. 50Gi. By default twice that of the folder.
        delete: also delete the files that only the claim has.

    Raises:
        InvalidJobError: the job is invalid.
        JobError: the cluster refuses something, or the transfer fails.
        ValueError: the job names no claim, or the folder cannot be read.
    """
    try:
        _, remark = upload_code(_load_and_validate(job), namespace, size=size, deletes=delete)
    except ClusterFilesError as error:
        raise JobError(str(error)) from error
    if remark:
        warnings.warn(f"{remark}; delete=True removes them", stacklevel=2)


def attach(job: str | os.PathLike[str], *, cluster: bool = False, namespace: str | None = None) -> Job:
    """A job that was started earlier, in any way: by its run directory, or by its name with `cluster` or `namespace`.

    Raises:
        InvalidJobError: the directory has no run.
        JobError: the cluster has no such job, and no claim that it has left.
    """
    if not cluster and namespace is None:
        return LocalJob(Path(job).expanduser())
    from gvm_client.cluster import JobInCluster  # as above

    return JobInCluster.find(os.fspath(job), namespace)


def _load_and_validate(job: str | os.PathLike[str] | Mapping[str, Any]) -> GVMTrainingJob:
    if isinstance(job, Mapping):
        return validate_job(json.loads(json.dumps(dict(job), default=_to_json)))
    return load_job(Path(job).expanduser())


def _to_json(value: Any) -> Any:
    """The JSON form of paths and NumPy numbers, which are common in notebooks."""
    if isinstance(value, os.PathLike):
        return os.fspath(value)
    if hasattr(value, "tolist"):
        return value.tolist()
    raise ValueError(f"a job cannot contain {value!r}; use text, numbers, lists and dictionaries")
