"""Kueue's topology-aware scheduling: what a job's pod sets ask for, and how their pods wait for their nodes. Pure.

Users write Kueue's own annotations on a role's pods. Kueue's webhooks do not see those pods before admission, so its
rules for the annotations are checked here. See https://kueue.sigs.k8s.io/docs/concepts/topology_aware_scheduling.
"""

import difflib
import json
import re
from collections.abc import Iterator, Mapping, Sequence
from itertools import pairwise
from typing import Any

from gvm_api import names
from gvm_api.base import Manifest
from gvm_api.errors import SpecError, SpecProblem
from gvm_api.load import one_line
from gvm_operator.children.labels import ROLE_LABEL
from gvm_operator.children.merge import overlaid
from gvm_operator.children.placement import depends_on_other_pods, is_beside_learner

PREFIX = "kueue.x-k8s.io/podset-"
"""Begins each of these annotations."""
_REQUIRED, _PREFERRED, _UNCONSTRAINED = _MODES = ("required-topology", "preferred-topology", "unconstrained-topology")
_SLICE_LEVEL, _SLICE_SIZE, _LAYERS = "slice-required-topology", "slice-size", "slice-required-topology-constraints"
_GROUP = "group-name"
_KNOWN = (*_MODES, _SLICE_LEVEL, _SLICE_SIZE, _LAYERS, _GROUP)
_NODE_LABEL = re.compile(r"(?=.{1,63}$)([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-\w.]*[A-Za-z0-9])?", re.ASCII)
_TRUE, _FALSE = ("true", "True", "TRUE", "t", "T", "1"), ("false", "False", "FALSE", "f", "F", "0")
UNTIE = "give the job's claims accessModes: [ReadWriteMany], and remove any required podAffinity or podAntiAffinity"
_DIVIDE = "use a slice size that divides the number of pods"
_RANK_LABEL = "batch.kubernetes.io/job-completion-index"


def settings_of(template: Manifest) -> dict[str, Any]:
    """Kueue's annotations in a pod template, without their prefix."""
    annotations = _annotations(template)
    return {key: annotations[PREFIX + key] for key in _KNOWN if PREFIX + key in annotations}


def pinned_roles(pod_sets: Sequence[Manifest]) -> frozenset[str]:
    """The roles that can go to the nodes which Kueue assigns. It chooses them without regard to pod affinity.

    A single learner can take its allocator along, but not its servers, for whose GPUs the node may have no room.
    """
    by_role = {pod_set["name"]: pod_set for pod_set in pod_sets}
    servers_follow = names.ROLLOUT in by_role and is_beside_learner(by_role[names.ROLLOUT]["template"]["spec"])
    learner_leads = by_role[names.LEARNER]["count"] == 1 and not servers_follow
    return frozenset(
        role
        for role, pod_set in by_role.items()
        if not depends_on_other_pods(pod_set["template"], except_allocator=learner_leads)
    )


def with_requests(pod_sets: Sequence[Manifest]) -> list[Manifest]:
    """The pod sets with their `topologyRequest`. Raises like `requests`."""
    additions = {role: {"topologyRequest": request} for role, request in requests(pod_sets).items()}
    return [pod_set | additions.get(pod_set["name"], {}) for pod_set in pod_sets]


def requests(pod_sets: Sequence[Manifest]) -> dict[str, Manifest]:
    """The `topologyRequest` of each of the `pinned_roles` whose template asks for one.

    Raises:
        SpecError: Kueue would refuse the annotations, or would never start all of the learner's pods.
    """
    by_role = {pod_set["name"]: _role_request(pod_set) for pod_set in pod_sets if settings_of(pod_set["template"])}
    _check_groups(by_role, {pod_set["name"]: pod_set["count"] for pod_set in pod_sets})
    for role in by_role.keys() - pinned_roles(pod_sets):
        if "podSetGroupName" in by_role.pop(role):  # three roles can only form one group
            for request in by_role.values():
                request.pop("podSetGroupName", None)
    return by_role


