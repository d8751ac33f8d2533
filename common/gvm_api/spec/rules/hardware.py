"""Rules for GPUs, memory, pods and volumes."""

from typing import Any

from gvm_api.errors import SpecError
from gvm_api.job_models import URI
from gvm_api.rule import Expression, Rule, equals, filled, has, matches, number, value
from gvm_api.spec.mirror import SECRETS
from gvm_api.spec.values import GPUS, OUR_VARIABLES, OUR_VOLUMES, SERVED_RANKS, amount, gpus_in

_IS_GPU = f"(k.endsWith('.com/gpu') || k.startsWith('nvidia.com/mig-') || k in {list(GPUS)})"
_IS_WHOLE = "string({}[k]).matches('^[0-9]+$')"


def _num_gpus(role: str) -> Expression:
    """Number of GPUs per pod of a role."""
    limits = f"self.{role}.resources.limits"
    whole = f"{limits}.filter(k, {_IS_GPU} && {_IS_WHOLE.format(limits)}).map(k, int({limits}[k])).sum()"
    return Expression(
        value(f"{role}.resources.numGpus").evaluate, f"double({whole} + size(self.{role}.resources.claims))"
    )


JOB_MODEL = Rule(
    has("path") & matches("path", "^job:") & ~matches("path", URI),
    "path",
    "<path!r> does not name a job's model",
    "write job://NAME, or add /best, /final or /ITERATION",
)

RESOURCES = (
    Rule(
        Expression(
            lambda part: ", ".join(f"{k}: {n!r}" for k, n in gpus_in(part.limits).items() if not str(n).isdigit()),
            f"self.limits.exists(k, {_IS_GPU} && !{_IS_WHOLE.format('self.limits')})",
        ),
        "limits",
        "<match|entry> is not a whole number of GPUs",
        "write e.g. 1",
    ),
    Rule(
        Expression(
            lambda part: ", ".join(
                f"{k}: {n}" for k, n in gpus_in(part.requests).items() if str(n) != str(part.limits.get(k))
            ),
            f"self.requests.exists(k, {_IS_GPU} "
            "&& !(k in self.limits && string(self.requests[k]) == string(self.limits[k])))",
        ),
        "requests",
        "<match|entry for GPUs> differs from limits",
        "set GPUs in limits only",
    ),
)


def limits_cover_requests(resources: Any) -> None:
    """Kubernetes creates no pod that requests more than its limit. CEL cannot compare quantities in release 1.25."""
    for name, request in resources.requests.items():
        if amount(limit := resources.limits.get(name, request)) < amount(request):
            reason = f"{limit} is less than its request of {request}"
            raise SpecError(f"limits.{name}", reason, "raise it, or lower the request")


POD: tuple[Rule, ...] = (
    Rule(
        Expression(
            lambda pod: next((entry["name"] for entry in pod.env if entry["name"].startswith(OUR_VARIABLES)), ""),
            f"self.env.exists(e, e.name.startsWith('{OUR_VARIABLES}'))",
        ),
        "env",
        f"<match|{OUR_VARIABLES}*> is set by the operator",
        "remove it",
    ),
    Rule(
        Expression(
            lambda pod: next((volume["name"] for volume in pod.volumes if volume["name"] in OUR_VOLUMES), ""),
            f"self.volumes.exists(v, v.name in {list(OUR_VOLUMES)})",
        ),
        "volumes",
        f"name <match!r|({', '.join(OUR_VOLUMES)})> is already used",
        "choose another name for the volume",
    ),
)

ROLLOUT = (
    *POD,
    Rule(
        ~equals("topP", 1.0),
        "topP",
        "<topP|other than 1> would sample from a different distribution than the one being trained",
        "set topP: 1",
    ),
)

LORA = (
    Rule(
        equals("serving", "adapter") & (number("rank") > SERVED_RANKS[-1]),
        "rank",
        f"<rank> is more than the {SERVED_RANKS[-1]} that vLLM supports with serving adapter",
        "lower it, or set serving: merged",
    ),
)


def _instead_of_volume(field: str) -> Rule:
    return Rule(
        has(field) & filled("volume"), field, f"<{field}!r> cannot be combined with volume", "remove one of them"
    )


_POD_LOCAL_VOLUMES = ["emptyDir", "ephemeral"]
CODE = (_instead_of_volume("configMap"),)
STORAGE = (
    _instead_of_volume("existingClaim"),
    Rule(
        Expression(
            lambda storage: next((kind for kind in storage.volume if kind in _POD_LOCAL_VOLUMES), ""),
            f"self.volume.exists(k, k in {_POD_LOCAL_VOLUMES})",
        ),
        "volume",
        "<match> belongs to a single pod and ends with it, but the job's pods share the run directory",
        "use a claim, nfs or hostPath",
    ),
)

