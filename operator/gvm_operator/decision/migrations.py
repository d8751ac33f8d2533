"""Changes to the objects of a running job that cannot wait until its learner restarts. Pure."""

from gvm_api import env
from gvm_operator.decision.observed import Manifest

_GUARDED_PATH = "/weight_info"
_ASK_WITH_TOKEN = f"""\
import http.client, os, sys
server = http.client.HTTPConnection("{env.LOOPBACK}", int(os.environ["{env.PORT}"]))
server.request("GET", "{_GUARDED_PATH}", headers={{"Authorization": "Bearer " + os.environ["{env.ALLOCATOR_TOKEN}"]}})
sys.exit(server.getresponse().status != 200)
"""


def probe_change(child: Manifest) -> Manifest:
    """The change that keeps Kubernetes from killing the servers of 0.13.0, whose liveness probe lacks the token.

    They keep their image, which suits the running learner. It has no open route that needs the engine, so the probe
    takes the token from the container.
    """
    if child["kind"] != "Deployment":
        return {}
    before = child["spec"]["template"]["spec"]["containers"]
    after = [_with_token_in_probe(container) for container in before]
    if after == before:
        return {}
    # A patch replaces the whole list, which must not have changed since.
    metadata = {"resourceVersion": child["metadata"]["resourceVersion"]}
    return {"metadata": metadata, "spec": {"template": {"spec": {"containers": after}}}}


def _with_token_in_probe(container: Manifest) -> Manifest:
    probe = dict(container.get("livenessProbe") or {})
    request = probe.pop("httpGet", {})
    demands_token = any(entry["name"] == env.ALLOCATOR_TOKEN for entry in container.get("env") or ())
    if not demands_token or request.get("path") != _GUARDED_PATH or request.get("httpHeaders"):
        return container
    return {**container, "livenessProbe": {**probe, "exec": {"command": ["python", "-IS", "-c", _ASK_WITH_TOKEN]}}}
