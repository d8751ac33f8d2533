"""Addresses, paths and images that differ between a cluster and a single machine."""

from dataclasses import dataclass, field, replace

from gvm_api import names
from gvm_api.job_models import RUN_DIR as RUN_DIR
from gvm_api.spec import GVMTrainingJob
from gvm_operator.children.placement import AccessModes

PORT = 8000
WEIGHTS_PORT = 8001
RENDEZVOUS_PORT = 29500
FIRST_SERVER_PORT = 8100
"""Servers in the learner's pod listen on this port and the following ones."""
JOB_DIR = "/gvm/job"
CODE_DIR = "/gvm/code"
JOB_FILE_NAME = "job.yaml"


@dataclass(frozen=True, kw_only=True, slots=True)
class Images:
    """Default container images of the roles, and how pods pull them."""

    rollout: str = "gvm-rollout:0.15.0"
    allocator: str = "gvm-allocator:0.15.0"
    learner: str = "gvm-trainer:0.15.0"
    rollout_cuda: str = "gvm-cuda:0.15.0"
    learner_cuda: str = "gvm-cuda:0.15.0"
    pull_policy: str = ""
    """imagePullPolicy for jobs that do not set it. Empty: Kubernetes' default."""
    pull_secrets: tuple[str, ...] = ()
    """Names of Secrets for private registries, in the job's namespace."""

    def for_job(self, job: GVMTrainingJob) -> Images:
        """These images, with CUDA for the roles that request GPUs."""
        rollout = self.rollout_cuda if job.spec.rollout.resources.num_gpus else self.rollout
        on_cpus = self.rollout if job.spec.rollout.colocate else self.learner  # the trainer's image has no vLLM
        learner = self.learner_cuda if job.spec.learner.resources.num_gpus else on_cpus
        return replace(self, rollout=rollout, learner=learner)


@dataclass(frozen=True, kw_only=True, slots=True)
class Site:
    """Where the processes of a job find each other.

    Example:
        in a cluster rollout_urls is ("dns+http://arithmetic-rollout.default.svc:8000",); on one machine with two
        servers it is ("http://127.0.0.1:41001", "http://127.0.0.1:41002").
    """

    allocator_url: str
    rollout_urls: tuple[str, ...]
    weights_host: str
    weights_port: int
    rendezvous_host: str
    rendezvous_port: int
    run_dir: str
    job_file: str
    termination_log: str = "/dev/termination-log"
    """File to which a container writes its final message, by default that of Kubernetes."""
    images: Images = field(default_factory=Images)
    has_pods: bool = False
    """False on a single machine, where the user's files and the logs need no mounts."""
    sets_user_id: bool = True
    """False if the cluster assigns user and group IDs, as OpenShift does."""
    access_modes: AccessModes = field(default_factory=dict)
    """The access modes of the job's existing claims, by which its pods are placed."""


def cluster_site(job: GVMTrainingJob, images: Images, *, attempt: int = 0, sets_user_id: bool = True) -> Site:
    """Service names as addresses, and paths as mounted into the pods. `attempt` is the number of the learner's Job."""
    name, namespace = job.metadata.name, job.metadata.namespace
    # Host name of an Indexed Job's first pod.
    first_learner = f"{names.learner_attempt(name, attempt)}-0.{names.child(name, names.LEARNER)}.{namespace}.svc"
    servers = [f"dns+http://{names.child(name, names.ROLLOUT)}.{namespace}.svc:{PORT}"]
    if job.spec.rollout.colocate:
        first_learner = "127.0.0.1"
        servers = [f"http://127.0.0.1:{FIRST_SERVER_PORT + index}" for index in range(job.spec.rollout.replicas)]
    return Site(
        allocator_url=f"http://{names.child(name, names.ALLOCATOR)}.{namespace}.svc:{PORT}",
        rollout_urls=tuple(servers),
        weights_host=first_learner,
        weights_port=WEIGHTS_PORT,
        rendezvous_host=first_learner,
        rendezvous_port=RENDEZVOUS_PORT,
        run_dir=f"{RUN_DIR}/{name}",  # several jobs may use the same claim
        job_file=f"{JOB_DIR}/{JOB_FILE_NAME}",
        images=images.for_job(job),
        has_pods=True,
        sets_user_id=sets_user_id,
    )
