"""The Job that copies the models of other jobs into a job's run directory, before any other pod starts. Pure.

Its pod is the only one that mounts those jobs' volumes. It only gets claims of the namespace, and volumes that the job
has itself, so naming a job reveals nothing that its author could not mount.
"""

import json
from collections.abc import Mapping
from typing import Any

from gvm_api import env, names
from gvm_api.base import Manifest
from gvm_api.errors import InvalidJobError, SpecError, SpecProblem
from gvm_api.job_models import JobModel
from gvm_api.paths import with_value
from gvm_api.spec import GVMTrainingJob
from gvm_host.model_folder import has_model_in_code
from gvm_host.user_code import relative_to
from gvm_operator.children import containers, placement
from gvm_operator.children.labels import checksum, job_object
from gvm_operator.children.pods import helper_template
from gvm_operator.children.site import Site

MODELS_LABEL = "gvm.rlhflow.dev/models"
"""On the Job and its pods: a checksum of what is copied where."""
TEMPLATE_LABEL = "gvm.rlhflow.dev/template"
"""On the Job: a checksum of its pod, which shows whether it is up to date."""
_SOURCES_DIR = "/gvm/sources"
_NUM_RETRIES = 3
_MEMORY = "256Mi"


def models_of(job: GVMTrainingJob) -> dict[str, JobModel]:
    """The models that the job takes from other jobs, by the field with their path."""
    named = {
        field: JobModel.named_by(model.path) or JobModel.copied_to(model.path, run=job.metadata.name)
        for field, model in job.spec.models.items()
    }
    return {field: model for field, model in named.items() if model is not None}


def refuse_own_model(job: GVMTrainingJob) -> None:
    """Raise InvalidJobError if the job would wait for itself."""
    for field, model in models_of(job).items():
        if model.job == job.metadata.name:
            fix = "give this job another name, or train the run further with gvm resume"
            raise InvalidJobError([SpecProblem(field, f"{model.uri!r} is the model of this job itself", fix)])


def with_copies(job: GVMTrainingJob, *, run: str = "") -> GVMTrainingJob:
    """The job as its pods get it, with the paths of the copies in its own run directory or in that of `run`."""
    for field, model in job.spec.models.items():
        if named := JobModel.named_by(model.path):
            job = with_value(job, field, named.copy_in(run or job.metadata.name))
    return job


def models_label(job: GVMTrainingJob) -> str:
    """The value of `MODELS_LABEL`."""
    return checksum([sorted(model.uri for model in models_of(job).values()), placement.run_volume(job)])


def copy_job(job: GVMTrainingJob, site: Site, sources: Mapping[str, GVMTrainingJob]) -> Manifest:
    """The Job. Without `sources`, which are the named jobs, it only checks whether the copies exist already.

    The pod is the learner's without its resources, so that a new volume is bound where the learner can run.

    Raises:
        SpecError: one of the named jobs has a volume that this job may not use.
    """
    command = containers.of_this_release("gvm_trainer.export.job_model")
    container = containers.like_learner(job, site, command)
    template = helper_template(job, names.MODEL_COPY, container, site, resources=_resources(job, site))
    pod, container = template["spec"], template["spec"]["containers"][0]
    requests = []
    for field, model in models_of(job).items():
        request = {"field": field, "uri": model.uri}
        if (source := sources.get(model.job)) is not None:
            request |= _mount_source(pod, source, field)
        requests.append(request)
    for name in sources:
        placement.prefer_node_of(pod, name)
    container["env"] = [*container["env"], {"name": env.MODELS_TO_COPY, "value": json.dumps(requests)}]
    template["metadata"]["labels"][MODELS_LABEL] = models_label(job)
    spec = {
        "completions": 1,
        "backoffLimit": _NUM_RETRIES,
        "activeDeadlineSeconds": job.spec.run_policy.startup_deadline_seconds,
        "template": template,
    }
    manifest = job_object(job, "batch/v1", "Job", names.MODEL_COPY, spec=spec)
    manifest["metadata"]["labels"] |= {MODELS_LABEL: models_label(job), TEMPLATE_LABEL: checksum(template)}
    return manifest


def _resources(job: GVMTrainingJob, site: Site) -> Manifest:
    """The allocator's, with some memory. Files go straight from one volume to the other, whatever their size."""
    resources: Manifest = containers.allocator(job, site).get("resources", {})
    if any("memory" in resources.get(kind, {}) for kind in ("requests", "limits")):
        return resources
    return {**resources, "requests": {**resources.get("requests", {}), "memory": _MEMORY}}


def _mount_source(pod: Manifest, source: GVMTrainingJob, field: str) -> dict[str, str]:
    """Mount what another job's model needs, and return the part of the request that says where."""
    name, volume = source.metadata.name, placement.run_volume(source)
    if not _mount(pod, {"mountPath": f"{_SOURCES_DIR}/{name}/run"}, volume):
        raise SpecError(
            field,
            f"job {name} keeps its run on a {next(iter(volume))} volume, but only claims can be read",
            "add that volume to learner.volumes",
        )
    places = {"volume": f"{_SOURCES_DIR}/{name}/run"}
    if base := _volume_of_base(source):
        mount, volume = base
        if _mount(pod, mount | {"mountPath": f"{_SOURCES_DIR}/{name}/base"}, volume):
            places |= {"baseFolder": mount["mountPath"], "baseVolume": f"{_SOURCES_DIR}/{name}/base"}
    return places


def _volume_of_base(source: GVMTrainingJob) -> tuple[Manifest, Manifest] | None:
    """If a job's models are adapters: the mount with the model that it started from, and the source of that volume."""
    spec = source.spec
    if spec.model.lora is None or spec.model.lora.export != "adapter":
        return None
    if spec.code is not None and spec.code.volume and has_model_in_code(spec):
        return {"mountPath": spec.code.path}, dict(spec.code.volume)
    volumes = {volume["name"]: _source_of(volume) for volume in (*spec.rollout.volumes, *spec.learner.volumes)}
    for mount in sorted(spec.learner.volume_mounts, key=lambda mount: -len(mount["mountPath"])):
        if mount["name"] in volumes and relative_to(spec.model.path, mount["mountPath"]) is not None:
            return {key: mount[key] for key in ("mountPath", "subPath") if key in mount}, volumes[mount["name"]]
    return None


def _mount(pod: Manifest, mount: Manifest, volume: Manifest) -> bool:
    """Mount a volume read-only, if the job may. A pod that lists a claim twice can hang, so its volumes are reused."""
    mounts, claim = pod["containers"][0]["volumeMounts"], placement.claim_in(volume)
    if any(existing["mountPath"] == mount["mountPath"] for existing in mounts):  # start and teacher are of one job
        return True
    same = [v["name"] for v in pod["volumes"] if (placement.claim_in(v) == claim if claim else _source_of(v) == volume)]
    if not same and not claim:
        return False
    name = same[0] if same else f"gvm-source-{len(pod['volumes'])}"
    if not same:
        pod["volumes"].append({"name": name, "persistentVolumeClaim": {"claimName": claim, "readOnly": True}})
    mounts.append({"name": name, **mount, "readOnly": True})
    return True


def _source_of(volume: Mapping[str, Any]) -> Manifest:
    return {key: value for key, value in volume.items() if key != "name"}
