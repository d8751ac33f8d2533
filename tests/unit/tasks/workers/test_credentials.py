"""Credentials are withheld from workers and masked by the learner."""

import os
import subprocess
import sys
from unittest import mock

import pytest
from hypothesis import given
from hypothesis import strategies as st
from job_cases import job_with

from gvm_api import env, yaml_format
from gvm_api.keys import is_key_name
from gvm_api.load import validate_job
from gvm_api.spec.mirror import SECRETS
from gvm_tasks.workers import credentials


def test_workers_get_no_address_of_the_job(monkeypatch):
    for name in (env.ROLLOUT_URLS, env.ALLOCATOR_URL, env.WEIGHTS_HOST, env.RENDEZVOUS_HOST, "SEARCH_URL"):
        monkeypatch.setenv(name, "an-address")
    assert [name for name, value in credentials.environment().items() if value == "an-address"] == ["SEARCH_URL"]


def test_a_key_is_masked_after_the_learner_has_removed_its_variable():
    code = (
        "import os; del os.environ['AWS_SECRET_ACCESS_KEY']; from gvm_tasks.workers.credentials import *; "
        "print(redacted('is made-up-key', secrets()))"
    )
    variables = os.environ | {"AWS_SECRET_ACCESS_KEY": "made-up-key"}
    assert subprocess.check_output([sys.executable, "-c", code], env=variables, text=True) == "is ***\n"


def job_of(arguments, variables=()):
    reward = {"type": "http", "url": "http://judge", "headers": {"X-Judge": "${JUDGE}"}, "arguments": arguments}
    return job_with({"spec/reward": reward, "spec/learner/env": list(variables)})


def test_messages_show_neither_the_arguments_nor_the_variables_of_the_job(tmp_path, monkeypatch):
    job = job_of({"login": {"pwd": ["made-up-one"]}}, [{"name": "ANY", "value": "made-up-two"}])
    (tmp_path / "job.yaml").write_text(yaml_format.dump(job))
    monkeypatch.setenv("GVM_JOB_FILE", str(tmp_path / "job.yaml"))
    monkeypatch.setenv("ANY", "made-up-two")
    message = "made-up-name refuses made-up-one and made-up-two"
    assert credentials.redacted(message, credentials.secrets()) == "made-up-name refuses *** and ***"


NAMES = st.tuples(
    st.sampled_from(["score", "primary", "required", "banned", "game", "output"]),
    st.sampled_from(["key", "keys", "token", "tokens", "secret", "name"]),
).map("_".join)


@given(NAMES, st.text("abcdef0123456789", min_size=8, max_size=64), st.integers(0, 3))
def test_no_name_makes_a_plain_text_a_key_that_a_tool_s_result_would_lose(name, text, depth):
    value = text
    for _ in range(depth):
        value = [{name: value}]
    spec = validate_job(job_of({name: value}, [{"name": name.upper(), "value": text}])).spec
    with mock.patch.dict(os.environ, {name.upper(): text}):
        assert text not in credentials.keys(spec)


@given(NAMES, st.text("abcdef0123456789", min_size=30, max_size=64), st.sampled_from(["sk-", "hf_", "ghp_"]))
def test_a_text_in_the_form_of_a_key_is_known_under_any_name(name, text, prefix):
    assert credentials.keys(validate_job(job_of({name: [prefix + text]})).spec)[prefix + text].endswith(name)
    with mock.patch.dict(os.environ, {name: f"use {prefix}{text}"}):
        assert credentials.keys(validate_job(job_of({})).spec)[prefix + text] == name


@pytest.mark.parametrize("name", ["JUDGE", "FROM_A_SECRET", "HF_TOKEN", env.ALLOCATOR_TOKEN, "SEARCH_API_KEY"])
def test_a_variable_that_is_declared_as_a_key_is_known(name, monkeypatch):
    variable = {"name": "FROM_A_SECRET", "valueFrom": {"secretKeyRef": {"name": "a", "key": "b"}}}
    monkeypatch.setenv(name, "made-up-key")
    assert credentials.keys(validate_job(job_of({}, [variable])).spec)["made-up-key"] == name


def test_all_keys_of_object_stores_are_named_like_keys():
    assert all(map(is_key_name, SECRETS))
