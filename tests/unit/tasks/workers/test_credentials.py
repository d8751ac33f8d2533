"""Credentials are withheld from workers and masked by the learner."""

import os
import subprocess
import sys

from gvm_api import env
from gvm_api.keys import is_key_name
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


def test_a_key_in_the_job_is_masked_in_what_the_users_code_says(tmp_path, monkeypatch):
    (tmp_path / "job.yaml").write_text("spec: {reward: {arguments: {openai_key: made-up-key, model: made-up-name}}}")
    monkeypatch.setenv("GVM_JOB_FILE", str(tmp_path / "job.yaml"))
    assert credentials.redacted("made-up-name refuses made-up-key", credentials.secrets()) == "made-up-name refuses ***"


def test_all_keys_of_object_stores_are_named_like_keys():
    assert all(map(is_key_name, SECRETS))
