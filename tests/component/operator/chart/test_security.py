"""Permissions, security contexts, the token key and the network policy of the operator."""

import base64
import json
import re
from typing import Any

import pytest
from rendered_chart import (
    GOLDENS,
    KEY,
    RIGHTS,
    container,
    environment,
    objects,
    of_kind,
    pod,
    rights,
    settings,
    the,
)


@pytest.mark.parametrize("values", GOLDENS.values(), ids=GOLDENS)
def test_every_container_fulfils_the_restricted_pod_security_standard(values: dict[str, Any]) -> None:
    spec = pod(objects(values))["spec"]
    assert spec["securityContext"]["runAsNonRoot"] is True
    assert spec["securityContext"]["runAsUser"] == 1000
    assert spec["securityContext"]["seccompProfile"] == {"type": "RuntimeDefault"}
    assert not {"hostNetwork", "hostPID", "hostIPC", "initContainers"} & spec.keys()
    assert {kind for volume in spec["volumes"] for kind in volume.keys() - {"name"}} == {"secret", "emptyDir"}
    assert len(spec["containers"]) == 1
    for each in spec["containers"]:
        assert each["securityContext"] == {
            "allowPrivilegeEscalation": False,
            "readOnlyRootFilesystem": True,
            "capabilities": {"drop": ["ALL"]},
        }


def test_the_only_place_that_can_be_written_is_the_temporary_folder() -> None:
    manifests = objects()
    assert {m["mountPath"]: m.get("readOnly", False) for m in container(manifests)["volumeMounts"]} == {
        "/tmp": False,
        "/var/run/gvm-operator": True,
    }
    assert {"name": "tmp", "emptyDir": {}} in pod(manifests)["spec"]["volumes"]


@pytest.mark.parametrize(
    ("values", "namespaces"),
    [
        ({"watchNamespaces": ["red", "blue"]}, ["red", "blue"]),
        ({"watchNamespaces": []}, ["gvm-system"]),
        ({"watchNamespaces": ["red", "gvm-system"]}, ["red", "gvm-system"]),
        ({"watchNamespaces": ["gvm-system"], "settings": {"serveOwnNamespace": True}}, ["gvm-system"]),
    ],
)
def test_roles_grant_the_expected_permissions_in_each_watched_namespace(
    values: dict[str, Any], namespaces: list[str]
) -> None:
    manifests = objects(values)
    assert [role["metadata"]["namespace"] for role in of_kind("Role", manifests)] == namespaces
    assert all(rights(role) == RIGHTS for role in of_kind("Role", manifests))
    bindings = of_kind("RoleBinding", manifests)
    assert [binding["metadata"]["namespace"] for binding in bindings] == namespaces
    for binding in bindings:
        assert binding["roleRef"]["name"] == "gvm-operator"
        assert binding["subjects"] == [
            {"kind": "ServiceAccount", "name": "gvm-operator", "namespace": "gvm-system"},
        ]
    (bound,) = (each for each in of_kind("ClusterRole", manifests) if each["metadata"]["name"].endswith(":nodes"))
    assert the("ClusterRoleBinding", manifests)["roleRef"]["name"] == bound["metadata"]["name"]
    assert rights(bound) == {("", "nodes"): "get"}
    assert environment(manifests)["GVM_OPERATOR_WATCH_NAMESPACES"] == ",".join(namespaces)


def test_cluster_role_grants_the_expected_permissions() -> None:
    manifests = objects({"rbac": {"clusterWide": True, "aggregate": False}})
    role, for_nodes = of_kind("ClusterRole", manifests)
    assert (rights(role), rights(for_nodes)) == (RIGHTS, {("", "nodes"): "get"})
    binding, _ = of_kind("ClusterRoleBinding", manifests)
    assert binding["roleRef"]["name"] == role["metadata"]["name"]
    assert binding["subjects"][0]["name"] == the("ServiceAccount", manifests)["metadata"]["name"]
    assert (of_kind("Role", manifests), of_kind("RoleBinding", manifests)) == ([], [])
    assert environment(manifests)["GVM_OPERATOR_WATCH_NAMESPACES"] == ""


def test_an_operator_that_leaves_lost_nodes_alone_may_not_delete_pods() -> None:
    values = {"settings": {"lostNodeSeconds": 0}}
    assert rights(the("Role", objects(values))) == {**RIGHTS, ("", "pods"): "get list watch"}
    assert settings(values).lost_node_seconds == 0


def test_with_kueue_the_operator_may_queue_jobs_and_see_where_they_are_admitted() -> None:
    manifests = objects({"settings": {"kueue": True}, "kueue": {"serviceAccount": ""}, "rbac": {"aggregate": False}})
    assert rights(the("Role", manifests)) == {
        **RIGHTS,
        ("kueue.x-k8s.io", "workloads"): "get list watch create patch delete",
        ("kueue.x-k8s.io", "workloads/status"): "patch",
    }
    role = the("ClusterRole", manifests)
    assert rights(role) == {
        ("kueue.x-k8s.io", "resourceflavors"): "get",
        ("kueue.x-k8s.io", "workloadpriorityclasses"): "get",
        ("scheduling.k8s.io", "priorityclasses"): "get",
    }
    assert the("ClusterRoleBinding", manifests)["roleRef"]["name"] == role["metadata"]["name"]


