"""One job file finds the user's modules and data in a folder, and in the mount that replaces it in a pod."""

import importlib.util
import os
import sys

import pytest
from job_cases import job_with

from gvm_api import env
from gvm_api.load import validate_job
from gvm_host.user_code import with_code
from gvm_tasks.workers.imports import resolve


@pytest.fixture(autouse=True)
def _in_a_project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", [*sys.path])
    monkeypatch.setenv("PYTHONPATH", "/theirs")
    monkeypatch.setenv(env.WORKER_PATH, "")
    monkeypatch.setenv(env.CODE_PATH, "")
    for folder in ("task", "mount"):
        (tmp_path / folder).mkdir()
        for name in ("own_rewards.py", "train.jsonl"):
            (tmp_path / folder / name).touch()
    yield
    sys.modules.pop("own_rewards", None)


def job(code, data="task/train.jsonl"):
    held_out = [{"name": "a", "path": data}]
    sets = {"spec/dataset/path": data, "spec/evaluation/datasets": held_out}
    return validate_job(job_with({"spec/code": code, "spec/sft": {"steps": 1, "dataset": {"path": data}}} | sets))


def test_on_one_machine_the_folder_is_used_but_only_by_workers(tmp_path):
    given = job({"path": "task", "configMap": "ignored"})
    assert with_code(with_code(given)) == given
    assert importlib.util.find_spec("own_rewards") is None
    assert os.environ["PYTHONPATH"] == "/theirs"
    (tmp_path / "task/own_rewards.py").write_text("def where(): return __file__")
    assert resolve("own_rewards:where", field="reward")() == str(tmp_path / "task/own_rewards.py")  # as a worker does
    assert os.environ["PYTHONPATH"] == f"{tmp_path}/task:/theirs"


@pytest.mark.parametrize(
    ("path", "data", "is_mounted"),
    [
        ("task", "task/train.jsonl", True),
        ("./task/", "./task/train.jsonl", True),
        ("../task", "../task/train.jsonl", True),
        ("/home/me/task", "/home/me/task/train.jsonl", True),
        (".", "train.jsonl", True),
        (".", "openai/gsm8k", False),
        (".", "/data/train.jsonl", False),
        ("task", "train.jsonl", False),
        ("task", "tasks/train.jsonl", False),
    ],
)
def test_in_a_pod_the_mount_takes_its_place(tmp_path, monkeypatch, path, data, is_mounted):
    monkeypatch.setenv(env.CODE_DIR, str(tmp_path / "mount"))
    spec = with_code(job({"path": path, "configMap": "task"}, data)).spec
    expected = str(tmp_path / "mount/train.jsonl") if is_mounted else data
    assert spec.dataset.path == spec.evaluation.datasets[0].path == spec.sft.dataset.path == expected
    assert os.environ[env.WORKER_PATH] == str(tmp_path / "mount")


@pytest.mark.parametrize("path", ["tsak", "task/own_rewards.py"])
def test_a_path_that_is_no_folder_is_named(path):
    with pytest.raises(ValueError, match=rf"^spec\.code\.path: '{path}' is not a folder in"):
        with_code(job({"path": path}))
