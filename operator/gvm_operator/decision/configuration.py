"""The operator's settings, as its decisions see them."""

from dataclasses import dataclass, field, replace

from gvm_api.spec import GVMTrainingJob
from gvm_operator.children.defaults import JobDefaults
from gvm_operator.children.network import Neighbours
from gvm_operator.children.site import Images, Site, cluster_site
from gvm_operator.decision.observed import Observed
from gvm_operator.decision.own_namespace import Credentials


@dataclass(frozen=True, kw_only=True, slots=True)
class Operator:
    """The parts of the operator's configuration that affect a job's children."""

    images: Images
    neighbours: Neighbours | None
    """Who may connect to the jobs' pods. If None, no NetworkPolicies are created."""
    guarded_namespace: str = ""
    """The operator's own namespace, in which only jobs run that cannot reach its `credentials`."""
    credentials: Credentials = field(default_factory=Credentials)
    serves_queues: bool = False
    """Whether jobs that name a queue wait until Kueue admits them."""
    requires_queue: bool = False
    """Whether jobs that name no queue are refused."""
    sets_user_id: bool = True
    """See `Site.sets_user_id`."""
    lost_node_seconds: int = 300
    """How long to wait for a node that does not respond before its pods are force-deleted. 0: for ever."""
    job_defaults: JobDefaults = field(default_factory=JobDefaults)
    job_defaults_problem: str = ""
    """Why the chart's jobDefaults cannot be used. Jobs that have started go on with theirs, and new ones wait."""

    def site(self, job: GVMTrainingJob, observed: Observed, attempt: int = 0) -> Site:
        """Addresses, paths and images of a job's pods."""
        site = cluster_site(job, self.images, attempt=attempt, sets_user_id=self.sets_user_id)
        return replace(site, access_modes=observed.access_modes)
