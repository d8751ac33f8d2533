"""An episode with several parts is one sample for the learner, in replay and in a checkpoint."""

from dataclasses import fields
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import torch
from drawn_samples import rollout_of
from pydantic import TypeAdapter
from transformers import AutoModelForCausalLM, Qwen2Config

from gvm_api.spec import LoraSpec
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.datatypes.samples import EpisodeRecord, Group, PlanFigures, SampledBatch, TrainingSample
from gvm_trainer.checkpoints.saved_batch import SavedBatch
from gvm_trainer.engine.grad_norms.gradients import score_batch
from gvm_trainer.engine.model.adapter import adapter_parameters, add_adapter
from gvm_trainer.engine.model.policy_model import TokenLogprobs
from gvm_trainer.extensions.replay.buffer import ReplayBuffer
from gvm_trainer.losses.batching import collate

PROMPT = Prompt(id="a", text="", token_ids=(3, 9), answer="7")
RECORD = EpisodeRecord(messages=[{"role": "assistant", "content": "7"}], num_turns=3, num_tool_calls=1)
TOKENS = {"token_ids": [4, 17, 5, 30, 8, 11, 12, 13], "episode": RECORD}
# Each with the parts that the policy saw, and the places of its own tokens in them.
EPISODES = [
    (rollout_of("accepted", "a", 0, **TOKENS, loss_mask=[1, 0, 1, 0, 0, 1, 1, 1], starts=(3,)),
     [([3, 9, 4, 17, 5], [2, 4]), ([30, 8, 11, 12, 13], [2, 3, 4])]),
    (rollout_of("accepted", "a", 1, token_ids=[6, 7]), [([3, 9, 6, 7], [2, 3])]),
    (rollout_of("accepted", "a", 2, **TOKENS, loss_mask=[0, 1, 0, 0, 1, 1, 0, 1], starts=(0, 2, 6)),
     [([4, 17], [1]), ([5, 30, 8, 11], [2, 3]), ([12, 13], [1])]),
]  # fmt: skip
GROUP = Group(prompt=PROMPT, rollouts=tuple(rollout for rollout, _ in EPISODES))


@pytest.mark.parametrize("is_padded", [False, True])
@pytest.mark.parametrize("parameters", ["head", "embeddings", "adapter"])
def test_parts_do_not_see_each_other_and_share_one_gradient(
    monkeypatch: pytest.MonkeyPatch, parameters: Any, is_padded: bool
) -> None:
    torch.manual_seed(0)
    sizes = {"hidden_size": 16, "intermediate_size": 32, "num_attention_heads": 4, "num_key_value_heads": 2}
    model = AutoModelForCausalLM.from_config(
        Qwen2Config(vocab_size=37, num_hidden_layers=2, initializer_range=0.3, **sizes)
    )
    weights = [model.lm_head.weight if parameters == "head" else model.get_input_embeddings().weight]
    if parameters == "adapter":
        add_adapter(model, LoraSpec(rank=3))
        weights = [torch.nn.init.normal_(matrix, std=0.1) for matrix in adapter_parameters(model)]
    logprobs, sq_norms = [], []
    for _, parts in EPISODES:
        token_logprobs = torch.stack([
            model(input_ids=torch.tensor([ids])).logits[0, at - 1].log_softmax(-1)[ids[at]]
            for ids, places in parts
            for at in places
        ])  # fmt: skip
        logprobs.append(token_logprobs.detach())
        sq_norms.append(sum(each.square().sum() for each in torch.autograd.grad(token_logprobs.sum(), weights)))
    if is_padded:
        monkeypatch.setattr("gvm_trainer.engine.model.policy_model.use_packed_attention", lambda _: False)
    batch = collate([TrainingSample.of(PROMPT, rollout, advantage=1.0, weight=1.0) for rollout in GROUP.rollouts])

    scores = score_batch(TokenLogprobs(model.eval()), batch, parameters=parameters)

    assert batch.rows.tolist() == [0] * 5 + [1] * 2 + [2] * 4
    torch.testing.assert_close(scores.logprobs, torch.cat(logprobs))
    torch.testing.assert_close(scores.sq_norms, torch.stack(sq_norms), rtol=1e-4, atol=0.0)


def test_stored_episodes_keep_their_parts(tmp_path: Path) -> None:
    before, after = ReplayBuffer(max_age=5), ReplayBuffer(max_age=5)
    before.add(1, [GROUP])
    before.save(tmp_path)
    after.load(tmp_path)
    drawn = [after.draw(1, without=(), generator=np.random.default_rng(seed))[0].rollout for seed in range(20)]
    assert {(r.index, r.starts, *r.loss_mask) for r in drawn} == {
        (r.index, r.starts, *r.loss_mask) for r in GROUP.rollouts
    }


def test_episodes_that_were_sampled_ahead_survive_a_checkpoint() -> None:
    batch = SampledBatch(
        iteration=2, policy_version=0, groups=[GROUP], plan=PlanFigures(policy="gvm_auto"), sampling_seconds=1.0
    )
    saved: TypeAdapter[SampledBatch] = TypeAdapter(SavedBatch)
    for read, written in zip(saved.validate_json(saved.dump_json(batch)).rollouts, batch.rollouts, strict=True):
        for field in fields(written):
            np.testing.assert_equal(getattr(read, field.name), getattr(written, field.name))