_LONGEST = number("dataset.maxPromptTokens") + number("rollout.maxResponseTokens")
_LEARNER_GPUS, _SERVER_GPUS = _num_gpus("learner"), _num_gpus("rollout")
_ALL_SERVER_GPUS = number("rollout.replicas") * _SERVER_GPUS
_HAS_A_PROCESS_PER_GPU = Expression(
    lambda spec: spec.learner.resources.num_gpus in (0, spec.learner.processes_per_node),
    f"{_LEARNER_GPUS.cel} in [0.0, double(self.learner.processesPerNode)]",
)
_NCCL = equals("weightSync.backend", "nccl")
_SERVES_ADAPTER = has("model.lora") & equals("model.lora.serving", "adapter")
_GIVEN_SECRET = Expression(
    lambda spec: next(
        (variable["name"] for variable in spec.learner.env if variable["name"] in SECRETS and variable.get("value")), ""
    ),
    f"self.learner.env.exists(e, e.name in {list(SECRETS)} && has(e.value) && e.value != '')",
)

ACROSS_SECTIONS = (
    Rule(
        has("learner.microBatchTokens") & (number("learner.microBatchTokens") < _LONGEST),
        "learner.microBatchTokens",
        "<learner.microBatchTokens> is less than the longest sequence (dataset.maxPromptTokens + "
        "rollout.maxResponseTokens = <longest|N>)",
        "raise it to <longest|N>",
        {"longest": _LONGEST.evaluate},
    ),
    *(
        Rule(
            _NCCL & (_num_gpus(role) < 1),
            "weightSync.backend",
            "nccl needs GPUs for both servers and learner",
            f"set {role}.resources.limits {{nvidia.com/gpu: 1}} or weightSync.backend: http",
        )
        for role in ("rollout", "learner")
    ),
    Rule(
        has("learner.processesPerNode") & ~_HAS_A_PROCESS_PER_GPU,
        "learner.processesPerNode",
        "<learner.processesPerNode> does not match the <learner.resources.numGpus> GPU<s|s> in learner.resources",
        "run one process per GPU: set processesPerNode: <learner.resources.numGpus|their number>",
        {"s": lambda spec: "" if spec.learner.resources.num_gpus == 1 else "s"},
    ),
    Rule(
        has("learner.offloadActivations")
        & value("learner.offloadActivations")
        & has("learner.gradientCheckpointing")
        & ~value("learner.gradientCheckpointing"),
        "learner.offloadActivations",
        "true needs learner.gradientCheckpointing, whose saved inputs it moves",
        "set gradientCheckpointing: true",
    ),
    Rule(
        equals("learner.offload", "all") & ~equals("learner.zeroStage", 3),
        "learner.offload",
        "all needs learner.zeroStage 3, not <learner.zeroStage|a lower one>",
        "set zeroStage: 3 or offload: optimizer",
    ),
    Rule(
        value("rollout.colocate") & ((number("learner.replicas") > 1) | _ALL_SERVER_GPUS.differs(_LEARNER_GPUS)),
        "rollout.colocate",
        "needs the same number of GPUs for all servers together (<servers|replicas × limit>) and for the learner "
        "(<learner.resources.numGpus|its limit>), on one node, not <learner.replicas|several>",
        "set replicas and resources.limits to match, or colocate: false",
        {"servers": _ALL_SERVER_GPUS.evaluate},
    ),
    Rule(
        value("rollout.colocate") & ~equals("learner.zeroStage", 1, 2),
        "rollout.colocate",
        "works only with learner.zeroStage 1 or 2, not <learner.zeroStage|0 or 3>, because DeepSpeed must move the "
        "learner's memory",
        "set zeroStage: 2, or colocate: false",
    ),
    Rule(
        value("rollout.colocate") & _NCCL,
        "rollout.colocate",
        "puts servers and learner on the same GPUs, but weightSync.backend nccl only connects different ones",
        "set backend: http, or colocate: false",
    ),
    Rule(
        _SERVES_ADAPTER & _NCCL,
        "model.lora.serving",
        "adapter does not work with weightSync.backend nccl, which sends merged weights",
        "set backend: http, or serving: merged",
    ),
    Rule(
        _SERVES_ADAPTER & equals("model.dtype", "float32") & (_SERVER_GPUS > 0),
        "model.lora.serving",
        "adapter does not work with model.dtype float32 on GPUs, because vLLM has no kernels for it",
        "set dtype: bfloat16, or serving: merged",
    ),
    Rule(
        has("storage.mirror") & _GIVEN_SECRET,
        "learner.env",
        "gives the value of <match|a store's key>, which would be recorded and uploaded with the job",
        "use valueFrom or envFrom with a Secret, and export it for `gvm run`",
    ),
)
