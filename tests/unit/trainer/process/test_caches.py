"""Compiled kernels outlive a learner's pod."""

import os

import pytest

from gvm_api import env
from gvm_trainer.process.caches import keep_caches


@pytest.fixture
def variables(tmp_path, monkeypatch):
    monkeypatch.setattr(os, "environ", {env.CACHE_DIR: str(tmp_path / "cache")})
    return os.environ


def test_each_node_has_its_own_caches_on_the_volume_and_the_user_s_stay(variables, tmp_path):
    variables["VLLM_CACHE_ROOT"] = "/mine"
    keep_caches("a", 1)
    assert (variables["TRITON_HOME"], variables["VLLM_CACHE_ROOT"]) == (
        f"{tmp_path}/cache/compiled/a/1/triton",
        "/mine",
    )


@pytest.mark.parametrize("case", ["no pod", "the user's place", "an unusable volume"])
def test_otherwise_nothing_is_moved(variables, tmp_path, case):
    if case == "no pod":
        variables.clear()
    elif case == "the user's place":
        variables["XDG_CACHE_HOME"] = "/mine"
    else:
        (tmp_path / "cache").touch()
    before = dict(variables)
    keep_caches("a", 0)
    assert variables == before
