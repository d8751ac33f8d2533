"""The operator's settings, probes and images."""

from importlib.metadata import version
from typing import Any

import pytest
from rendered_chart import EVERYTHING, MONITORING, container, environment, objects, of_kind, pod, settings, the

from gvm_operator.settings import PREFIX, Settings

VERSION = version("gvm-operator")


def test_the_operator_is_given_every_setting_and_no_other() -> None:
    assert environment(objects({"watchNamespaces": []})).keys() == {
        PREFIX + name.upper() for name in Settings.model_fields
    }


def test_default_chart_settings_match_the_operator_defaults() -> None:
    given = {
        "watch_namespaces": ("research",),
        "rollout_image": f"gvm-rollout:{VERSION}",
        "allocator_image": f"gvm-allocator:{VERSION}",
        "learner_image": f"gvm-trainer:{VERSION}",
        "rollout_cuda_image": f"gvm-cuda:{VERSION}",
        "learner_cuda_image": f"gvm-cuda:{VERSION}",
    }
    assert settings({}) == Settings().model_copy(update=given)


def test_every_setting_can_be_changed_by_a_value() -> None:
    more = {"allocatorUrl": "http://{name}.{namespace}:1", "requireQueue": True, "setUserId": False}
    values = {**EVERYTHING, "settings": {**EVERYTHING["settings"], **more}}
    changed, default = settings(values), settings({})
    unchanged = {name for name in Settings.model_fields if getattr(changed, name) == getattr(default, name)}
    assert unchanged == {"namespace", "token_key_file", "service_account", "token_key_secret"}
    assert changed.image_pull_secrets == ("registry", "mirror")
    assert changed.watch_namespaces == ("red", "blue")
    assert changed.network_policies is False
    assert (changed.resync_seconds, changed.progress_seconds, changed.workers) == (30.0, 2.5, 16)
    assert environment(objects(values))["HTTPS_PROXY"] == "http://proxy.example:3128"


@pytest.mark.parametrize(
    "where", [{"watchNamespaces": []}, {"watchNamespaces": ["red", "gvm-system"]}, {"rbac": {"clusterWide": True}}]
)
def test_operator_is_given_its_service_account_and_token_secret_names(where: dict[str, Any]) -> None:
    parsed = settings({**where, "serviceAccount": {"name": "robot"}, "tokenKey": {"existingSecret": "key"}})
    assert (parsed.service_account, parsed.token_key_secret, parsed.serve_own_namespace) == ("robot", "key", False)


def test_the_operator_learns_its_namespace_from_its_pod() -> None:
    (variable,) = (e for e in container(objects())["env"] if e["name"] == "GVM_OPERATOR_NAMESPACE")
    assert variable["valueFrom"] == {"fieldRef": {"fieldPath": "metadata.namespace"}}


def test_one_operator_runs_at_a_time() -> None:
    spec = the("Deployment", objects())["spec"]
    assert (spec["replicas"], spec["strategy"]) == (1, {"type": "Recreate"})


def test_probes_and_the_service_reach_ports_that_the_operator_opens() -> None:
    manifests = objects({"settings": {"healthPort": 8081, "metricsPort": 9091}})
    each = container(manifests)
    ports = {port["name"]: port["containerPort"] for port in each["ports"]}
    assert ports == {"health": 8081, "metrics": 9091}
    for probe in ("startupProbe", "livenessProbe", "readinessProbe"):
        assert each[probe]["httpGet"] == {"path": "/healthz", "port": "health"}
    (port,) = the("Service", manifests)["spec"]["ports"]
    assert (port["port"], port["targetPort"]) == (9090, "metrics")
    variables = environment(manifests)
    assert (variables["GVM_OPERATOR_HEALTH_PORT"], variables["GVM_OPERATOR_METRICS_PORT"]) == ("8081", "9091")


@pytest.mark.parametrize("values", [{}, {"nameOverride": "other"}, {"fullnameOverride": "other"}])
def test_selectors_match_the_operator_pod_labels(values: dict[str, Any]) -> None:
    manifests = objects({**values, "monitoring": MONITORING, "networkPolicy": {"enabled": True}})
    labels = pod(manifests)["metadata"]["labels"]
    operator_monitor = of_kind("PodMonitor", manifests)[0]
    selectors = [
        the("Deployment", manifests)["spec"]["selector"]["matchLabels"],
        the("Service", manifests)["spec"]["selector"],
        the("NetworkPolicy", manifests)["spec"]["podSelector"]["matchLabels"],
        operator_monitor["spec"]["selector"]["matchLabels"],
    ]
    assert all(selector.items() <= labels.items() for selector in selectors)
    assert labels["app.kubernetes.io/name"] == "gvm-operator"


def test_images_take_registry_tag_and_digest() -> None:
    variables = environment(objects(EVERYTHING))
    each = container(objects(EVERYTHING))
    assert each["image"] == "registry.example/team/gvm-operator@sha256:" + "0" * 64
    assert each["imagePullPolicy"] == "Always"
    assert variables["GVM_OPERATOR_ROLLOUT_IMAGE"] == "registry.example/team/vllm-gvm:1.2"
    assert variables["GVM_OPERATOR_LEARNER_IMAGE"] == f"registry.example/team/gvm-trainer:{VERSION}"
    assert variables["GVM_OPERATOR_IMAGE_PULL_POLICY"] == "IfNotPresent"


def test_the_operator_leaves_a_dead_node_after_30_seconds_unless_the_values_say_otherwise() -> None:
    def seconds(*tolerations: dict[str, object]) -> list[object]:
        pod_tolerations = pod(objects({"tolerations": list(tolerations)}))["spec"]["tolerations"]
        return [each.get("tolerationSeconds") for each in pod_tolerations]

    assert seconds() == [30, 30]
    assert seconds({"key": "system", "operator": "Exists"}) == [None, 30, 30]
    assert seconds({"key": "node.kubernetes.io/unreachable", "effect": "NoExecute", "tolerationSeconds": 9}) == [9, 30]
    assert seconds({"operator": "Exists"}) == [None]


def test_references_to_variables_in_job_defaults_are_left_for_the_jobs_to_expand() -> None:
    assert "$" not in environment(objects(EVERYTHING))["GVM_OPERATOR_JOB_DEFAULTS"]
    assert settings(EVERYTHING).job_defaults.env == ({"name": "HF_HOME", "value": "$(HOME)/models"},)
