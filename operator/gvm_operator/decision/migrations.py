"""What the jobs and objects of earlier releases need, so that an upgrade does not disturb them. Pure."""

from dataclasses import replace

from gvm_api import env
from gvm_api.errors import SpecProblem
from gvm_api.migrations.continuing import successions
from gvm_api.migrations.filled_in import LEFT_TO_THE_RUN
from gvm_api.migrations.retired import found_at
from gvm_api.paths import value_at
from gvm_api.spec import GVMTrainingJob
from gvm_operator.decision.dropped_keys import last_applied
from gvm_operator.decision.observed import Manifest, Observed

_GUARDED_PATH = "/weight_info"
_ASK_WITH_TOKEN = f"""\
import http.client, os, sys
server = http.client.HTTPConnection("{env.LOOPBACK}", int(os.environ["{env.PORT}"]))
server.request("GET", "{_GUARDED_PATH}", headers={{"Authorization": "Bearer " + os.environ["{env.ALLOCATOR_TOKEN}"]}})
sys.exit(server.getresponse().status != 200)
"""


def conversion_warnings(manifest: Manifest, job: GVMTrainingJob) -> list[SpecProblem]:
    """The `successions` of a job in a cluster, whose running learner an upgrade does not replace."""
    unless = "unless its learner is still of an earlier release"
    return [replace(each, reason=f"{each.reason}, {unless}") for each in successions(manifest, job)]


def former_default_warnings(manifest: Manifest, job: GVMTrainingJob) -> list[SpecProblem]:
    """A warning for each value that the stored job shows, but runs without, because its author has not written it."""
    return [
        SpecProblem(field, f"{value} was filled in by an earlier release, so the run finds this value itself")
        for field, value in LEFT_TO_THE_RUN.items()
        if found_at(manifest, field) == value and value_at(job, field) is None
    ]


def is_deletion_filled_in(observed: Observed) -> bool:
    """Whether the job's claimRetentionPolicy Delete may not be its author's: the API server added it up to 0.12.0.

    That shows in a status without `claimRetention`, or in an applied file that lacks the value.
    """
    if observed.status.claim_retention is not None:
        return observed.status.claim_retention == "RetainedByUpgrade"
    applied = last_applied(observed.job)
    was_added = bool(applied) and found_at(applied, "spec.storage.claimRetentionPolicy") != "Delete"
    return bool(observed.status.conditions) or was_added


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
