"""Asks the API server why pods do not start. Events, users' claims and Nodes have the causes, and are not watched."""

import logging
from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from functools import cache

from gvm_operator.clients.cluster import Cluster, ClusterError
from gvm_operator.decision import claims, nodes
from gvm_operator.decision.objects import condition_of, is_active, is_placed, node_of, role_of, time_of
from gvm_operator.decision.observed import Manifest, Observed
from gvm_operator.decision.reasons import prepared_since, refused_pods, with_event_reason

logger = logging.getLogger(__name__)

_SLOW_START = timedelta(seconds=10)
"""How long a node may take to prepare a pod before its Events are read."""
_SLOW_SCHEDULING = timedelta(seconds=5)
"""How long a pod may be without a node before its claims are read."""
_NODE_MAX_AGE = timedelta(seconds=30)


def is_needed(observed: Observed) -> bool:
    """Whether a job has pods that are missing or not ready."""
    return observed.unfilled_job is not None or any(map(_is_starting, observed.pods))


def _is_starting(pod: Manifest) -> bool:
    return is_active(pod) and not condition_of(pod, "Ready") and not condition_of(pod, "ContainersReady")


class Diagnosis:
    """Adds the causes to what was observed. Blocking, and safe to use from several threads."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._node_conditions: dict[str, tuple[datetime, Sequence[Manifest]]] = {}
        """Each node's conditions and the time at which they were read, by node name."""

    def explain(self, observed: Observed) -> Observed:
        """The same state, in which pods carry the reason why they do not start."""
        now, job = observed.now, observed.unfilled_job
        pods = self._with_claims(self._with_events(observed.pods, now), now)
        pods = [self._with_node(pod, now) if _is_starting(pod) and node_of(pod) else pod for pod in pods]
        return replace(observed, pods=tuple(pods), uncreated=refused_pods(job, self._events(job)) if job else "")

    def _with_events(self, pods: Sequence[Manifest], now: datetime) -> list[Manifest]:
        """The pods, with delays explained by their Events. Reading those of one pod per role is enough."""
        late = {role_of(pod): pod for pod in pods if now - (prepared_since(pod) or now) > _SLOW_START}
        return [with_event_reason(pod, self._events(pod)) if late.get(role_of(pod)) is pod else pod for pod in pods]

    def _with_claims(self, pods: Sequence[Manifest], now: datetime) -> list[Manifest]:
        @cache
        def read(namespace: str, name: str) -> tuple[Manifest, Sequence[Manifest]]:
            claim = self._get("PersistentVolumeClaim", namespace, name)
            return claim, self._events(claim) if claim else ()

        def with_claim(pod: Manifest) -> Manifest:
            created = time_of(pod["metadata"].get("creationTimestamp")) or now
            if is_placed(pod) or now - created < _SLOW_SCHEDULING:
                return pod
            for name in claims.claim_names(pod):
                claim, events = read(pod["metadata"]["namespace"], name)
                if claim and (trouble := claims.claim_trouble(claim, events, pod, now)):
                    return claims.waiting_for_claim(pod, trouble)
            return pod

        return [with_claim(pod) for pod in pods]

    def _with_node(self, pod: Manifest, now: datetime) -> Manifest:
        name = node_of(pod)
        recent = {node: reading for node, reading in self._node_conditions.items() if now - reading[0] < _NODE_MAX_AGE}
        if name not in recent:
            recent[name] = now, self._get("Node", "", name).get("status", {}).get("conditions") or ()
            self._node_conditions = recent
        return nodes.with_node_state(pod, recent[name][1])

    def _get(self, kind: str, namespace: str, name: str) -> Manifest:
        """An object, or {} if it cannot be read. For example, reading a Node needs cluster-wide permissions."""
        try:
            return self._cluster.get(kind, namespace, name)
        except ClusterError as error:  # the status is worth writing without it
            logger.debug("%s %s cannot be read: %s", kind, name, error)
            return {}

    def _events(self, manifest: Manifest) -> Sequence[Manifest]:
        try:
            return self._cluster.events_of(manifest)
        except ClusterError as error:  # the status is worth writing without them
            logger.debug("the Events of %s cannot be read: %s", manifest["metadata"]["name"], error)
            return ()
