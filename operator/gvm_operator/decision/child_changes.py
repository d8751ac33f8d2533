"""Creates the missing children of a running job, and applies what users may change while it runs. Pure.

Children are otherwise left alone, so a new version of the operator restarts nothing. If a learner has to be restarted,
servers and allocator get the images of its version too, because the protocol between them may have changed, unless the
job names the learner's image itself. What an admission webhook has made of an image does not count as a change.
NetworkPolicies are brought up to date whenever the job gets new pods, which may need other connections.
"""

from collections.abc import Sequence

from gvm_api import names
from gvm_api.spec import GVMTrainingJob
from gvm_operator.children import manifests
from gvm_operator.children.labels import ATTEMPT_LABEL, IMAGE_ANNOTATION
from gvm_operator.children.merge import nested, overlaid
from gvm_operator.children.placement import followers
from gvm_operator.children.site import JOB_FILE_NAME
from gvm_operator.decision import adoption, migrations, nodes
from gvm_operator.decision.acceptance import job_in
from gvm_operator.decision.actions import Action, Create, Delete, Patch, makes_pods
from gvm_operator.decision.gang import Gang, stop
from gvm_operator.decision.objects import role_of, state_of
from gvm_operator.decision.observed import Manifest, Observed

_POLICY = "NetworkPolicy"


def actions(observed: Observed, job: GVMTrainingJob, learner: Gang, wanted: Sequence[Manifest]) -> list[Action]:
    """What brings the job's children closer to the `wanted` ones."""
    changes = [action for manifest in wanted for action in _child_actions(observed, job, learner, manifest)]
    return [*_policy_updates(observed, wanted), *changes] if any(map(makes_pods, changes)) else changes


def _policy_updates(observed: Observed, wanted: Sequence[Manifest]) -> list[Action]:
    rules = {each["metadata"]["name"]: each["spec"]["ingress"] for each in wanted if each["kind"] == _POLICY}
    return [
        Patch(kind=_POLICY, name=name, change={"spec": {"ingress": ingress}})
        for name, ingress in rules.items()
        if (policy := observed.child(_POLICY, name)) is not None and policy["spec"].get("ingress") != ingress
    ]


def _child_actions(observed: Observed, job: GVMTrainingJob, learner: Gang, wanted: Manifest) -> list[Action]:
    kind, name = wanted["kind"], wanted["metadata"]["name"]
    if kind == "Secret":
        return _secret_actions(observed, job, wanted)
    child = observed.child(kind, name)
    if kind == "Job" and learner.state == "wait":
        change = stop(child) if child is not None else {}
    elif child is not None:
        renewal = _renewal(child, wanted, observed, job, learner)
        change = renewal or _change(child, wanted) or nodes.server_move(observed, child, wanted)
        change = change or migrations.probe_change(child)
    elif kind in manifests.WORKLOADS and observed.missing_claims:
        return []
    else:
        noted = overlaid(wanted, _image_note(wanted)) if kind == "Deployment" else wanted
        return [Create(manifest=adoption.with_owner(noted, observed.job, job))]
    return [Patch(kind=kind, name=name, change=change)] if change else []


def _secret_actions(observed: Observed, job: GVMTrainingJob, secret: Manifest) -> list[Action]:
    """The Secret cannot be read, so it is created whenever a pod might need it."""
    creation = Create(manifest=adoption.with_owner(secret, observed.job, job))
    is_orphaned = any(adopt.kind == "ConfigMap" for adopt in adoption.adoptions(observed))
    if is_orphaned:  # a patch would need the permission to read it
        return [Delete(kind="Secret", name=secret["metadata"]["name"]), creation]
    return [creation] if _may_lack_secret(observed) else []


def _may_lack_secret(observed: Observed) -> bool:
    if observed.child("Deployment", names.child(observed.name, names.ALLOCATOR)) is None:
        return True
    containers = (each for pod in observed.own_pods for each in pod["status"].get("containerStatuses") or ())
    return any(state_of(each, "waiting").get("reason") == "CreateContainerConfigError" for each in containers)


def _renewal(child: Manifest, wanted: Manifest, observed: Observed, job: GVMTrainingJob, learner: Gang) -> Manifest:
    """The change that gives a Deployment new pods when the learner restarts, if they must not stay."""
    is_restart_due = learner.state == "run" and learner.attempt not in observed.learner_jobs
    if child["kind"] != "Deployment" or not is_restart_due:
        return {}
    change: Manifest = {}
    written_image = nested(child, "metadata", "annotations", IMAGE_ANNOTATION) or _image(child)
    # An image that the user chose for the learner stays as it is, so those around it do, too.
    if written_image != _image(wanted) and job.spec.learner.image is None:
        template = adoption.with_owner(wanted, observed.job, job)["spec"]["template"]
        strategy = {**wanted["spec"]["strategy"], "rollingUpdate": None}  # `nodes.server_move` may have changed it
        spec = {"replicas": wanted["spec"]["replicas"], "strategy": strategy, "template": template}
        change = _image_note(wanted) | {"spec": spec}
    if role_of(child) == names.ALLOCATOR and followers(job, observed.access_modes) == (names.ALLOCATOR,):
        # On its node the learner's GPUs may be taken by now. The new pod follows the learner to another one.
        move = {"spec": {"template": {"metadata": {"annotations": {ATTEMPT_LABEL: str(learner.attempt)}}}}}
        change = overlaid(change, move)
    return change


def _image_note(deployment: Manifest) -> Manifest:
    return {"metadata": {"annotations": {IMAGE_ANNOTATION: _image(deployment)}}}


def _image(deployment: Manifest) -> str:
    return str(deployment["spec"]["template"]["spec"]["containers"][0]["image"])


def _change(child: Manifest, wanted: Manifest) -> Manifest:
    """Changes by the user that a child has to follow: the number of servers, and the job file."""
    if child["kind"] == "Deployment" and child["spec"].get("replicas") != wanted["spec"]["replicas"]:
        return {"spec": {"replicas": wanted["spec"]["replicas"]}}
    if child["kind"] == "ConfigMap":
        # A file stays as it is while it means the same, because running pods may not understand another form.
        file = wanted["data"][JOB_FILE_NAME]
        is_same = nested(child, "data", JOB_FILE_NAME) == file or job_in(child) == job_in(wanted)
        return {} if is_same else {"data": {JOB_FILE_NAME: file}}
    return {}
