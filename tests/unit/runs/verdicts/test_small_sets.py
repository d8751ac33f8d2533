"""Whatever the sizes of batch and held-out set, a ruined model is not handed out, and a healthy run keeps its best."""

import numpy as np
import pytest
from health_records import iteration, iterations, job_spec, scores
from scipy.stats import binom, binomtest, norm

from gvm_runs.verdicts.good_models import GoodModels

SPEC = job_spec(learner={"stopOnCollapse": True}, evaluation={"datasets": [{"name": "heldout", "path": "e"}]})


def follow(rng, training, held_out, *, prompts, set_size):
    """The verdict at the end of a run, and its checkpoints. The arguments are each model's true rates."""

    def evaluate(at):
        return scores(rng.binomial(set_size, held_out[at]) / set_size, num_prompts=set_size, expected=None)

    lines, checkpoints = [iteration(0, eval=evaluate(0))], []
    for at, rate in enumerate(training[:-1], 1):
        rates = rng.beta(2 * rate + 1e-9, 2 * (1 - rate), prompts)
        line = iteration(at, accepted=rng.binomial(4, rates).mean() / 4, prompts=prompts)
        if at % 5 == 0 or GoodModels(SPEC, [*lines, line]).awaits_evaluation:
            line = line.model_copy(update={"eval": evaluate(at)})
            checkpoints.append(at)
        models = GoodModels(SPEC, [*lines, line])
        lines.append(line.model_copy(update={"last_good_iteration": models.last_good}))
        if models.ends_run:
            break
    return models, checkpoints


@pytest.mark.parametrize("set_size", [1, 3, 10, 15, 64, 500])
def test_a_ruined_model_is_never_handed_out(set_size):
    rng = np.random.default_rng(set_size)
    for _ in range(25):
        rate, onset, prompts = rng.uniform(0.5, 0.9), int(rng.choice([1, 2, 4, 8])), int(rng.choice([9, 16, 32, 128]))
        training = np.array([rate] * onset + [0.0] * (21 - onset))
        models, checkpoints = follow(
            rng, training, training * rng.choice([0, 0.2, 1]), prompts=prompts, set_size=set_size
        )
        default = models.default(checkpoints)
        assert models.ends_run, (rate, onset, prompts)
        assert default is None or default.iteration < onset, (rate, onset, prompts)


@pytest.mark.parametrize("set_size", [1, 3, 10, 15, 64, 500])
def test_a_healthy_run_with_a_noisy_reward_goes_on_and_keeps_its_best_model(set_size):
    rng = np.random.default_rng(set_size)
    for _ in range(25):
        start = rng.uniform(0.05, 0.8)
        rates = np.linspace(start, start + rng.uniform(0, 0.15), 21)
        models, checkpoints = follow(rng, rates, rates, prompts=int(rng.choice([4, 9, 16, 128])), set_size=set_size)
        assert not models.ends_run
        assert models.best(checkpoints) is not None


def test_one_batch_without_a_success_is_no_fall():
    assert GoodModels(SPEC, [*iterations(6, accepted=0.8), iteration(7, accepted=0.0)]).falling is None


def test_ten_rows_are_enough_to_see_that_successes_have_stopped():
    evaluated = {"eval": scores(0.0, num_prompts=1)}
    lines = [iteration(0, **evaluated), iteration(1, accepted=3 / 18, prompts=9, samples=2)]
    lines += iterations(9, first=2, accepted=0.0, prompts=9, samples=2, **evaluated)
    assert [GoodModels(SPEC, lines[:end]).ends_run for end in (6, 11)] == [False, True]
    lines[0] = iteration(0, eval=scores(1.0, num_prompts=1))
    assert [GoodModels(SPEC, lines[: end + 1]).best([end]) for end in (2, 5)] == [2, None]


def chance_to_show_nothing(set_size):
    """That of `shows_model_fine`, enumerated for accuracies from 0.5 to 0.9 and a reward that drops to an eighth."""
    counts = np.arange(set_size + 1)
    low_ends = np.array([binomtest(count, set_size).proportion_ci(method="wilson").low for count in counts])
    before, during = counts[:, None] / set_size, counts / set_size
    shows_nothing = (during < (before + before / 8) / 2) | (low_ends <= before / 8)
    chances = binom.pmf(counts, set_size, np.linspace(0.5, 0.9, 41)[:, None])
    return np.mean([each @ shows_nothing @ each for each in chances])


@pytest.mark.parametrize(("set_size", "stated", "num_runs"), [(10, 0.06, 200), (32, 0.02, 25), (256, 0.02, 25)])
def test_a_set_that_shows_the_model_to_be_fine_lets_a_curriculum_go_on(set_size, stated, num_runs):
    """The stated rates are in benchmarks/results/collapse.md. 9 pairs of scores may differ by 3 standard errors."""
    rng, training = np.random.default_rng(set_size), [0.8] * 8 + [0.1] * 13
    runs = (follow(rng, training, [rng.uniform(0.5, 0.9)] * 21, prompts=64, set_size=set_size) for _ in range(num_runs))
    chance = chance_to_show_nothing(set_size) + 9 * norm.sf(3)
    assert chance <= stated
    assert sum(models.ends_run for models, _ in runs) <= binom.ppf(0.999, num_runs, chance)