def warnings(pod_sets: Sequence[Manifest]) -> Iterator[SpecProblem]:
    """A warning for each annotation that will not have its effect. Raises like `requests`."""
    by_role = requests(pod_sets)
    for pod_set in pod_sets:
        if pod_set["name"] not in by_role and (settings := settings_of(pod_set["template"])):
            key, value = next(iter(settings.items()))
            setting = one_line(f"{PREFIX}{key}: {value!r}")
            reason = f"{setting} has no effect, because Kueue ignores the pod affinity that these pods require"
            yield SpecProblem(_field(pod_set["name"]), reason, UNTIE)
    for pod_set in pod_sets:
        if problem := _incomplete_slice(by_role.get(pod_set["name"], {}), pod_set["count"]):
            yield SpecProblem(_field(pod_set["name"]), problem, _DIVIDE)
    yield from _misspelt_annotations(pod_sets)


def _misspelt_annotations(pod_sets: Sequence[Manifest]) -> Iterator[SpecProblem]:
    """A warning for each annotation that begins like one of Kueue's, and is very close to one."""
    for pod_set in pod_sets:
        for key in _annotations(pod_set["template"]):
            name = key.removeprefix(PREFIX)
            nearest = difflib.get_close_matches(name, _KNOWN, n=1, cutoff=0.8)
            if key.startswith(PREFIX) and nearest and name not in _KNOWN:
                reason = one_line(f"{key} is not known, and has no effect")
                yield SpecProblem(_field(pod_set["name"]), reason, f"did you mean '{PREFIX}{nearest[0]}'?")


def gated(template: Manifest, workload_name: str) -> Manifest:
    """The template of pods with a `topologyAssignment`. Kueue gives each pod its node, and then removes the gate."""
    annotations = {"kueue.x-k8s.io/workload": workload_name}
    if settings_of(template).keys().isdisjoint(_MODES):  # without one, Kueue ignores the pod
        annotations[PREFIX + _UNCONSTRAINED] = "true"
    labels = {"kueue.x-k8s.io/podset": template["metadata"]["labels"][ROLE_LABEL]}
    gate = {"name": "kueue.x-k8s.io/topology"}
    spec = {
        "schedulingGates": [*(each for each in template["spec"].get("schedulingGates") or () if each != gate), gate]
    }
    return overlaid(template, {"metadata": {"annotations": annotations, "labels": labels}, "spec": spec})


def _annotations(template: Manifest) -> Manifest:
    """Empty if the user has written something other than a map, which the API server refuses."""
    annotations = template.get("metadata", {}).get("annotations")
    return annotations if isinstance(annotations, dict) else {}


def _role_request(pod_set: Manifest) -> Manifest:
    role = pod_set["name"]
    try:
        request = _request(settings_of(pod_set["template"]), pod_set["count"])
    except SpecError as error:
        raise SpecError(_field(role), one_line(error.reason), error.fix) from None
    if role != names.LEARNER:
        return request
    if problem := _incomplete_slice(request, pod_set["count"]):
        raise SpecError(_field(role), problem, _DIVIDE)
    return {**request, "podIndexLabel": _RANK_LABEL}  # neighbouring ranks then get neighbouring nodes


def _incomplete_slice(request: Manifest, num_pods: int) -> str:
    """Kueue only places whole slices, but admits the Workload all the same."""
    layers = request.get("podsetSliceRequiredTopologyConstraints")
    key, size = (_LAYERS, layers[0]["size"]) if layers else (_SLICE_SIZE, request.get("podSetSliceSize", 1))
    num_left = num_pods % size
    return f"{PREFIX}{key}: slices of {size} leave {num_left} of {num_pods} pods without a node" if num_left else ""


def _request(settings: Mapping[str, Any], num_pods: int) -> Manifest:
    """`settings` are the annotations without their prefix."""
    for key, value in settings.items():
        if not isinstance(value, str):
            raise _invalid(key, value, "put it in quotes")
    exclusive = (_MODES, (_GROUP, _SLICE_LEVEL, _LAYERS), (_SLICE_SIZE, _LAYERS))
    for keys in exclusive:
        present = [PREFIX + key for key in keys if key in settings]
        if len(present) > 1:
            raise SpecError("", f"{present[0]} and {present[1]} cannot be combined", "remove one")
    request = _mode(settings) | _slices(settings, num_pods)
    if _GROUP in settings:
        name = settings[_GROUP]
        if name.isdecimal() or not request.keys() & {"required", "preferred"}:
            raise _invalid(_GROUP, name, "use a name that is not a number, with a required or preferred topology")
        request["podSetGroupName"] = name
    return request


