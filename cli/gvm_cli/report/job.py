"""How to reproduce a run: job file, command and version, without secrets. Pure."""

from importlib.metadata import PackageNotFoundError, version

import yaml
from pydantic_core import to_jsonable_python

from gvm_api.job_file.copies import public
from gvm_api.paths import section_at, value_at
from gvm_api.spec import API_VERSION, KIND, GVMTrainingJob
from gvm_api.spec.defaults import DERIVED

_METHOD = (
    "allocation.policy",
    "allocation.samplesPerPrompt",
    "algorithm.name",
    "algorithm.baseline",
    "algorithm.promptsPerIteration",
)
"""Always shown, because other defaults depend on whether a job states them."""


def job_yaml(job: GVMTrainingJob, *, with_defaults: bool) -> str:
    """The job as YAML, without anything that may be a key.

    Labels and annotations are omitted, because kubectl stores a copy of the whole job in one of them.
    """
    spec = job.spec.model_dump(mode="json", by_alias=True, exclude_none=True, exclude_defaults=not with_defaults)
    for path, derive in DERIVED.items():  # a value that is its section's default may not be this job's
        section, name = path.split(".")
        value = section_at(job.spec, path) and value_at(job.spec, path)
        if value is not None and (path in _METHOD or value != derive(job.spec)):
            spec.setdefault(section, {}).setdefault(name, to_jsonable_python(value, by_alias=True))
    metadata = {"name": job.metadata.name, "namespace": job.metadata.namespace}
    content = {"apiVersion": API_VERSION, "kind": KIND, "metadata": metadata, "spec": spec}
    return yaml.safe_dump(public(content), sort_keys=False, allow_unicode=True)


def operator_version() -> str:
    """Version of the installed gvm-operator."""
    try:
        return version("gvm-operator")
    except PackageNotFoundError:
        return "(unknown version)"
