"""A learner that was given GPUs never trains on the CPU."""

import pytest
import torch

from gvm_api import env
from gvm_host import gpus
from gvm_trainer.launch import check_gpus


@pytest.fixture(autouse=True)
def without_driver(monkeypatch: pytest.MonkeyPatch) -> None:
    def init() -> None:
        raise RuntimeError("the driver\nis too old")

    monkeypatch.setattr(torch.cuda, "is_available", lambda: False)
    monkeypatch.setattr(torch.cuda, "init", init)
    monkeypatch.setenv(gpus.IMAGE, "example.org/learner:1")
    monkeypatch.delenv("CUDA_VISIBLE_DEVICES", raising=False)


def test_gpus_that_torch_cannot_use_end_the_learner_with_its_image_and_torch_s_reason(monkeypatch) -> None:
    monkeypatch.setenv(env.HOST, "0.0.0.0")
    says = r"in the image example\.org/learner:1 cannot use them: the driver is too old; check the node"
    with pytest.raises(RuntimeError, match=says):
        check_gpus()
    monkeypatch.delenv(gpus.IMAGE)
    check_gpus()


def test_on_a_laptop_the_same_job_trains_on_the_cpu_unless_it_has_gpus(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(env.HOST, "127.0.0.1")
    check_gpus()
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", "0")
    with pytest.raises(RuntimeError, match=r"in the environment \S+ cannot use them"):
        check_gpus()
