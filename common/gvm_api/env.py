"""The environment variables that tell a process its addresses and paths.

The operator and the local runner set them, and the processes read them. There is no other configuration between them.
"""

import os
import tempfile
from dataclasses import dataclass, field
from pathlib import Path

JOB_FILE = "GVM_JOB_FILE"
RUN_DIR = "GVM_RUN_DIR"
ALLOCATOR_URL = "GVM_ALLOCATOR_URL"
ALLOCATOR_TOKEN = "GVM_ALLOCATOR_TOKEN"
"""The job's token, which the servers demand too."""
PAGE_TOKEN = "GVM_PAGE_TOKEN"
"""A further token that only reads, with which `gvm run` keeps the address of a run's live page."""
ROLLOUT_URLS = "GVM_ROLLOUT_URLS"
HOST = "GVM_HOST"
PORT = "GVM_PORT"
NAMESPACE = "GVM_NAMESPACE"
RENDEZVOUS_HOST = "GVM_RENDEZVOUS_HOST"
RENDEZVOUS_PORT = "GVM_RENDEZVOUS_PORT"
WEIGHTS_HOST = "GVM_WEIGHTS_HOST"
WEIGHTS_PORT = "GVM_WEIGHTS_PORT"
TERMINATION_LOG = "GVM_TERMINATION_LOG"
LEARNER_ID = "GVM_LEARNER_ID"
CODE_DIR = "GVM_CODE_DIR"
"""Where `spec.code` is mounted. Only set in pods."""
CODE_PATH = "GVM_CODE_PATH"
"""`spec.code.path` as the job has it. Paths below it name the user's files."""
WORKER_PATH = "GVM_WORKER_PATH"
"""The folder of `spec.code`, from which workers import modules, and the learner only a loss or an advantage."""
LOG_DIR = "GVM_LOG_DIR"
"""Where a learner keeps a copy of its output. Only set in pods, because `gvm run` keeps the output itself."""
CACHE_DIR = "GVM_CACHE_DIR"
"""Where a learner keeps compiled kernels and downloaded models for its next attempt. Only set in pods."""
WEIGHTS_DIR = "GVM_WEIGHTS_DIR"
"""Where weights are kept during a sync. Only set in pods, with `weightSync.medium: Memory`."""
SERVER_COMMAND = "GVM_SERVER_COMMAND"
"""A server's command as a JSON list, without its address. Only set in a learner's pod that also runs the servers."""
FOR_SERVERS = "GVM_FOR_SERVERS_"
"""In such a pod, the prefix of variables that only the servers get, under the rest of their name."""
MODELS_TO_COPY = "GVM_MODELS_TO_COPY"
"""For the pod that copies the models of other jobs: their paths in the job, and where they are mounted, as JSON."""

LOOPBACK = "127.0.0.1"
"""The address of processes that only others on the same machine, or in the same pod, may reach."""

INVALID_INPUT = "InvalidInput: "
"""Start of the final message of a learner that cannot use its input. A restart would not help."""
STORAGE_UNUSABLE = "StorageUnusable: "
"""Start of the final message of a learner that cannot write to its run directory. A restart would not help either."""
SERVER_ERROR = "ServerError: "
"""Start of the final message of a learner that has given up on its servers. Its own node may be healthy."""
SUCCEEDED = "Succeeded: "
"""Start of the final message of a learner that has finished. Its last `progress.Progress` follows as JSON."""
STOPPED = "stopped; the run will "
"""Start of the final message of a learner that was asked to stop. `RunDirectory.resumption` follows."""
SAVED_PROGRESS = "\nProgress: "
"""Marks the last line of that message: the `progress.Progress` of the checkpoint, as JSON."""
NOT_READY = "NotReady: "
"""Marks the log lines of a learner that waits for its servers. The allocator may not accept its progress yet."""


@dataclass(frozen=True, kw_only=True, slots=True)
class LearnerEnv:
    """The environment variables of the learner's rank 0."""

    job_file: Path
    run_dir: Path
    allocator_url: str
    allocator_token: str = field(repr=False)
    rollout_urls: tuple[str, ...]
    """Servers; `dns+http://name:port` stands for every address of the name."""
    weights_host: str
    """Address under which the servers reach this process."""
    weights_port: int
    host: str
    """Address on which /metrics is served."""
    port: int
    learner_id: str
    """Distinguishes this learner from earlier ones, and is part of its reports."""


def require(name: str) -> str:
    """The value of an environment variable. Raises ValueError if it is unset or empty."""
    value = os.environ.get(name, "")
    if not value:
        raise ValueError(f"environment variable {name} is not set; start this process with `gvm run` or the operator")
    return value


def require_port(name: str) -> int:
    """Like `require`, for a variable that must be a port number."""
    value = require(name)
    if not value.isdecimal() or not 0 < int(value) < 2**16:
        raise ValueError(f"environment variable {name} is {value!r}; set it to a port number from 1 to 65535")
    return int(value)


def learner_env() -> LearnerEnv:
    """Read the learner's environment. Raises like `require_port`."""
    return LearnerEnv(
        job_file=Path(require(JOB_FILE)),
        run_dir=Path(require(RUN_DIR)),
        allocator_url=require(ALLOCATOR_URL),
        allocator_token=require(ALLOCATOR_TOKEN),
        rollout_urls=tuple(require(ROLLOUT_URLS).split(",")),
        weights_host=require(WEIGHTS_HOST),
        weights_port=require_port(WEIGHTS_PORT),
        host=require(HOST),
        port=require_port(PORT),
        learner_id=require(LEARNER_ID),
    )


def on_loopback(*, nccl: bool = True) -> dict[str, str]:
    """Variables that keep Gloo, and optionally NCCL, from listening on the machine's address. Neither takes a token."""
    return {"GLOO_SOCKET_IFNAME": "lo"} | ({"NCCL_SOCKET_IFNAME": "lo"} if nccl else {})


def authorization() -> dict[str, str]:
    """The header with the job's token, for requests to its servers. Empty in a process that belongs to no job."""
    token = os.environ.get(ALLOCATOR_TOKEN)
    return {"Authorization": f"Bearer {token}"} if token else {}


def weights_dir() -> Path:
    """Where weights are kept during a sync. By default that is TMPDIR."""
    return Path(os.environ.get(WEIGHTS_DIR) or tempfile.gettempdir())
