"""Names of the objects created for a job, derived from its name, and the limits this puts on that name."""

import re

ALLOCATOR = "allocator"
ROLLOUT = "rollout"
LEARNER = "learner"
ROLES = (ROLLOUT, ALLOCATOR, LEARNER)
MODEL_COPY = "model-copy"
"""The pod that copies the models of other jobs before the roles start."""

_LONGEST_SUFFIX = "-allocator-token"
# Pods of an Indexed Job add "-<index>-<5 characters>" to a name that becomes a DNS label.
_POD_SUFFIX = len("-1023-abcde")
MAX_JOB_NAME = 63 - len(_LONGEST_SUFFIX) - _POD_SUFFIX
_DNS_LABEL = re.compile(r"[a-z]([-a-z0-9]*[a-z0-9])?")
_OBJECT_NAME = re.compile(r"[a-z0-9]([-.a-z0-9]{0,251}[a-z0-9])?")


def is_object_name(name: str) -> bool:
    """Whether a Kubernetes object, such as a claim, can have this name."""
    return _OBJECT_NAME.fullmatch(name) is not None


def check_job_name(name: str) -> None:
    """Raise ValueError unless the name is a DNS label that leaves room for the names of the job's objects."""
    if not _DNS_LABEL.fullmatch(name):
        raise ValueError(
            f"{name!r} is not a valid name; use lower-case letters, digits and '-', starting with a letter"
        )
    if len(name) > MAX_JOB_NAME:
        raise ValueError(f"{name!r} has {len(name)} characters; use at most {MAX_JOB_NAME}")


def child(job: str, role: str) -> str:
    """Name of a role's objects, e.g. arithmetic-rollout."""
    return f"{job}-{role}"


def learner_attempt(job: str, attempt: int) -> str:
    """Name of the Job for one attempt of the learner, from 0."""
    return f"{job}-{LEARNER}-{attempt}"


def token_secret(job: str) -> str:
    """Name of the Secret with the allocator's bearer token."""
    return f"{job}-allocator-token"


def config(job: str) -> str:
    """Name of the ConfigMap with the job file."""
    return f"{job}-job"


def defaults(job: str) -> str:
    """Name of the ConfigMap with the administrator's defaults for the job."""
    return f"{job}-defaults"


def workload(job: str) -> str:
    """Name of the job's Workload in Kueue, in the format that Kueue uses for other kinds."""
    return f"gvmtrainingjob-{job}"


def run_claim(job: str) -> str:
    """Name of the volume claim with the run directory."""
    return f"{job}-run"
