"""The CustomResourceDefinition.

Owns names, printed columns and everything around the schema. The validation rules are in `rules`.
"""

from gvm_api.migrations.first_release import DEADLINES
from gvm_api.spec import API_VERSION, KIND, JobSpec
from gvm_api.status import JobStatus
from tools.crd import defaults, retired
from tools.crd.rules import rules
from tools.crd.structural import Schema, at, structural, without_defaults

GROUP, _, VERSION = API_VERSION.partition("/")
PLURAL = "gvmtrainingjobs"
COLUMNS = (
    ("Phase", "string", ".status.phase", 0),
    ("Finding", "string", '.status.conditions[?(@.type=="Learning")].reason', 0),
    ("Iteration", "string", ".status.progress.summary", 0),
    ("Accuracy", "number", ".status.progress.accuracy", 0),
    ("Reward", "number", ".status.progress.evalReward.mean", 0),
    ("Accept", "number", ".status.progress.acceptRate", 0),
    ("Rollout", "string", '.status.roles[?(@.name=="rollout")].summary', 0),
    ("Learner", "string", '.status.roles[?(@.name=="learner")].summary', 0),
    ("Age", "date", ".metadata.creationTimestamp", 0),
    ("Restarts", "integer", ".status.restarts", 1),
    ("Message", "string", ".status.message", 1),
)
"""Name, type, path and priority; those of priority 1 are shown by `kubectl get -o wide`."""


def definition() -> Schema:
    """The CustomResourceDefinition of GVMTrainingJob."""
    version = {
        "name": VERSION,
        "served": True,
        "storage": True,
        "subresources": {
            "status": {},
            "scale": {
                "specReplicasPath": ".spec.rollout.replicas",
                "statusReplicasPath": ".status.replicas",
                "labelSelectorPath": ".status.selector",
            },
        },
        "additionalPrinterColumns": [
            {"name": name, "type": kind, "jsonPath": path} | ({"priority": priority} if priority else {})
            for name, kind, path, priority in COLUMNS
        ],
        "schema": {"openAPIV3Schema": _without_repeats(schema(), "", {})},
    }
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{PLURAL}.{GROUP}"},
        "spec": {
            "group": GROUP,
            "scope": "Namespaced",
            "names": {
                "kind": KIND,
                "listKind": f"{KIND}List",
                "plural": PLURAL,
                "singular": KIND.lower(),
                "shortNames": ["gvmjob", "gvmjobs"],
                "categories": ["all"],
            },
            "versions": [version],
        },
    }


def schema() -> Schema:
    """The structural schema of a job, rules included."""
    status = structural(JobStatus.model_json_schema())
    job: Schema = {
        "type": "object",
        "description": "One training run: vLLM servers, an allocator and a torchrun learner.",
        "required": ["spec"],
        "properties": {"spec": structural(JobSpec.model_json_schema()), "status": without_defaults(status)},
    }
    # Helm and Flux take a resource without a status for ready, but wait for one whose generation was not observed.
    at(job, "status")["default"] = {"observedGeneration": -1}
    _admit_earlier_releases(job)
    retired.keep_in(job)
    defaults.remove_from(job)
    for path, path_rules in rules(job).items():
        at(job, path)["x-kubernetes-validations"] = [rule._asdict() for rule in path_rules]
    return job


def _without_repeats(node: Schema, path: str, described: dict[str, str]) -> Schema:
    """With a reference in place of a long description that an earlier field has. `described` has their paths."""
    if text := node.get("description"):
        reference = f"As {described.setdefault(text, path)}."
        node["description"] = text if described[text] == path else min(text, reference, key=len)
    for name, field in node.get("properties", {}).items():
        _without_repeats(field, f"{path}.{name}".lstrip("."), described)
    for name, field in node.get("items", {}).get("properties", {}).items():
        _without_repeats(field, f"{path}[].{name}", described)
    return node


def _admit_earlier_releases(job: Schema) -> None:
    """Widen the schema by what stored jobs may have, and by the alias `runPolicy.suspend`."""
    policy = at(job, "spec.runPolicy")["properties"]
    policy["suspend"] = {
        "type": "boolean",
        "description": "Deprecated: write spec.suspend. The job is suspended while either is true.",
    }
    for name in DEADLINES:
        del policy[name]["maximum"]
    modes = at(job, "spec.storage.accessModes")
    modes["maxItems"] = 3
    modes["items"]["enum"] = [*modes["items"]["enum"], "ReadWriteOncePod"]