@pytest.mark.parametrize("values", GOLDENS.values(), ids=GOLDENS)
def test_no_role_reads_secrets_or_has_wildcards(values: dict[str, Any]) -> None:
    manifests = objects(values)
    for role in of_kind("Role", manifests) + of_kind("ClusterRole", manifests):
        for (group, resource), verbs in rights(role).items():
            assert "*" not in (group, resource, *verbs.split())
            assert resource != "secrets" or not {"get", "list", "watch", "patch", "update"} & set(verbs.split())


def test_rbac_and_service_account_can_be_supplied_externally() -> None:
    values = {
        "rbac": {"create": False, "aggregate": False},
        "serviceAccount": {"create": False, "name": "given"},
    }
    manifests = objects(values)
    assert not {"Role", "RoleBinding", "ClusterRole", "ClusterRoleBinding", "ServiceAccount"} & {
        o["kind"] for o in manifests
    }
    assert pod(manifests)["spec"]["serviceAccountName"] == "given"


def test_training_job_permissions_aggregate_into_the_built_in_roles() -> None:
    view, edit, admin = sorted(
        of_kind("ClusterRole", objects({"rbac": {"create": False}})),
        key=lambda role: role["metadata"]["name"],
        reverse=True,
    )

    def joined(role: dict[str, Any]) -> set[str]:
        prefix = "rbac.authorization.k8s.io/aggregate-to-"
        return {label.removeprefix(prefix) for label in role["metadata"]["labels"] if label.startswith(prefix)}

    assert joined(view) == {"view", "edit", "admin"}
    assert rights(view) == {
        ("gvm.rlhflow.dev", "gvmtrainingjobs"): "get list watch",
        ("gvm.rlhflow.dev", "gvmtrainingjobs/status"): "get list watch",
        ("gvm.rlhflow.dev", "gvmtrainingjobs/scale"): "get list watch",
    }
    assert joined(edit) == {"edit", "admin"}
    assert rights(edit) == {
        ("gvm.rlhflow.dev", "gvmtrainingjobs"): "create update patch delete deletecollection",
        ("gvm.rlhflow.dev", "gvmtrainingjobs/scale"): "update patch",
    }
    assert joined(admin) == {"admin"}
    held: dict[tuple[str, str], set[str]] = {}
    for role in (view, edit, admin):
        for resource, verbs in rights(role).items():
            held.setdefault(resource, set()).update(verbs.split())
    for resource, verbs in RIGHTS.items():
        if resource[0] == "gvm.rlhflow.dev":
            assert set(verbs.split()) <= held[resource], "an administrator can only grant the operator what they have"


def test_the_token_key_is_random_where_nobody_gives_one() -> None:
    keys = [base64.b64decode(the("Secret", objects())["data"]["token-key"]).decode() for _ in range(2)]
    assert all(re.fullmatch("[A-Za-z0-9]{48}", key) for key in keys)
    assert keys[0] != keys[1]


def test_the_token_key_outlives_the_release() -> None:
    assert the("Secret", objects())["metadata"]["annotations"]["helm.sh/resource-policy"] == "keep"


def test_a_given_token_key_is_used_and_another_one_restarts_the_operator() -> None:
    def key_and_pod(key: str) -> tuple[str, dict[str, Any]]:
        manifests = objects({"tokenKey": {"value": key}})
        return base64.b64decode(the("Secret", manifests)["data"]["token-key"]).decode(), pod(manifests)

    one, other = key_and_pod(KEY), key_and_pod(KEY[::-1])
    assert (one[0], other[0]) == (KEY, KEY[::-1])
    assert one[1] != other[1]
    assert KEY not in json.dumps(one[1])


def test_an_existing_secret_is_mounted_and_none_is_made() -> None:
    manifests = objects({"tokenKey": {"existingSecret": "mine", "secretKey": "hmac"}})
    assert of_kind("Secret", manifests) == []
    (volume,) = (v["secret"] for v in pod(manifests)["spec"]["volumes"] if "secret" in v)
    assert (volume["secretName"], volume["items"]) == ("mine", [{"key": "hmac", "path": "token-key"}])


def test_the_operator_reads_the_token_key_where_it_is_mounted() -> None:
    manifests = objects()
    (mount,) = (m for m in container(manifests)["volumeMounts"] if m["name"] == "token-key")
    (volume,) = (v["secret"] for v in pod(manifests)["spec"]["volumes"] if v["name"] == "token-key")
    assert volume["secretName"] == the("Secret", manifests)["metadata"]["name"]
    assert volume["items"][0]["key"] in the("Secret", manifests)["data"]
    assert str(settings({}).token_key_file) == f"{mount['mountPath']}/{volume['items'][0]['path']}"


def test_the_network_policy_lets_probes_in_and_scrapes_from_the_monitoring_namespace_only() -> None:
    def ingress(namespace: str) -> list[dict[str, Any]]:
        values = {"networkPolicy": {"enabled": True}, "settings": {"monitoringNamespace": namespace}}
        policy = the("NetworkPolicy", objects(values))
        assert policy["spec"]["policyTypes"] == ["Ingress", "Egress"]
        return policy["spec"]["ingress"]

    health = {"ports": [{"port": "health", "protocol": "TCP"}]}
    scrape = {
        "from": [{"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "prom"}}}],
        "ports": [{"port": "metrics", "protocol": "TCP"}],
    }
    assert ingress("") == [health]
    assert ingress("prom") == [health, scrape]
