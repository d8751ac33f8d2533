"""A learner that was given GPUs never trains on the CPU."""

import pytest
import torch

from gvm_api.spec import LearnerSpec
from gvm_trainer.train import check_gpus

ONE_GPU = LearnerSpec.model_validate({"resources": {"limits": {"nvidia.com/gpu": 1}}})


@pytest.fixture(autouse=True)
def without_driver(monkeypatch: pytest.MonkeyPatch) -> None:
    def init() -> None:
        raise RuntimeError("the driver\nis too old")

    monkeypatch.setattr(torch.cuda, "is_available", lambda: False)
    monkeypatch.setattr(torch.cuda, "init", init)


def test_gpus_that_torch_cannot_use_end_the_learner_with_torch_s_reason(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("JOB_COMPLETION_INDEX", "0")
    with pytest.raises(RuntimeError, match=r"GPUs, but torch cannot use them: the driver is too old; check the node"):
        check_gpus(ONE_GPU)
    check_gpus(LearnerSpec())


def test_on_a_laptop_the_same_job_trains_on_the_cpu(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("JOB_COMPLETION_INDEX", raising=False)
    check_gpus(ONE_GPU)
