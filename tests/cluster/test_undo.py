"""Edits of a job that has started, on a real API server with the operator.

Every accepted edit can be undone, and the run's own values are always accepted. No other value reaches the run, and
neither is it ignored without a word.
"""

import copy
import itertools

import pytest
from hypothesis import HealthCheck, Phase, example, given, settings
from hypothesis import strategies as st
from job_cases import ROLES, job_with
from kubernetes import client

from gvm_api import yaml_format
from gvm_operator.clients.cluster import connect

pytestmark = pytest.mark.filterwarnings("ignore::urllib3.exceptions.InsecureRequestWarning")

NUMBERS = itertools.count()
NOWHERE = {f"spec/{role}/nodeSelector": {"gvm-test": "no-node-has-this"} for role in ROLES}
BASE = job_with(
    {
        "spec/model/lora": {"alpha": 16},
        "spec/reward/parts": [{"name": "right"}],
        "spec/evaluation/datasets": [{"name": "heldout", "path": "eval.jsonl"}],
        **NOWHERE,
    }
)
VALUES = {
    "learner/learningRate": (3e-4, 1e-3),  # derived
    "learner/weightDecay": (0.1, 0.2),  # with a fixed default
    "learner/adamBetas": ([0.8, 0.9], [0.7, 0.9]),
    "algorithm/loss": ("dppo", "cispo"),
    "algorithm/maxStaleness": (2, 3),  # others are derived from it
    "algorithm/maxIterations": (7, 8),
    "rollout/maxResponseTokens": (256, 512),
    "rollout/stop": (["</a>"], ["</b>"]),
    "rollout/requestRetries": (7, 8),  # it may change while the job is suspended
    "dataset/systemPrompt": ("Add.", "Think."),  # without a default
    "model/lora/rank": (8, 4),  # in an optional section
    "allocation/exploration": (0.2, 0.3),
    "reward/parts/0/weight": (2.0, 3.0),  # in entries of lists
    "evaluation/datasets/0/limit": (48, 64),
    "evaluation/everyIterations": (3, 4),
    "storage/storageClassName": ("fast", "slow"),  # leaving it out means "none"
}
"""Two values for each kind of field."""
FIELDS = st.sampled_from(list(VALUES))
REMOVE, OF_THE_RUN, OTHER = "remove it", "write the run's value", "write another value"


def section_in(spec, field):
    for step in field.split("/")[:-1]:
        spec = spec[int(step)] if step.isdecimal() else spec.setdefault(step, {})
    return spec


def value_in(spec, field):
    return section_in(copy.deepcopy(spec), field).get(field.rpartition("/")[2])


def with_field(spec, field, value):
    """None removes the field."""
    spec = copy.deepcopy(spec)
    section, name = section_in(spec, field), field.rpartition("/")[2]
    section.pop(name, None)
    section.update({} if value is None else {name: value})
    return spec


class Job:
    """A job that has started, and whose file is applied as by a GitOps tool."""

    def __init__(self, bench, wait, spec):
        self.bench, self.wait, self.name = bench, wait, f"job-{next(NUMBERS)}"
        self.api = client.CustomObjectsApi(connect())
        assert self.apply(spec) == "accepted"
        wait(lambda: bench.exists("Job", f"{self.name}-learner-0") and bench.status(self.name).get("startTime"))

    def apply(self, spec):
        place = ("gvm.rlhflow.dev", "v1alpha1", self.bench.namespace, "gvmtrainingjobs", self.name)
        manifest = BASE | {"metadata": {"name": self.name}, "spec": spec}
        try:
            self.api.patch_namespaced_custom_object(
                *place, manifest, field_manager="flux", _content_type="application/apply-patch+yaml"
            )
        except client.ApiException as error:
            if "cannot be changed" not in str(error.body):
                raise
            return "refused by the API server"
        generation = self.bench.job(self.name)["metadata"]["generation"]
        accepted = self.bench.until_condition(self.name, "Accepted", observedGeneration=generation)
        assert accepted["reason"] in ("Accepted", "ImmutableField"), accepted
        return "accepted" if accepted["status"] == "True" else "refused by the operator"

    def run(self):
        """The values that its pods read."""
        config = self.bench.cluster.get("ConfigMap", self.bench.namespace, f"{self.name}-job")
        return yaml_format.load_all(config["data"]["job.yaml"])[0]["spec"]


@settings(max_examples=5, suppress_health_check=list(HealthCheck), phases=[Phase.explicit, Phase.generate])
@given(
    stated=st.sets(FIELDS),
    edits=st.lists(st.tuples(FIELDS, st.sampled_from([REMOVE, OF_THE_RUN, OTHER])), min_size=6, max_size=10),
)
@example(stated=set(VALUES), edits=[(field, kind) for field in VALUES for kind in (REMOVE, OTHER, OF_THE_RUN)])
@example(stated={"algorithm/maxStaleness"}, edits=[(field, kind) for field in VALUES for kind in (OTHER, OF_THE_RUN)])
def test_accepted_edits_can_be_undone_and_only_the_run_s_values_are_accepted(bench, operator, wait, stated, edits):
    spec = BASE["spec"]
    for field in stated:
        spec = with_field(spec, field, VALUES[field][0])
    job = Job(bench, wait, spec)
    run, history = job.run(), [spec]
    for field, kind in edits:
        value = {REMOVE: None, OF_THE_RUN: value_in(run, field), OTHER: VALUES[field][1]}[kind]
        edited = with_field(spec, field, value)
        outcome = job.apply(edited)
        if outcome != "refused by the API server":
            spec = edited
        if all(value_in(edited, each) in (None, value_in(run, each)) for each in VALUES):
            lacks_class = value_in(edited, "storage/storageClassName") != value_in(run, "storage/storageClassName")
            assert (outcome == "accepted") != lacks_class, (field, kind, outcome)
        else:
            assert outcome != "accepted", (field, kind)
        if outcome == "accepted" and spec != history[-1]:
            history.append(spec)
    for earlier in reversed(history):
        assert job.apply(earlier) == "accepted"
    assert job.apply(run) == "accepted", "with all values written out"
    assert job.apply(history[0] | {"suspend": True}) == "accepted"
    assert job.run() | {"suspend": False} == run
    bench.cluster.delete("GVMTrainingJob", bench.namespace, job.name)


def test_a_change_between_stated_values_is_refused_at_once_and_one_while_suspended_can_be_undone(bench, operator, wait):
    first = with_field(with_field(BASE["spec"], "learner/learningRate", 3e-4), "rollout/requestRetries", 7)
    job = Job(bench, wait, first)
    run = job.run()
    assert job.apply(with_field(first, "learner/learningRate", 1e-3)) == "refused by the API server"
    changed = with_field(first, "rollout/requestRetries", 8)
    for spec in (changed | {"suspend": True}, changed, first | {"suspend": True}, first):
        assert job.apply(spec) == "accepted"
        bench.until_phase(job.name, "Suspended" if spec.get("suspend") else "Pending")
        assert spec.get("suspend") or value_in(job.run(), "rollout/requestRetries") == spec["rollout"]["requestRetries"]
    assert job.run() == run
