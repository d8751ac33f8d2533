"""The operator's settings, read from environment variables GVM_OPERATOR_*."""

import json
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Literal
from urllib.parse import urlsplit

from pydantic import Field, ValidationError, field_validator

from gvm_api.base import Contract, field_docstrings
from gvm_api.errors import SpecError
from gvm_api.load import one_line, spec_error
from gvm_operator.children.defaults import JobDefaults
from gvm_operator.children.network import Neighbours
from gvm_operator.children.site import Images

PREFIX = "GVM_OPERATOR_"


class Settings(Contract):
    """Settings of one operator. Each field's variable is GVM_OPERATOR_ followed by its name in capitals."""

    watch_namespaces: tuple[str, ...] = ()
    """Namespaces whose jobs to run, comma-separated. Empty: all, which needs cluster-wide permissions."""

    namespace: str = ""
    """The operator's own namespace, from which the jobs' NetworkPolicies let it in. Empty outside a cluster."""

    serve_own_namespace: bool = False
    """Also run those jobs in the operator's own namespace that could use its service account and token key."""

    service_account: str = ""
    """The operator's service account. Empty: no job runs in its namespace, unless the setting above allows all."""

    token_key_secret: str = ""
    """The Secret with the token key. Empty: as for the service account."""

    rollout_image: str = Images().rollout
    """Default container image of vLLM servers."""

    allocator_image: str = Images().allocator
    """Default container image of allocators."""

    learner_image: str = Images().learner
    """Default container image of learners."""

    rollout_cuda_image: str = ""
    """Default container image of servers with GPUs. Empty: the rollout image if that is set, or else gvm-cuda."""

    learner_cuda_image: str = ""
    """Default container image of learners with GPUs. Empty: the learner image if that is set, or else gvm-cuda."""

    set_user_id: bool = True
    """Run the jobs' pods as user and group 1000. Turn it off where the cluster assigns them, as OpenShift does."""

    image_pull_policy: Literal["", "Always", "IfNotPresent", "Never"] = ""
    """Default pull policy of jobs. Empty: Kubernetes' default."""

    image_pull_secrets: tuple[str, ...] = ()
    """Secrets for pulling container images, comma-separated. They must exist in the jobs' namespaces."""

    job_defaults: JobDefaults = JobDefaults()
    """The chart's jobDefaults, as JSON."""

    token_key_file: Path = Path("/var/run/gvm-operator/token-key")
    """File with the key from which the jobs' bearer tokens are derived."""

    allocator_url: str = "http://{name}-allocator.{namespace}.svc:8000"
    """Address of a job's allocator; {name} and {namespace} are replaced. Change it to run the operator outside the
    cluster."""

    kueue: bool = False
    """Let jobs with the label kueue.x-k8s.io/queue-name wait until Kueue admits them."""

    require_queue: bool = False
    """Refuse jobs that name no queue, which would otherwise run outside of Kueue's quotas."""

    network_policies: bool = True
    """Create NetworkPolicies for each job."""

    monitoring_namespace: str = ""
    """Namespace whose pods may scrape the jobs' metrics. Empty: none."""

    lost_node_seconds: int = Field(default=300, ge=0, le=10**9)
    """Seconds after which the pods of a node that does not respond are force-deleted, so that their jobs go on
    elsewhere. 0: never."""

    resync_seconds: float = Field(default=60.0, gt=0, allow_inf_nan=False)
    """Seconds between complete listings, which catch changes that no event reported."""

    progress_seconds: float = Field(default=10.0, gt=0, allow_inf_nan=False)
    """Seconds between reading the progress of a running job."""

    workers: int = Field(default=8, ge=1, le=64)
    """Number of jobs reconciled at the same time."""

    health_port: int = Field(default=8080, ge=1, le=65535)
    """Port for GET /healthz, which opens after the first complete listing, and fails if the last one is too old."""

    metrics_port: int = Field(default=9090, ge=1, le=65535)
    """Port for GET /metrics."""

    log_format: Literal["plain", "json"] = "plain"
    """plain for people, json for log collectors."""

    log_level: Literal["DEBUG", "INFO", "WARNING", "ERROR"] = "INFO"
    """Lowest level to log."""

    @field_validator("job_defaults", mode="before")
    @classmethod
    def _is_json(cls, setting: Any) -> Any:
        return read_job_defaults(json.loads(setting)) if isinstance(setting, str) else setting

    @field_validator("allocator_url")
    @classmethod
    def _is_a_pattern(cls, url: str) -> str:
        try:
            example = urlsplit(url.format(name="name", namespace="namespace"))
            is_url = example.scheme in ("http", "https") and bool(example.hostname) and example.port != 0
        except (LookupError, ValueError, AttributeError) as error:
            raise ValueError(
                f"{url!r} is not a valid pattern ({error}); use only {{name}} and {{namespace}}"
            ) from error
        if not is_url:
            raise ValueError(f"{url!r} is not a URL; write http://HOST:PORT")
        return url

    @property
    def neighbours(self) -> Neighbours | None:
        """Who may connect to the jobs' pods. None if there are no NetworkPolicies."""
        if not self.network_policies:
            return None
        return Neighbours(operator=self.namespace, monitoring=self.monitoring_namespace)

    @property
    def guarded_namespace(self) -> str:
        """Namespace in which jobs must not reach the operator's account or key. Empty if every job may run there."""
        return "" if self.serve_own_namespace else self.namespace

    @property
    def images(self) -> Images:
        """Images of the jobs' pods."""
        defaults, set_fields = Images(), self.model_fields_set
        rollout_cuda = self.rollout_image if "rollout_image" in set_fields else defaults.rollout_cuda
        learner_cuda = self.learner_image if "learner_image" in set_fields else defaults.learner_cuda
        return Images(
            rollout_cuda=self.rollout_cuda_image or rollout_cuda,
            learner_cuda=self.learner_cuda_image or learner_cuda,
            rollout=self.rollout_image,
            allocator=self.allocator_image,
            learner=self.learner_image,
            pull_policy=self.image_pull_policy,
            pull_secrets=self.image_pull_secrets,
        )


