"""Every field of a job, with every kind of value that it cannot have: command line and API server refuse it alike.

The table is made of the schema: what a field takes and what it does not, and an unknown field in every object. What is
wrong between fields is in test_crd_rules.
"""

from pathlib import Path
from typing import Any

import pytest
import yaml
from bad_values import wrong_documents

from gvm_api.load import InvalidJobError, validate_job

# Has every field.
JOB = yaml.safe_load((Path(__file__).parents[2] / "golden/job.v1alpha1.yaml").read_text())


def test_a_wrong_value_anywhere_is_one_line_that_names_its_field_and_admitted_nowhere(api_server: Any) -> None:
    schema = {"properties": {"spec": api_server.schema["properties"]["spec"]}}
    wrong = [each for each in wrong_documents(JOB, schema) if each.path.startswith("spec.")]
    assert len(wrong) > 700
    for path, value, job in wrong:
        with pytest.raises(InvalidJobError) as refused:
            validate_job(job)
        (line,) = refused.value.problems
        assert line.startswith(f"{path}: "), f"{value!r} at {path}"
        assert "\n" not in line
        parent, _, name = path.rpartition(".")
        assert {
            refusal.path == path or (refusal.path == parent and f"'{name}' was unexpected" in refusal.message)
            for refusal in api_server.admit(job)
        } == {True}, f"{value!r} at {path}"
