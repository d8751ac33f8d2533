"""An integer may be written as Helm writes large ones."""

import pytest

from gvm_api.load import InvalidJobError, parse_job

JOB = """
apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata: {name: a}
spec: {model: {path: m}, dataset: {path: d.jsonl}, runPolicy: {activeDeadlineSeconds: %s}}
"""


def test_a_whole_number_with_an_exponent_is_an_integer():
    assert repr(parse_job(JOB % "2.592e+06", source="a").spec.run_policy.active_deadline_seconds) == "2592000"


@pytest.mark.parametrize("text", ["2.5", "'8'", "1e+300"])
def test_other_values_are_not(text):
    with pytest.raises(InvalidJobError, match="activeDeadlineSeconds"):
        parse_job(JOB % text, source="a")