def read_job_defaults(value: object) -> JobDefaults:
    """Validate the chart's `jobDefaults`. As in Helm, a key whose value is null is unset.

    Raises:
        ValueError: they are invalid. The message names the field.
    """
    if isinstance(value, dict):
        value = {key: inner for key, inner in value.items() if inner is not None}
    try:
        return JobDefaults.model_validate(value, by_alias=True, by_name=False)
    except ValidationError as error:
        problem = spec_error(JobDefaults, error.errors()[0])
        raise problem.at(f"jobDefaults.{problem.field}".rstrip(".")) from error


def describe_settings() -> str:
    """Every variable with its meaning and default, for --help."""
    defaults = Settings().model_dump(by_alias=False, exclude={"job_defaults"})
    return "\n".join(
        f"  {PREFIX}{name.upper()}\n      {field_docstrings(Settings)[name]} Default: {defaults.get(name) or 'none'}"
        for name in Settings.model_fields
    )


def read_settings_to_serve(environment: Mapping[str, str] = os.environ) -> tuple[Settings, str]:
    """`read_settings`, but invalid jobDefaults are left out, and their problem is returned: running jobs need none."""
    without_defaults = read_settings({**environment, f"{PREFIX}JOB_DEFAULTS": ""})
    try:
        return read_settings(environment), ""
    except SpecError as error:
        return without_defaults, str(error.at(""))


def read_settings(environment: Mapping[str, str] = os.environ) -> Settings:
    """Read the settings from the environment. Empty variables are ignored.

    Raises:
        SpecError: a value is invalid, or a variable with our prefix is unknown. Its field is the variable.
    """
    variables = {
        name.removeprefix(PREFIX).lower(): value
        for name, value in environment.items()
        if name.startswith(PREFIX) and value
    }
    lists = ("watch_namespaces", "image_pull_secrets")
    values = {
        name: tuple(part.strip() for part in value.split(",") if part.strip()) if name in lists else value
        for name, value in variables.items()
    }
    try:
        return Settings.model_validate(values, by_name=True, by_alias=False)
    except ValidationError as error:
        first = error.errors(include_url=False)[0]
        name = PREFIX + str(first["loc"][0]).upper()
        if isinstance(cause := first.get("ctx", {}).get("error"), SpecError):
            raise SpecError.wrapping(cause, field=name) from error
        reason = one_line(f"{first.get('input')!r} is not valid: {first['msg']}", 1000)
        fix = f"valid settings: {', '.join(sorted(Settings.model_fields))}"
        raise SpecError(name, reason, fix if first["type"] == "extra_forbidden" else "") from error
