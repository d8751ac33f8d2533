"""What a job's objects carry for users' code, admission policies, meshes, autoscalers, OpenShift and GPUs."""

import pytest
from cluster_in_memory import new_job

from gvm_api.load import InvalidJobError, validate_job
from gvm_operator.children import manifests
from gvm_operator.children.network import Neighbours
from gvm_operator.children.site import Images, cluster_site
from gvm_operator.decision.own_namespace import Credentials, objection
from gvm_operator.settings import read_settings

GPU = {"resources": {"limits": {"nvidia.com/gpu": 1}}}


def children(*, sets_user_id=True, **spec):
    job = validate_job(new_job(**spec))
    site = cluster_site(job, Images(), sets_user_id=sets_user_id)
    return manifests.children(job, site, token="t", neighbours=Neighbours(operator="o"))


def pods(child_manifests):
    templates = [child["spec"]["template"] for child in child_manifests if child["kind"] in manifests.WORKLOADS]
    return {each["spec"]["containers"][0]["name"]: each for each in templates}


def test_common_metadata_reaches_every_object_and_pod_but_no_selector():
    common = {"labels": {"team": "a", "app.kubernetes.io/component": "x"}, "annotations": {"example.com/owner": "b"}}
    child_manifests = children(commonMetadata=common, learner={"maxUnavailable": 0})
    for metadata in (each["metadata"] for each in (*child_manifests, *pods(child_manifests).values())):
        assert (metadata["labels"]["team"], metadata["annotations"]["example.com/owner"]) == ("a", "b")
        assert metadata["labels"]["app.kubernetes.io/component"] != "x"
    assert "team" not in str(
        [each["spec"].get(key) for each in child_manifests[2:] for key in ("selector", "podSelector")]
    )


@pytest.mark.parametrize("labels", [{"a b": "c"}, {"a": "b c"}, {"a": 1}, {"kueue.x-k8s.io/queue-name": "q"}], ids=str)
def test_invalid_or_queue_related_labels_are_refused(labels):
    with pytest.raises(InvalidJobError, match=r"spec\.commonMetadata\.labels"):
        children(commonMetadata={"labels": labels})


@pytest.mark.parametrize(
    ("code", "source"),
    [({"configMap": "task"}, {"configMap": {"name": "task"}}), ({"volume": {"nfs": {}}}, {"nfs": {}}), ({}, None)],
)
def test_code_is_mounted_in_the_learner_alone(code, source):
    templates = pods(children(code=code, model={"path": "org/name"}))
    learner = templates.pop("learner")["spec"]
    variables = {each["name"]: each.get("value") for each in learner["containers"][0]["env"]}
    assert variables.get("GVM_CODE_DIR") == (source and "/gvm/code")
    assert [each for each in learner["volumes"] if each["name"] == "gvm-code"] == (
        [{"name": "gvm-code", **source}] if source else []
    )
    assert "gvm-code" not in str(templates)


@pytest.mark.parametrize("code", [{"volume": {"secret": {"secretName": "key"}}}, {"configMap": "sh.helm.release.v1.a"}])
def test_code_volume_cannot_expose_the_operator_key(code):
    job = validate_job(new_job(code=code))
    assert objection(job, Credentials(service_account="gvm", token_key_secret="key")).startswith("spec.code.")


def test_kubectl_goes_to_the_main_container_and_autoscalers_spare_the_learner():
    annotations_by_role = {name: each["metadata"]["annotations"] for name, each in pods(children()).items()}
    assert all(each["kubectl.kubernetes.io/default-container"] == name for name, each in annotations_by_role.items())
    assert [name for name, each in annotations_by_role.items() if "karpenter.sh/do-not-disrupt" in each] == ["learner"]
    learner_spec = {"podTemplate": {"metadata": {"annotations": {"karpenter.sh/do-not-disrupt": "false"}}}}
    assert (
        pods(children(learner=learner_spec))["learner"]["metadata"]["annotations"]["karpenter.sh/do-not-disrupt"]
        == "false"
    )


def test_a_mesh_does_not_route_requests_to_pods_by_their_host():
    headless = [each["spec"] for each in children() if each["kind"] == "Service" and "clusterIP" in each["spec"]]
    assert [port["appProtocol"] for each in headless for port in each["ports"]] == ["tcp"] * 3


def test_the_cluster_can_choose_the_user():
    for pod in pods(children(sets_user_id=False)).values():
        assert pod["spec"]["securityContext"].keys() == {"runAsNonRoot", "fsGroupChangePolicy", "seccompProfile"}


def test_only_roles_with_gpus_get_the_image_with_cuda():
    images = {name: each["spec"]["containers"][0]["image"] for name, each in pods(children(rollout=GPU)).items()}
    assert [name for name, image in images.items() if "cuda" in image] == ["vllm"]
    both = pods(children(rollout=GPU, learner=GPU))
    assert both["learner"]["spec"]["containers"][0]["image"] == images["vllm"]


def test_an_image_that_was_chosen_for_a_role_is_used_with_gpus_too():
    images = read_settings({"GVM_OPERATOR_LEARNER_IMAGE": "mine:cuda"}).images
    assert (images.learner_cuda, images.rollout_cuda) == ("mine:cuda", Images().rollout_cuda)
