"""Validation of a job's spec, and which spec applies after a change.

not started       the spec as it is · refused where it is invalid
started           unchanged · changed where it may be · changed where it may not be · spoilt · defaults written out
ConfigMap         gone · of another version · spoilt by hand
"""

from datetime import UTC, datetime
from typing import Any

import pytest

from gvm_api.load import validate_job
from gvm_operator.children import manifests
from gvm_operator.decision.acceptance import Acceptance, accept
from gvm_operator.decision.observed import Observed


def judged(job: dict[str, Any], started: dict[str, Any] | None = None, text: str | None = None) -> Acceptance:
    if started is not None:
        text = manifests.job_file(validate_job(started))
    data = {"data": {"job.yaml": text}} if text is not None else {}
    config = {"kind": "ConfigMap", "metadata": {"name": "a-job"}, **data}
    children = (
        (config, {"kind": "Deployment", "metadata": {"name": "a-rollout"}})
        if started is not None or text is not None
        else ()
    )
    return accept(Observed(job=job, children=children, now=datetime(2026, 3, 2, tzinfo=UTC)))


def test_a_good_job_is_accepted_as_it_is(make_job) -> None:
    acceptance = judged(make_job(rollout={"replicas": 3}))
    assert (acceptance.reason, acceptance.message) == ("Accepted", "the spec is valid")
    assert acceptance.job is not None
    assert acceptance.job.spec.rollout.replicas == 3


def test_fields_added_by_the_api_server_are_accepted(make_job) -> None:
    job = make_job()
    job["metadata"] |= {"uid": "u", "resourceVersion": "7", "generation": 2, "managedFields": [{"manager": "kubectl"}]}
    job["status"] = {"phase": "Running", "field of another version": 1}
    assert judged(job).reason == "Accepted"


def test_every_fault_of_an_invalid_spec_is_named(make_job) -> None:
    acceptance = judged(make_job(rollout={"replicas": 0}, learner={"zeroStage": 9}))
    assert (acceptance.job, acceptance.reason) == (None, "InvalidSpec")
    first, second = acceptance.message.split("; ", 1)
    assert first.startswith("spec.rollout.replicas: 0 is not valid")
    assert "spec.learner.zeroStage: 9 is not valid" in second


def test_servers_on_the_learners_gpus_are_accepted_in_a_cluster(make_job) -> None:
    gpu = {"resources": {"limits": {"nvidia.com/gpu": 1}}}
    assert judged(make_job(rollout={"colocate": True, **gpu}, learner=gpu)).reason == "Accepted"


def test_a_message_stays_within_a_thousand_characters(make_job) -> None:
    unknown = {f"field{n}": n for n in range(100)}
    assert len(judged(make_job(rollout=unknown)).message) <= 1000


def test_a_name_too_long_for_its_children_is_refused(make_job) -> None:
    acceptance = judged(make_job(name="x" * 60))
    assert acceptance.reason == "InvalidSpec"
    assert acceptance.message.startswith("metadata.name:")


@pytest.mark.parametrize(
    ("section", "field", "value"),
    [
        ("rollout", "replicas", 5),
        ("runPolicy", "ttlSecondsAfterFinished", 60),
        ("runPolicy", "activeDeadlineSeconds", 60),
        ("runPolicy", "startupDeadlineSeconds", 60),
        ("runPolicy", "backoffLimit", 60),
    ],
)
def test_mutable_field_change_is_applied(make_job, section: str, field: str, value: Any) -> None:
    acceptance = judged(make_job(**{section: {field: value}}), started=make_job())
    assert acceptance.reason == "Accepted"
    assert acceptance.job is not None
    assert acceptance.job.spec.model_dump(mode="json")[section][field] == value


def test_suspend_change_is_applied(make_job) -> None:
    acceptance = judged(make_job(suspend=True), started=make_job())
    assert acceptance.reason == "Accepted"
    assert acceptance.job is not None
    assert acceptance.job.spec.suspend


def test_managed_by_is_immutable(make_job) -> None:
    acceptance = judged(make_job(managedBy="kueue.x-k8s.io/multikueue"), started=make_job())
    assert acceptance.message.startswith("spec.managedBy: cannot be changed after the start")


@pytest.mark.parametrize(
    ("section", "fields", "path"),
    [
        ("model", {"path": "other"}, "spec.model.path"),
        ("algorithm", {"seed": 5}, "spec.algorithm.seed"),
        ("evaluation", {"everyIterations": 7}, "spec.evaluation.everyIterations"),
        ("rollout", {"maxResponseTokens": 7}, "spec.rollout.maxResponseTokens"),
        ("storage", {"size": "1Gi"}, "spec.storage.size"),
    ],
)
def test_immutable_field_change_is_reported_and_not_applied(
    make_job, section: str, fields: dict[str, Any], path: str
) -> None:
    acceptance = judged(make_job(**{section: fields}), started=make_job())
    assert acceptance.reason == "ImmutableField"
    assert acceptance.message.startswith(f"{path}: cannot be changed after the start; change it back")
    assert acceptance.job is not None
    assert acceptance.job.spec == validate_job(make_job()).spec


def test_only_the_mutable_part_of_a_mixed_change_is_applied(make_job) -> None:
    acceptance = judged(make_job(rollout={"replicas": 5, "concurrency": 1}), started=make_job())
    assert acceptance.message.startswith("spec.rollout.concurrency:")
    assert acceptance.job is not None
    assert (acceptance.job.spec.rollout.replicas, acceptance.job.spec.rollout.concurrency) == (5, None)


def test_defaults_that_are_written_out_are_no_change(make_job) -> None:
    written_out = {**make_job(), "spec": validate_job(make_job()).spec.model_dump(mode="json", exclude_none=True)}
    assert judged(written_out, started=make_job()).reason == "Accepted"
    assert judged(make_job(), started=written_out).reason == "Accepted"


def test_a_list_that_is_put_in_another_order_is_a_change(make_job) -> None:
    sets = [{"name": "x", "path": "x"}, {"name": "y", "path": "y"}]
    job, other = make_job(evaluation={"datasets": sets}), make_job(evaluation={"datasets": sets[::-1]})
    assert judged(other, started=job).reason == "ImmutableField"


def test_spec_made_invalid_later_falls_back_to_the_started_spec(make_job) -> None:
    acceptance = judged(make_job(rollout={"replicas": 0}), started=make_job(rollout={"replicas": 2}))
    assert acceptance.reason == "InvalidSpec"
    assert acceptance.job is not None
    assert acceptance.job.spec.rollout.replicas == 2


@pytest.mark.parametrize("text", [None, "not: a job", "a: [", "{}", "kind: GVMTrainingJob\nspec: {gone: 1}"])
def test_current_spec_is_used_if_the_record_is_unreadable(make_job, text: str | None) -> None:
    acceptance = judged(make_job(rollout={"replicas": 2}), text=text)
    assert acceptance.reason == "Accepted"
    assert acceptance.job is not None
    assert acceptance.job.spec.rollout.replicas == 2
    assert judged(make_job(rollout={"replicas": 0}), text=text).job is None


def test_a_size_that_nobody_set_stays_as_it_was_at_the_start(make_job) -> None:
    """Another release may have another default, which the API server did not store."""
    started = make_job(allocation={"samplesPerPrompt": 0.25})
    acceptance = judged(make_job(), started)
    assert acceptance.reason == "Accepted"
    assert acceptance.job is not None
    assert acceptance.job.spec.allocation.samples_per_prompt == 0.25
    assert judged(make_job(allocation={"samplesPerPrompt": 0.5}), started).reason == "ImmutableField"
