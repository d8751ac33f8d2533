"""The table of retired fields and values: new jobs are refused, and stored ones are converted."""

import pytest
from job_cases import RETIRED_SPECS, job_with

from gvm_api.base import section_of
from gvm_api.errors import RetiredError
from gvm_api.load import job_warnings, validate_job
from gvm_api.migrations.continuing import successions
from gvm_api.migrations.jobs import upgraded_manifest
from gvm_api.migrations.table import RETIRED, RETIRED_POLICIES
from gvm_api.spec import JobSpec
from gvm_api.status import JobStatus
from gvm_api.wire import RegisterJob


def manifest_with(spec):
    return job_with({f"spec/{part}/{name}": value for part, fields in spec.items() for name, value in fields.items()})


def stored(**spec):
    """Converted, and then held to all of today's rules."""
    return validate_job(upgraded_manifest(manifest_with(spec))).spec


def _gpus(num):
    return {"resources": {"limits": {"nvidia.com/gpu": num}}}


@pytest.mark.parametrize(("spec", "words"), RETIRED_SPECS, ids=[words for _, words in RETIRED_SPECS])
def test_a_new_job_is_refused_with_the_replacement_and_a_stored_one_is_valid(spec, words):
    with pytest.raises(RetiredError, match=words):
        validate_job(manifest_with(spec))
    assert validate_job(manifest_with(spec), is_recorded=True).spec == stored(**spec)


def test_the_models_have_no_retired_field():
    sections = {field.alias: section_of(field) for field in JobSpec.model_fields.values()}
    for row in RETIRED:
        section, name = row.path.split(".", 1)
        assert (name in {field.alias for field in sections[section].model_fields.values()}) == bool(row.values)


def test_a_former_default_only_gets_a_warning_and_none_if_the_api_server_filled_it_in():
    manifest = manifest_with({"allocation": {"schedule": "sequential"}})
    job = validate_job(manifest)
    assert list(map(str, job_warnings(job, manifest))) == [
        "spec.allocation.schedule: is retired, and has no effect; remove it"
    ]
    manifest["metadata"]["uid"] = "1"
    assert list(map(str, job_warnings(job, manifest))) == []


@pytest.mark.parametrize("policy", sorted(RETIRED_POLICIES))
def test_a_retired_policy_keeps_its_budget_and_is_no_plug_in(policy):
    allocation = stored(allocation={"policy": policy, "groupSize": 6}).allocation
    assert allocation.policy == "gvm_auto"
    assert allocation.samples_per_prompt == {"gvm": 0.5, "gvm_select": 0.25}.get(policy, 8)
    assert allocation.min_samples == (1 if policy in ("gvm", "gvm_select", "first_accept") else 6)
    with pytest.raises(ValueError, match="is retired; set policy: gvm_auto"):
        RegisterJob.model_validate({"allocation": {"policy": policy}})


def test_a_budget_in_tokens_becomes_one_in_samples():
    spec = stored(allocation={"policy": "gvm", "tokensPerPrompt": 100}, rollout={"maxResponseTokens": 400})
    assert spec.allocation.samples_per_prompt == 0.5


def test_only_the_budget_that_a_run_continues_with_is_announced():
    job = manifest_with({"allocation": {"policy": "gvm", "tokensPerPrompt": 160}, "rollout": {"maxResponseTokens": 80}})
    said = " ".join(map(str, successions(job, None)))
    assert (said.count("samplesPerPrompt"), "samplesPerPrompt: 4.0" in said) == (1, True)


def test_a_status_of_0_1_0_is_read_whole():
    role = {"desired": 2, "ready": 1, "failed": 0, "summary": "1/2"}
    status = JobStatus.model_validate({"iteration": 3, "maxIterations": 20, "accuracy": 0.5, "rollout": role})
    assert (status.progress.summary, status.progress.accuracy, status.role("rollout").ready) == ("3/20", 0.5, 1)


@pytest.mark.parametrize(
    ("spec", "obstacle"),
    [
        ({"weightSync": {"backend": "nccl"}, "rollout": _gpus(1), "learner": _gpus(1)}, "weightSync.backend nccl"),
        ({"rollout": _gpus(2) | {"engineArgs": {"data-parallel-size": 2}}}, "data-parallel-size"),
    ],
)
def test_servers_that_cannot_load_in_mid_response_only_sample_one_iteration_ahead(spec, obstacle):
    with pytest.raises(RetiredError, match=f"maxStaleness: 4 syncs weights in mid-response, .* {obstacle}"):
        validate_job(manifest_with(spec | {"algorithm": {"maxStaleness": 4}}))
    assert stored(**spec, algorithm={"maxStaleness": 4}).algorithm.max_staleness == 1
    assert stored(algorithm={"maxStaleness": 4}).algorithm.max_staleness == 4
