"""Which tokens the predictor counts, and that a resumed run counts the same ones."""

import numpy as np
import pytest

from gvm_tasks.datatypes.prompt import Prompt
from gvm_trainer.method.predictor.features import TokenCounts
from gvm_trainer.method.predictor.groups import GroupPredictor

TEMPLATE, TOPIC = (90_000, 90_001, 90_001), 70_000


def prompts_of(sequences):
    return [Prompt(id=str(at), text="", token_ids=tuple(ids), answer="") for at, ids in enumerate(sequences)]


def texts(seed, num=256, num_words=400):
    """Prompts of one length in a template. Every second one has the word `TOPIC`."""
    words = np.random.default_rng(seed).integers(num_words, size=(num, 40))
    words[::2, 0] = TOPIC
    return prompts_of((*TEMPLATE, *row) for row in words.tolist())


def in_buckets(prompts):
    return np.sqrt([[sum(token % 61 == bucket for token in p.token_ids) for bucket in range(61)] for p in prompts])


def test_the_tokens_whose_counts_vary_most_are_counted():
    prompts = texts(0)
    vocabulary = sorted({token for prompt in prompts for token in prompt.token_ids})
    roots = np.sqrt([[prompt.token_ids.count(token) for token in vocabulary] for prompt in prompts])
    features = TokenCounts(may_select=True).of(prompts)
    assert np.sort(features.var(axis=0)) == pytest.approx(np.sort(roots.var(axis=0))[-192:])
    assert features[:, -1].tolist() == [1.0, 0.0] * 128


@pytest.mark.parametrize(
    ("may_select", "prompts"), [(False, texts(0)), (True, texts(0, num_words=150)), (True, texts(0, num=1))]
)
def test_buckets_stay_for_earlier_rules_small_vocabularies_and_few_prompts(may_select, prompts):
    counts = TokenCounts(may_select=may_select)
    assert np.array_equal(counts.of(prompts), in_buckets(prompts))
    assert np.array_equal(counts.of(texts(1)), in_buckets(texts(1)))


@pytest.mark.parametrize("before", [[], [texts(0)], [texts(0, num_words=150)]])
def test_a_resumed_run_counts_the_same_tokens(tmp_path, before):
    counts, resumed = TokenCounts(may_select=True), TokenCounts(may_select=True)
    for prompts in before:
        counts.of(prompts)
    counts.save(tmp_path)
    resumed.load(tmp_path)
    assert np.array_equal(resumed.of(texts(1)), counts.of(texts(1)))


def test_a_checkpoint_without_a_vocabulary_keeps_its_buckets(tmp_path):
    counts = TokenCounts(may_select=True)
    counts.load(tmp_path)
    assert np.array_equal(counts.of(texts(0)), in_buckets(texts(0)))


def test_a_topic_is_predicted_also_after_a_resume(tmp_path):
    predictor, resumed = GroupPredictor((), is_broad=True), GroupPredictor((), is_broad=True)
    for iteration in range(3):
        predictor.learn(predictor.begin(texts(iteration), iteration), np.full(256, 4.0), np.tile([2.0, 0.0], 128))
    predictor.save(tmp_path)
    resumed.load(tmp_path)
    rates, again = (each.rates(each.begin(texts(3), 3)) for each in (predictor, resumed))
    assert np.array_equal(rates, again)
    assert rates[::2].mean() > 2 * rates[1::2].mean()