def _mode(settings: Mapping[str, str]) -> Manifest:
    if _REQUIRED in settings:
        return {"required": _level(_REQUIRED, settings[_REQUIRED])}
    if _PREFERRED in settings:
        return {"preferred": _level(_PREFERRED, settings[_PREFERRED])}
    if _UNCONSTRAINED not in settings:
        return {}
    if settings[_UNCONSTRAINED] not in (*_TRUE, *_FALSE):
        raise _invalid(_UNCONSTRAINED, settings[_UNCONSTRAINED], 'write "true"')
    return {"unconstrained": settings[_UNCONSTRAINED] in _TRUE}


def _slices(settings: Mapping[str, str], num_pods: int) -> Manifest:
    if _LAYERS in settings:
        return {"podsetSliceRequiredTopologyConstraints": _layers(settings[_LAYERS], num_pods)}
    if (_SLICE_LEVEL in settings) != (_SLICE_SIZE in settings):
        raise SpecError("", f"{PREFIX}{_SLICE_LEVEL} and {PREFIX}{_SLICE_SIZE} need each other", "set both")
    if _SLICE_LEVEL not in settings:
        return {}
    size = settings[_SLICE_SIZE]
    if not re.fullmatch("[0-9]{1,9}", size) or not 1 <= int(size) <= num_pods:
        raise _invalid(_SLICE_SIZE, size, f"use a number from 1 to the number of pods, {num_pods}")
    return {"podSetSliceRequiredTopology": _level(_SLICE_LEVEL, settings[_SLICE_LEVEL]), "podSetSliceSize": int(size)}


def _layers(text: str, num_pods: int) -> list[Manifest]:
    """Slices within slices, such as [{"topology": "block", "size": 4}, {"topology": "rack", "size": 2}]."""
    fix = (
        'write 1 to 3 different levels as [{"topology": LABEL, "size": N}], in which each size divides the one before, '
        f"and the first is at most {num_pods}"
    )
    try:
        layers = [{"topology": layer["topology"], "size": layer["size"]} for layer in json.loads(text)]
    except ValueError, TypeError, KeyError, RecursionError:
        raise _invalid(_LAYERS, text, fix) from None
    levels, sizes = {_level(_LAYERS, layer["topology"]) for layer in layers}, [layer["size"] for layer in layers]
    are_counts = all(type(size) is int and 1 <= size <= num_pods for size in sizes)
    if not (1 <= len(levels) == len(layers) <= 3 and are_counts) or any(a % b for a, b in pairwise(sizes)):
        raise _invalid(_LAYERS, text, fix)
    return layers


def _check_groups(by_role: Mapping[str, Manifest], counts: Mapping[str, int]) -> None:
    """A group puts two roles into one domain, such as the learner and its servers into one rack."""
    for role, request in by_role.items():
        name = request.get("podSetGroupName")
        if name is None:
            continue
        members = [member for member, other in by_role.items() if other.get("podSetGroupName") == name]
        modes = {(by_role[member].get("required"), by_role[member].get("preferred")) for member in members}
        if len(members) != 2 or len(modes) > 1 or all(counts[member] > 1 for member in members):
            fix = "give it to exactly two roles with the same topology, of which one has a single pod"
            raise SpecError(_field(role), one_line(f"Kueue cannot form the group {name!r}"), fix)


def _level(key: str, value: object) -> str:
    if not isinstance(value, str) or not _NODE_LABEL.fullmatch(value):
        raise _invalid(key, value, "name a node label that is a level of the queue's Topology")
    return value


def _invalid(key: str, value: object, fix: str) -> SpecError:
    return SpecError("", f"{PREFIX}{key}: {value!r} is not valid", fix)


def _field(role: str) -> str:
    return f"spec.{role}.podTemplate.metadata.annotations"
