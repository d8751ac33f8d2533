"""What the kubelet and Prometheus ask of each process, read from the rendered manifests and the chart."""

from functools import cache

from cluster_in_memory import new_job
from rendered_chart import MONITORING, container, objects, of_kind

from gvm_api.load import validate_job
from gvm_operator.children import manifests
from gvm_operator.children.site import Images, cluster_site
from gvm_operator.decision.migrations import probe_change

OPERATOR = "operator"


@cache
def containers() -> dict[str, dict]:
    """The main container of each role, and the operator's."""
    job = validate_job(new_job())
    children = manifests.children(job, cluster_site(job, Images()), token="t")
    return manifests.main_containers(children) | {OPERATOR: container(objects())}


@cache
def requests_to(role: str) -> set[tuple[str, str]]:
    """The port's name and the path of every probe and scrape."""
    of_operator, of_jobs = of_kind("PodMonitor", objects({"monitoring": MONITORING}))
    scrapes = (of_operator if role == OPERATOR else of_jobs)["spec"]["podMetricsEndpoints"]
    probes = [probe["httpGet"] for key, probe in containers()[role].items() if key.endswith("Probe")]
    assert not any("httpHeaders" in probe for probe in probes)
    return {(request["port"], request["path"]) for request in (*probes, *scrapes)}


def migrated_probe() -> list[str]:
    """The command that the servers of 0.13.0 get as their liveness probe."""
    server = containers()["rollout"] | {"livenessProbe": {"httpGet": {"path": "/weight_info"}}}
    spec = {"template": {"spec": {"containers": [server]}}}
    change = probe_change({"kind": "Deployment", "metadata": {"resourceVersion": "1"}, "spec": spec})
    return change["spec"]["template"]["spec"]["containers"][0]["livenessProbe"]["exec"]["command"]
