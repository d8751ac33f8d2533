"""Exports a job's model to a claim. `gvm export` itself runs in a pod, so no weights leave the cluster."""

import math
import re
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import PurePosixPath
from typing import Self

from kubernetes.utils import parse_quantity

from gvm_api import names, resolved
from gvm_api.paths import with_value
from gvm_api.spec import GVMTrainingJob, JobSpec
from gvm_cli.records import reader_pod
from gvm_cli.records.cluster_session import ClusterFilesError, ClusterSession, Manifest
from gvm_cli.records.job_files import JobFiles
from gvm_cli.terminal import printable, warn
from gvm_host.model_folder import has_model_in_code
from gvm_operator.children import containers, manifests, placement
from gvm_operator.children.pods import helper_template
from gvm_operator.children.site import Images, cluster_site
from gvm_runs.inputs import RunInputs
from gvm_runs.models import RunModels

_ROLE = "exporter"
_MOUNT = "/gvm/export"
_REQUESTS = {"cpu": "100m", "memory": "256Mi"}
_DISK = "ephemeral-storage"


@dataclass(frozen=True, slots=True)
class ClaimFolder:
    """A folder on a claim, written as in KServe's storageUri."""

    claim: str
    folder: PurePosixPath

    @classmethod
    def parse(cls, text: str) -> Self:
        """Read pvc://CLAIM/FOLDER, in which a path may have lost a slash. Raises ValueError."""
        claim, _, folder = re.sub("^pvc:/*", "", text).partition("/")
        path = PurePosixPath(folder)
        if not names.is_object_name(claim) or not path.parts or ".." in path.parts:
            raise ValueError(f"pvc://{claim}/{folder}: is not a folder on a claim; write it like pvc://models/my-model")
        return cls(claim, path)

    def __str__(self) -> str:
        return f"pvc://{self.claim}/{self.folder}"


def export_to_claim(name: str, namespace: str | None, target: ClaimFolder, options: Sequence[str]) -> int:
    """Export the model of a job, show the output, and return the exit code. `options` are those of `gvm export`.

    Raises:
        ValueError: the job has no files.
        ClusterFilesError: the cluster refuses something, or the pod does not start.
    """
    recorded, num_parameters = _records(name, namespace)
    with JobFiles(name, namespace) as files, ClusterSession(namespace) as session:
        if not files.has_started:
            raise ValueError(f"{name}: has not written anything; {files.state}; {files.see_status}")
        job = files.job if files.is_deleted else reader_pod.with_defaults_of(name, files.job, session)
        images = _images(job, files.owner, session)
        existing = session.get("PersistentVolumeClaim", target.claim)
        if existing and target.claim == names.run_claim(name) and existing["metadata"].get("ownerReferences"):
            warn([f"claim {target.claim} is deleted with its job; export to another claim to keep the model"])
        if existing is None:
            session.create(claim := _claim_like_the_run(job, target.claim, session))
            size = claim["spec"]["resources"]["requests"]["storage"]
            sys.stderr.write(f"gvm: created claim {target.claim} of {size}, which stays until you delete it\n")
        if files.is_deleted:  # its claim has only recorded how the allocator mounted it
            learner = job.spec.learner.model_copy(update=dict(job.spec.allocator) | {"image": None})
            job = with_value(job, "spec.learner", learner)
        pod = partial(
            exporter, job, images, target, options, owner=files.owner, recorded=recorded, num_parameters=num_parameters
        )
        code, log = session.run(pod, f"exports job {name}")
    log = log.replace(f"{_MOUNT}/{target.folder}", str(target)).replace(cluster_site(job, images).run_dir, name)
    for line in log.splitlines():
        print(printable(line), file=sys.stderr if code or line.startswith("gvm: ") else sys.stdout)
    return code


def _records(name: str, namespace: str | None) -> tuple[JobSpec | None, int | None]:
    """The spec of a deleted job, and the number of parameters of an adapter's model, as far as they are known.

    The pod that reads them ends before the exporter needs the claim.
    """
    with JobFiles(name, namespace) as files:
        if not files.is_deleted and files.job.spec.model.lora is None:
            return None, None
        with files.models() as models:
            if models is None:
                return None, None
            return models.spec if files.is_deleted else None, recorded_parameters(models)


def recorded_parameters(models: RunModels) -> int | None:
    """The size of the model that a run has trained. None if the run has not recorded it."""
    inputs = RunInputs.read(models.run.path)
    return inputs.initial_model.num_parameters if inputs is not None else None


