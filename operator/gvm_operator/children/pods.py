"""The pod template of a role: restricted security context, volumes and placement, merged with the user's."""

from pathlib import Path

from gvm_api import env, names
from gvm_api.base import Manifest as Manifest
from gvm_api.grace_period import DEFAULT_GRACE_SECONDS, GRACE_KEY
from gvm_api.spec import GVMTrainingJob, PodSpec
from gvm_host.model_folder import has_model_in_code
from gvm_operator.children import placement, topology
from gvm_operator.children.labels import common, labels
from gvm_operator.children.merge import merge
from gvm_operator.children.site import CODE_DIR, JOB_DIR, RUN_DIR, Site
from gvm_runs.directory import RunDirectory

USER_ID = 1000
"""User ID in the images."""
_USER = dict.fromkeys(("runAsUser", "runAsGroup", "fsGroup"), USER_ID)
_POD_SECURITY = {
    "runAsNonRoot": True,
    "fsGroupChangePolicy": "OnRootMismatch",  # changing the owner of all checkpoints takes minutes
    "seccompProfile": {"type": "RuntimeDefault"},
}
_KEEP_NODE = {"karpenter.sh/do-not-disrupt": "true", "cluster-autoscaler.kubernetes.io/safe-to-evict": "false"}
"""Autoscalers must not move a learner to save a node, because it would lose what it trained since its checkpoint."""
_WEIGHTS_DIR = "/gvm/weights"
_ONLY_FOR_LEARNERS = (
    *("affinity", "resourceClaims", "schedulerName", "schedulingGates", "topologySpreadConstraints"),
    *("schedulingGroup", "workloadRef"),  # Kubernetes' own gangs, under their later and their first name
)
_GANG_KEYS = (
    "scheduling.x-k8s.io/pod-group",
    "pod-group.scheduling.sigs.k8s.io",
    "scheduling.k8s.io/group-name",
    "scheduling.volcano.sh/group-name",
)
"""Labels and annotations that put a pod into a gang of the coscheduling plugin or of Volcano."""
_CONTAINER_SECURITY = {
    "allowPrivilegeEscalation": False,
    "capabilities": {"drop": ["ALL"]},
    "readOnlyRootFilesystem": True,
}


def pod_template(
    job: GVMTrainingJob, role: str, pods: PodSpec, container: Manifest, site: Site, *, gang: str = ""
) -> Manifest:
    """The pods of a role. `gang` is the name of the learner's Job, whose pods find each other by host name."""
    volumes, mounts = _volumes(job, role)
    if site.has_pods:
        container = {**container, "env": [*_folders(job, role, site), *container["env"]]}
    spec: Manifest = {
        "containers": [
            {
                **container,
                "securityContext": _CONTAINER_SECURITY,
                # If a container fails, its last log lines become part of the job's status.
                "terminationMessagePolicy": "FallbackToLogsOnError",
                "volumeMounts": merge(mounts, [dict(m) for m in pods.volume_mounts], replaces_items=True),
            }
        ],
        "automountServiceAccountToken": False,
        # Process 1 ignores SIGTERM until it has a handler, which Python and vLLM do not have while they load. With a
        # shared process namespace, process 1 belongs to the pod, and a loading container stops at once.
        "shareProcessNamespace": True,
        # Variables that Kubernetes derives from Service names would collide with vLLM's, e.g. VLLM_PORT.
        "enableServiceLinks": False,
        "securityContext": {**_POD_SECURITY, **(_USER if site.sets_user_id else {}), **pods.security_context},
        "volumes": [*volumes, *(dict(v) for v in pods.volumes)],
        **_scheduling(pods, site),
        **(_gang(job, gang) if gang else {}),
    }
    # Without the annotation, kubectl logs and kubectl cp would go to a sidecar that was injected in front.
    annotations = {"kubectl.kubernetes.io/default-container": container["name"], **(_KEEP_NODE if gang else {})}
    pod_metadata = merge({"annotations": annotations}, common(job, {}))
    template: Manifest = merge({"metadata": pod_metadata, "spec": spec}, pods.pod_template)
    # Last, because Services and NetworkPolicies find the pods by them.
    template["metadata"]["labels"] = {**template["metadata"]["labels"], **labels(job, role)}
    spec = template["spec"]
    if any(mount["name"] == "run" for member in spec["containers"] for mount in member.get("volumeMounts") or ()):
        spec["volumes"] = [{"name": "run", **placement.run_volume(job)}, *spec["volumes"]]
    if role in names.ROLES:
        placement.constrain(job, role, spec, site.access_modes)
    return template


def helper_template(
    job: GVMTrainingJob, role: str, container: Manifest, site: Site, *, resources: Manifest
) -> Manifest:
    """A pod with the learner's settings that runs one command on the learner's nodes.

    No queue admits it, so it gets no devices. It belongs to no gang, so it needs no place beside other pods.
    """
    template = pod_template(job, role, job.spec.learner, container, site)
    spec = {key: value for key, value in template["spec"].items() if key not in _ONLY_FOR_LEARNERS}
    main = {key: value for key, value in spec["containers"][0].items() if key != "args" and "Probe" not in key}
    spec |= {"containers": [_without_devices(main | {"resources": resources})], "restartPolicy": "Never"}
    if init_containers := spec.get("initContainers"):
        spec["initContainers"] = [_without_devices(init_container) for init_container in init_containers]
    if node_affinity := (template["spec"].get("affinity") or {}).get("nodeAffinity"):
        spec["affinity"] = {"nodeAffinity": node_affinity}
    placement.tolerate_learner_nodes(job, spec)
    pod_metadata = dict(template["metadata"])
    for part in ("labels", "annotations"):
        pod_metadata[part] = {key: value for key, value in pod_metadata[part].items() if not _joins_others(key)}
    return {**template, "metadata": pod_metadata, "spec": spec}


