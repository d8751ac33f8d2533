"""A real API server rejects every invalid field value and enforces every validation rule.

The unit tests ask an imitation the same.
"""

import json
import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import yaml
from bad_values import wrong_documents
from job_cases import BAD, FROZEN, GOOD_CHANGES, MUTABLE_VALUES, STARTED, WRITTEN_OUT, job_with
from kubernetes import client

from gvm_operator.clients.cluster import connect

ROOT = Path(__file__).parents[2]
GROUP, VERSION, PLURAL = "gvm.rlhflow.dev", "v1alpha1", "gvmtrainingjobs"
Refuse = Callable[[Any], str]
pytestmark = pytest.mark.filterwarnings("ignore::urllib3.exceptions.InsecureRequestWarning")


@pytest.fixture(scope="module")
def create(crd: None) -> Refuse:
    """Create a job without storing it; returns why it was refused, or an empty string."""
    api = client.CustomObjectsApi(connect())

    def create(job: dict[str, Any]) -> str:
        options = {"dry_run": "All", "field_validation": "Strict"}
        return refusal(lambda: api.create_namespaced_custom_object(GROUP, VERSION, "default", PLURAL, job, **options))

    return create


def refusal(request: Callable[[], Any]) -> str:
    """What the API server objects to, or an empty string."""
    try:
        request()
    except client.ApiException as error:
        if error.status not in (400, 422):
            raise
        return str(json.loads(error.body)["message"])
    return ""


@pytest.mark.slow
def test_a_wrong_value_anywhere_is_refused_and_its_field_is_named(create: Refuse) -> None:
    definition = yaml.safe_load((ROOT / "crds/gvmtrainingjobs.yaml").read_text())
    schema = definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
    right = yaml.safe_load((ROOT / "tests/golden/job.v1alpha1.yaml").read_text())
    assert create(right) == ""
    silent = {}
    for path, value, job in wrong_documents(right, schema):
        if path.startswith("spec."):
            said = create(job)
            if path not in said and re.sub(r"\[\d+\]", "", path) not in said:
                silent[f"{path}={value!r}"] = said
    assert silent == {}


def test_validation_rules_admit_good_jobs_and_reject_bad_ones(create: Refuse) -> None:
    assert {str(changes): said for changes in GOOD_CHANGES if (said := create(job_with(changes)))} == {}
    silent = {}
    for changes, path, words in BAD:
        said = create(job_with(changes))
        if words not in said:
            silent[f"{path}: {words}"] = said
    assert silent == {}


def test_only_mutable_fields_of_a_running_job_can_change(bench: Any) -> None:
    api = client.CustomObjectsApi(connect())
    place = (GROUP, VERSION, bench.namespace, PLURAL)
    api.create_namespaced_custom_object(*place, WRITTEN_OUT)
    name = WRITTEN_OUT["metadata"]["name"]
    api.patch_namespaced_custom_object_status(*place, name, {"status": STARTED})
    stored = api.get_namespaced_custom_object(*place, name)

    def change(where: str, value: Any) -> str:
        changed = job_with({where: value}, stored)
        return refusal(lambda: api.replace_namespaced_custom_object(*place, name, changed, dry_run="All"))

    assert {where: said for where, value in MUTABLE_VALUES.items() if (said := change(where, value))} == {}
    assert [where for where, value, names in FROZEN if f"{names} cannot be changed" not in change(where, value)] == []
