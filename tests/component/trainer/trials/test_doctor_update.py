"""The doctor's check of an update, with an engine whose memory grows as that of Adam does."""

import asyncio
from functools import partial
from types import SimpleNamespace

import numpy as np

from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.samples import TrainingSample
from gvm_trainer.trials import doctor


class Engine:
    """Activations take 70 % of the memory. The first step adds moments of 28 %, after its activations are freed."""

    def __init__(self):
        self.moments = self.peak = 0.0

    def update(self, samples, position):
        self.peak, self.moments = max(self.peak, 0.7 + self.moments), 0.28
        return SimpleNamespace(grad_norm=1.0, is_skipped=False)

    def survey(self):
        return [SimpleNamespace(peak_memory_share=self.peak)]


def test_the_optimiser_s_moments_count_towards_the_memory_of_an_update(monkeypatch):
    async def call(function, *arguments):
        return function(*arguments)

    logprobs = np.zeros(1, np.float32)
    sample = TrainingSample(
        key=("1", "main", 0),
        prompt_token_ids=(3,),
        response_token_ids=np.array([5], np.int32),
        old_logprobs=logprobs,
        rollout_logprobs=logprobs,
        advantages=np.ones(1),
        weight=1.0,
    )
    monkeypatch.setattr(TrainingSample, "of", lambda *_, **__: sample)
    engine = Engine()
    gang = SimpleNamespace(size=1, device=SimpleNamespace(type="cuda"))
    loop = SimpleNamespace(
        spec=JobSpec.model_validate({"model": {"path": "m"}, "dataset": {"path": "d"}}),
        schedule=SimpleNamespace(collective=SimpleNamespace(call=call, engine=engine, gang=gang)),
        updater=SimpleNamespace(update=partial(call, engine.update)),
    )
    batch = SimpleNamespace(rollouts=[None], groups=[SimpleNamespace(prompt=None, rollouts=[None])])
    check = asyncio.run(doctor._check_update(loop, batch))
    assert (check.result, "98 % of a GPU's memory" in check.found) == ("warning", True)