def is_scheduled_with_others(template: Manifest) -> bool:
    """Whether these pods belong to a gang, or wait at a gate for something that chooses their nodes."""
    metadata = template["metadata"]
    is_marked = any(key in (metadata[part] or ()) for part in ("labels", "annotations") for key in _GANG_KEYS)
    return is_marked or any(map(template["spec"].get, ("schedulingGates", "schedulingGroup", "workloadRef")))


def _joins_others(key: str) -> bool:
    return key in _GANG_KEYS or key.startswith(topology.PREFIX)


def _without_devices(container: Manifest) -> Manifest:
    amounts = {kind: (container.get("resources") or {}).get(kind) or {} for kind in ("requests", "limits")}
    kept = {kind: {name: amount for name, amount in amounts[kind].items() if "/" not in name} for kind in amounts}
    return {**container, "resources": {kind: values for kind, values in kept.items() if values}}


def _folders(job: GVMTrainingJob, role: str, site: Site) -> list[Manifest]:
    """Variables that tell a pod where it keeps weights, caches and its log, and where the user's files are."""
    folders = {env.WEIGHTS_DIR: _WEIGHTS_DIR} if _keeps_weights_in_memory(job, role) else {}
    folders |= {env.LOG_DIR: str(RunDirectory(Path(site.run_dir)).logs)} if role == names.LEARNER else {}
    # Beside the run directories, so that jobs on one claim share their downloads, and copies of a run have none.
    folders |= {env.CACHE_DIR: f"{RUN_DIR}/.cache"} if role == names.LEARNER else {}
    # `gvm eval` mounts the code in the servers of an adapter whose base model was uploaded.
    is_mounted = role == names.ROLLOUT and any(m["mountPath"] == CODE_DIR for m in job.spec.rollout.volume_mounts)
    folders |= {env.CODE_DIR: CODE_DIR} if is_mounted or _code_volume(job, role) else {}
    return [{"name": name, "value": value} for name, value in folders.items()]


def _code_volume(job: GVMTrainingJob, role: str) -> Manifest:
    """The source of the code's volume, or {} if the role needs none.

    Code in the image needs no volume, and servers only need the code if it contains the model.
    """
    if (code := job.spec.code) is None or role in (names.ALLOCATOR, names.MODEL_COPY):
        return {}
    if role == names.ROLLOUT:
        return dict(code.volume) if has_model_in_code(job.spec) else {}
    return {"configMap": {"name": code.config_map}} if code.config_map else dict(code.volume)


def _scheduling(pods: PodSpec, site: Site) -> Manifest:
    secrets = [*site.images.pull_secrets, *(secret.get("name") for secret in pods.image_pull_secrets)]
    fields: Manifest = {
        "nodeSelector": pods.node_selector,
        "tolerations": [dict(t) for t in pods.tolerations],
        "affinity": pods.affinity,
        "priorityClassName": pods.priority_class_name,
        "schedulerName": pods.scheduler_name,
        "imagePullSecrets": [{"name": name} for name in dict.fromkeys(secrets)],  # each one once, as Kueue requires
    }
    return {key: value for key, value in fields.items() if value}


def _gang(job: GVMTrainingJob, gang: str) -> Manifest:
    # Indexed Jobs set host names themselves. For a single pod it is set here too, because old clusters do not.
    alone = {"hostname": f"{gang}-0"} if job.spec.learner.replicas == 1 else {}
    subdomain = names.child(job.metadata.name, names.LEARNER)
    return {"restartPolicy": "Never", GRACE_KEY: DEFAULT_GRACE_SECONDS, "subdomain": subdomain, **alone}


def _volumes(job: GVMTrainingJob, role: str) -> tuple[list[Manifest], list[Manifest]]:
    """The volumes of a role's pods, and their mount paths in its container."""
    # The root file system is read-only, so caches, temporary files and HOME are here.
    volumes: list[Manifest] = [{"name": "tmp", "emptyDir": {}}]
    mounts: list[Manifest] = [{"name": "tmp", "mountPath": "/tmp"}]
    reads_weights = role == names.ROLLOUT and placement.servers_read_run(job)
    if role != names.ROLLOUT or reads_weights:
        mounts.append({"name": "run", "mountPath": RUN_DIR, **({"readOnly": True} if reads_weights else {})})
    if role == names.LEARNER:
        volumes.append({"name": "job", "configMap": {"name": names.config(job.metadata.name)}})
        mounts.append({"name": "job", "mountPath": JOB_DIR, "readOnly": True})
    if source := _code_volume(job, role):
        volumes.append({"name": "gvm-code", **source})
        mounts.append({"name": "gvm-code", "mountPath": CODE_DIR, "readOnly": True})
    if role in (names.LEARNER, names.ROLLOUT):  # vLLM's processes and NCCL need more than the usual 64 MiB there
        size = getattr(job.spec, role).shared_memory
        volumes.append({"name": "shm", "emptyDir": {"medium": "Memory", "sizeLimit": size}})
        mounts.append({"name": "shm", "mountPath": "/dev/shm"})
    if _keeps_weights_in_memory(job, role):
        volumes.append({"name": "gvm-weights", "emptyDir": {"medium": "Memory"}})
        mounts.append({"name": "gvm-weights", "mountPath": _WEIGHTS_DIR})
    return volumes, mounts


def _keeps_weights_in_memory(job: GVMTrainingJob, role: str) -> bool:
    sync = job.spec.weight_sync
    return role in (names.LEARNER, names.ROLLOUT) and sync.backend == "http" and sync.medium == "Memory"
