"""The costs behind decisions, against the work that is counted afterwards."""

from dataclasses import replace
from itertools import product

import numpy as np
import pytest
from drawn_samples import rollout_of
from safetensors.numpy import load_file, save_file
from token_prices import DEAR_TRAINING

from gvm_api.cost import Sharing
from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.samples import Group, PlanFigures, Prompt, SampledBatch, TrainingSample
from gvm_trainer.extensions.replay.extension import Replay
from gvm_trainer.factory.training import build_estimator
from gvm_trainer.losses.prefixes import PrefixTree, common_length, expected_shared
from gvm_trainer.method.baselines.thinning import response_costs
from gvm_trainer.method.tuning.cost_model import CostModel, Selection
from gvm_trainer.method.tuning.tuner import Tuner
from gvm_trainer.records.work import sampling_work

JOB = {
    "model": {"path": "m"},
    "dataset": {"path": "d"},
    "algorithm": {"name": "raftpp", "promptsPerIteration": 512, "updatesPerIteration": 1},
    "allocation": {"policy": "gvm_auto", "samplesPerPrompt": 0.125},
}
SPEC = JobSpec.model_validate(JOB)
PRICES = replace(DEAR_TRAINING, sharing=Sharing.of(SPEC, {}, in_training=True))
RESPONSE = 28


def group_of(number, verdicts, *, template, question):
    """No two questions begin alike, and no two responses."""
    prompt = Prompt(id=str(number), text="", token_ids=(0,) * template + (number + 1,) * question, answer="")
    rollouts = [
        rollout_of("accepted" if is_accepted else "rejected", prompt.id, at, token_ids=[at] * RESPONSE)
        for at, is_accepted in enumerate(verdicts)
    ]
    return Group(prompt=prompt, rollouts=tuple(rollouts), accept_rate=0.125)


def iteration(first=0, **lengths):
    return [group_of(first + at, [at % 8 == 0], **lengths) for at in range(64)]


def samples_of(groups):
    return [TrainingSample.of(g.prompt, r, advantage=1.0, weight=1.0) for g in groups for r in g.rollouts]


@pytest.mark.parametrize(("estimator", "width"), [("raft", 1), ("raft", 4), ("rloo", 4), ("baseline", 2)])
def test_the_tuner_expects_the_work_that_a_group_adds(estimator, width):
    lengths, p = {"template": 200, "question": 70}, 0.3
    other = group_of(0, [True], **lengths)

    def counted(groups, samples):
        work = sampling_work(groups, PRICES.sharing)
        trained = len(PrefixTree.of(samples).computed) + len(samples)  # estimates include each response's last token
        return PRICES.of(generated=work.generated, prefilled=work.prefilled, trained=trained)

    added = -counted([other], samples_of([other]))
    for verdicts in product((True, False), repeat=width):
        group, k = group_of(1, verdicts, **lengths), sum(verdicts)
        is_trained = {"raft": verdicts, "rloo": [0 < k < width] * width, "baseline": [True] * width}[estimator]
        samples = [sample for sample, is_kept in zip(samples_of([group]), is_trained, strict=True) if is_kept]
        added += p**k * (1 - p) ** (width - k) * counted([other, group], samples_of([other]) + samples)

    choices = {
        "rejected_share": float(estimator == "baseline"),
        "group_size": width,
        "selection": Selection(False, 0.1),
    }
    one = np.ones(1)
    tokens = {
        "prompt_tokens": 270 * one,
        "shared_tokens": 200,
        "accepted_tokens": RESPONSE,
        "rejected_tokens": RESPONSE,
    }
    model = CostModel(rates=p * one, num_samples=width, estimator=estimator, prices=PRICES, **tokens, **choices)
    assert model.cost == pytest.approx(added)


def test_expected_shared_tokens_are_the_mean_over_all_batches():
    prompts = [np.repeat(blocks, 128) for blocks in ([1, 2, 3], [9], [1, 2], [1, 5, 6], [1, 2, 3], [1, 5, 7], [1, 8])]
    means = []
    for at, prompt in enumerate(prompts):
        common = np.delete([common_length(prompt, other) for other in prompts], at)
        means.append(np.mean([(common * is_drawn).max() for is_drawn in product((0, 1), repeat=len(common))]))
    assert expected_shared([tuple(prompt.tolist()) for prompt in prompts], num_drawn=3.5).tolist() == means
    assert expected_shared([], num_drawn=1).size == 0


@pytest.mark.parametrize(
    ("prices", "template", "question", "has_groups"),
    [
        (PRICES, 200, 17, False),
        (PRICES, 0, 217, True),
        (replace(PRICES, sharing=Sharing(block_size=0, longest_trained=0)), 0, 217, False),
        (DEAR_TRAINING, 200, 17, True),
    ],
    ids=["template", "long questions", "nothing is shared", "before 0.8.0"],
)
def test_long_questions_are_a_reason_for_groups_but_a_template_is_not(tmp_path, prices, template, question, has_groups):
    tuner, resumed = Tuner(SPEC, prices, None), Tuner(SPEC, prices, None)
    tuner.observe_samples(iteration(template=template, question=question))
    assert (tuner.for_sampling(512).group_size > 1) == has_groups
    tuner.save(tmp_path)
    if prices.sharing is None:
        file = tmp_path / "sampled.safetensors"
        save_file({"sampled": load_file(file)["sampled"][:2].copy()}, file)
    resumed.load(tmp_path)
    assert resumed.for_sampling(512) == tuner.for_sampling(512)


def test_a_stored_response_does_not_pay_for_the_template():
    def num_replayed(prices):
        estimator, lengths = build_estimator(SPEC), {"template": 4096, "question": 17}
        replay = Replay(spec=SPEC, estimator=estimator, prices=prices, training=None, code_checksum="")
        replay.buffer.add(1, [group_of(100 + at, [True], **lengths) for at in range(64)])
        groups, plan = iteration(**lengths), PlanFigures(policy="gvm_auto")
        batch = SampledBatch(iteration=2, policy_version=1, groups=groups, plan=plan, sampling_seconds=1.0)
        return len(replay.replayed(batch, [groups]))

    assert num_replayed(PRICES) > num_replayed(DEAR_TRAINING) == 0


def test_a_baseline_charges_a_response_its_share_of_the_question():
    groups = [group_of(at, [True, False], template=200, question=70) for at in range(8)]
    training, sampling = response_costs(groups, {sample.key for sample in samples_of(groups)[1:]}, PRICES)
    assert training == pytest.approx([PRICES.trained * (70 / 2 + RESPONSE)] * 15)
    assert sampling == pytest.approx(16 * (PRICES.prefilled * (64 / 2 + 14) + RESPONSE))


@pytest.mark.parametrize(
    ("rollout", "config", "block_size"),
    [
        ({}, {}, 32),
        ({"resources": {"limits": {"nvidia.com/gpu": 1}}}, {}, 16),
        ({"engineArgs": {"block-size": "128"}}, {}, 128),
        ({"engineArgs": {"enable-prefix-caching": False}}, {}, 0),
        ({}, {"text_config": {"linear_num_key_heads": 16}}, 0),
    ],
)
def test_the_block_size_is_that_of_the_servers(rollout, config, block_size):
    spec = JobSpec.model_validate(JOB | {"rollout": rollout})
    assert Sharing.of(spec, config, in_training=False) == Sharing(block_size=block_size, longest_trained=0)