def _images(job: GVMTrainingJob, owner: Manifest, session: ClusterSession) -> Images:
    """The job's own learner image, or else the one that the operator uses now."""
    status = owner.get("status") or {}
    if not (job.spec.learner.image or status.get("learnerImage")):
        status = (session.operator_defaults() or {}).get("status", {})
    if not (image := job.spec.learner.image or status.get("learnerImage")):
        raise ClusterFilesError("no operator has named the learner's container image in that namespace")
    return Images(learner=image, learner_cuda=image, rollout=image, pull_secrets=tuple(status.get("pullSecrets", ())))


def _claim_like_the_run(job: GVMTrainingJob, name: str, session: ClusterSession) -> Manifest:
    """A claim with the class, the access modes and the size of the one that holds the run."""
    claim = manifests.unowned_claim(job, name, job.spec.storage.size)
    run_claim = placement.claim_in(placement.run_volume(job))
    if run_claim and (run := session.get("PersistentVolumeClaim", run_claim)):
        kept = ("accessModes", "resources", "storageClassName")
        claim["spec"] = {key: value for key, value in run["spec"].items() if key in kept and value}
    return claim


def exporter(
    job: GVMTrainingJob,
    images: Images,
    target: ClaimFolder,
    options: Sequence[str],
    *,
    owner: Manifest,
    sets_user_id: bool,
    recorded: JobSpec | None = None,
    num_parameters: int | None = None,
) -> Manifest:
    """The learner's pod without its GPUs. It only gets the learner's volumes and variables for an adapter's model.

    `recorded` is the spec with which a deleted job has trained, and `num_parameters` the model's recorded size.
    """
    spec, learner = job.spec, job.spec.learner
    needs_base = spec.model.lora is not None
    if not needs_base:
        template = {**learner.pod_template, "spec": _without_volumes(learner.pod_template.get("spec", {}))}
        unneeded = dict.fromkeys(("env", "env_from", "volumes", "volume_mounts"), ())
        learner = learner.model_copy(update={**unneeded, "pod_template": template})
    code = spec.code if needs_base and has_model_in_code(spec) else None
    job = job.model_copy(update={"spec": spec.model_copy(update={"learner": learner, "code": code})})
    site = cluster_site(job, images, sets_user_id=sets_user_id)
    command = ["python", "-m", "gvm_cli.main", "export", site.run_dir, f"{_MOUNT}/{target.folder}", *options]
    form = "adapter" if "--format=adapter" in options else "merged"
    resources = _resources(recorded or spec, num_parameters, form=form)
    template = helper_template(job, _ROLE, containers.like_learner(job, site, command), site, resources=resources)
    pod, container = template["spec"], template["spec"]["containers"][0]
    volume = next((v["name"] for v in pod["volumes"] if placement.claim_in(v) == target.claim), None)
    if volume is None:  # a pod that lists a claim twice can hang
        pod["volumes"].append({"name": (volume := "gvm-export"), "persistentVolumeClaim": {"claimName": target.claim}})
    container["volumeMounts"].append({"name": volume, "mountPath": _MOUNT})
    placement.prefer_node_of(pod, job.metadata.name)
    return reader_pod.standalone(job, template, role=_ROLE, owner=owner)


def _resources(spec: JobSpec, num_parameters: int | None, *, form: str) -> Manifest:
    """An adapter's model is downloaded as by the learner, and has to be loaded if the format changes."""
    learner, lora = spec.learner.resources, spec.model.lora
    amounts = {**learner.limits, **learner.requests}  # as in Kubernetes, a limit alone is also the request
    requests: Manifest = dict(_REQUESTS)
    if lora is not None and _DISK in amounts:
        requests[_DISK] = amounts[_DISK]
    if lora is not None and lora.export != form:
        enough = [size for size in (amounts.get("memory"), _model_memory(spec, num_parameters)) if size is not None]
        requests["memory"] = min(enough, key=parse_quantity, default=_REQUESTS["memory"])
    return {"requests": requests, "limits": learner.limits}


def _model_memory(spec: JobSpec, num_parameters: int | None) -> str | None:
    """An estimate: 1.5 times the weights, and 2 GiB for the process. None if the model's size is not known."""
    if num_parameters is None:
        return None
    value_bytes = resolved.value_bytes(spec.model, on_gpu=spec.learner.resources.num_gpus > 0)
    return f"{math.ceil(1.5 * value_bytes * num_parameters / 2**30) + 2}Gi"


def _without_volumes(pod: Manifest) -> Manifest:
    return {key: value for key, value in pod.items() if key not in ("volumes", "containers", "initContainers")}
