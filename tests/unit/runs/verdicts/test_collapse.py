"""A run that destroys its model gets a finding, and a noisy one does not. Rewards are simulated from known rates."""

import numpy as np
import pytest
from health_records import iteration, iterations, job_spec, scores

from gvm_api.iteration import EvaluationScore, IterationRecord, Source
from gvm_runs.verdicts.early_stop import has_ended, recorded_stop_message
from gvm_runs.verdicts.good_models import GoodModels
from gvm_runs.verdicts.judgement import findings
from gvm_runs.verdicts.relevant import relevant_records

SPEC = job_spec(learner={"learningRate": 3e-4, "stopOnCollapse": False})
GUARDED = job_spec()
STEEP = [*np.linspace(0.2, 0.7, 15), *[0.7] * 15, 0.35, *[0.05] * 15]


def simulated(rates, seed=0, *, prompts=32, scale=1.0, shift=0.0, has_deviations=True):
    rng, lines = np.random.default_rng(seed), []
    for number, rate in enumerate(rates, 1):
        rewards = scale * (rng.random((prompts, 4)) < rng.beta(rate, 1 - rate, (prompts, 1))) + shift
        figures = {"reward_mean": rewards.mean(), "reward_std": rewards.std() if has_deviations else None}
        lines.append(IterationRecord(iteration=number, num_sampled=prompts, **figures))
    return lines


def find_collapse(spec, lines):
    return GoodModels(spec, lines).collapse


def first_alarm(lines, spec=SPEC):
    return next((end for end in range(1, len(lines) + 1) if find_collapse(spec, lines[:end])), None)


def fall(before=None, after=None):
    return [*iterations(12, accepted=0.7, **before or {}), *iterations(8, first=13, accepted=0.15, **after or {})]


@pytest.mark.parametrize("has_deviations", [True, False])
@pytest.mark.parametrize(("scale", "shift"), [(1, 0), (2, -1), (0.001, 0), (100, 0), (1, 10), (1, -10)])
def test_a_steep_fall_is_found_within_three_iterations_whatever_the_rewards(scale, shift, has_deviations):
    for seed in range(3):
        lines = simulated(STEEP, seed, scale=scale, shift=shift, has_deviations=has_deviations)
        assert 31 < first_alarm(lines) <= 34
        assert 27 <= find_collapse(SPEC, lines).last_good <= 29


def test_small_batches_only_delay_the_finding():
    assert all(31 < first_alarm(simulated(STEEP, seed, prompts=4)) <= 42 for seed in range(5))


@pytest.mark.parametrize("prompts", [1, 4, 32])
def test_noise_is_no_collapse(prompts):
    for seed, rate in enumerate([0.02, 0.1, 0.5, 0.9, 0.98] * 2):
        assert first_alarm(simulated([rate] * 100, seed, prompts=prompts)) is None


def test_a_small_loss_is_no_collapse_however_certain_it_is():
    assert first_alarm(simulated([0.95] * 20 + [0.8] * 20, prompts=4096)) is None


def test_the_finding_says_since_when_and_how_to_go_back_and_hides_its_symptoms():
    lines = [*iterations(12, accepted=0.7), *iterations(12, first=13, accepted=0.0, tied=1.0, last_good_checkpoint=10)]
    (finding,) = findings(SPEC, lines)
    assert (finding.reason, finding.summary) == ("Collapsed", "the model has collapsed after iteration 11")
    assert "learner.learningRate 0.0003 is too high" in finding.advice
    command = finding.for_run("first -n research").resume_command
    assert command == "gvm resume first -n research --iteration 10 --set learner.learningRate=1.0e-04"


def test_a_fall_in_the_first_iteration_leaves_only_the_initial_model():
    (finding,) = findings(SPEC, [iteration(1, accepted=0.69), *iterations(2, first=2, accepted=0.04)])
    assert finding.resume_command.endswith("--iteration 0 --set learner.learningRate=3.0e-05")


def test_the_finding_ends_when_the_model_recovers():
    assert find_collapse(SPEC, fall())
    assert not find_collapse(SPEC, [*fall(), *iterations(2, first=21, accepted=0.65)])


def test_a_collapse_keeps_its_date_when_most_records_have_been_dropped():
    lines, kept = simulated([0.75] * 50 + [0.7] * 105 + [0.03] * 345), []
    for line in lines:
        kept = relevant_records([*kept, line])
    assert len(kept) < 220
    assert kept == relevant_records(lines)
    assert 152 <= find_collapse(SPEC, kept).last_good <= 154


def test_harder_prompts_are_no_collapse_unless_nothing_is_solved_any_more():
    chosen = {"num_prompts": 128, "reward_mean_uniform": 0.7}
    assert not find_collapse(job_spec(allocation={"policy": "gvm_auto"}), fall(chosen, chosen))
    without_estimates = job_spec(allocation={"policy": "gvm_auto"})
    assert not find_collapse(without_estimates, fall())
    dead = [*iterations(12, accepted=0.7, eval=scores(0.7)), *iterations(8, first=13, accepted=0.0, tied=1.0)]
    assert find_collapse(without_estimates, [line.model_copy(update={"eval": None}) for line in dead])
    (finding,) = findings(without_estimates, [*dead, iteration(21, accepted=0.0, tied=1.0, eval=scores(0.75))])
    assert finding.reason == "AllRejected"
    assert "easier" not in finding.advice


@pytest.mark.parametrize(
    ("estimates", "sampled", "has_collapsed"),
    [([0.4, 0.45], 0.66, False), ([0.4, 0.45], 0.45, True), ([0.3] * 10, 0.66, True)],
)
def test_a_fall_of_the_estimate_must_last_unless_the_samples_confirm_it(estimates, sampled, has_collapsed):
    """A model that never changes can look like the first case, if a few rarely chosen prompts happen to fail."""
    before = [(estimate, 0.72) for estimate in (0.71, 0.66, 0.78, 0.83, 0.81) * (1 if len(estimates) == 2 else 2)]
    lines = [
        iteration(number, accepted=mean, prompts=128, samples=1, num_prompts=1024, reward_mean_uniform=estimate)
        for number, (estimate, mean) in enumerate([*before, *((each, sampled) for each in estimates)], 1)
    ]
    spec = job_spec(algorithm={"name": "grpo", "baseline": "weighted"}, allocation={"policy": "gvm_auto"})
    assert bool(find_collapse(spec, lines)) == has_collapsed


@pytest.mark.parametrize(("prompts", "last_good"), [(32, 4), (128, 5), (1024, 6)])
def test_an_estimate_from_few_prompts_does_not_vouch_for_a_model_alone(prompts, last_good):
    """A real run with 32 samples. The model of iteration 6 had fallen from 0.78 to 0.27, but was estimated at 0.707."""
    estimates = [0.625, 0.719, 0.886, 0.6, 0.844, 0.763, 0.707, 0.399, 0.027, 0.007]
    means = [0.625, 0.656, 0.5, 0.469, 0.688, 0.156, 0.094, 0.0, 0.0, 0.0]
    lines = [
        iteration(number, accepted=mean, prompts=prompts, samples=1, num_prompts=8 * prompts, reward_mean_uniform=value)
        for number, (value, mean) in enumerate(zip(estimates, means, strict=True), 1)
    ]
    spec = job_spec(algorithm={"name": "grpo", "baseline": "weighted"}, allocation={"policy": "gvm_auto"})
    assert find_collapse(spec, lines).last_good == last_good


def test_another_mixture_is_no_collapse():
    def mixture(num_easy):
        return {"sources": {"easy": Source(num_prompts=num_easy), "hard": Source(num_prompts=16 - num_easy)}}

    assert not find_collapse(SPEC, fall(mixture(14), mixture(2)))
    assert find_collapse(SPEC, fall(mixture(8), mixture(8)))


def test_an_edited_reward_is_no_collapse_even_if_one_batch_was_judged_before_the_edit():
    lines = fall({"task": "a", "staleness": 1}, {"task": "b", "staleness": 1})
    assert not find_collapse(SPEC, lines)
    lines[12] = iteration(13, accepted=0.9, task="b", staleness=1)
    assert not find_collapse(SPEC, lines)


@pytest.mark.parametrize(
    ("accuracies", "num_prompts", "last_good"),
    [((0.78, 0.42), 128, 0), ((0.3, 0.8, 0.75, 0.6, 0.1), 128, 10), ((0.78, 0.42), 16, None), ((0.8, 0.7), 5000, None)],
)
def test_a_held_out_score_can_collapse_while_the_reward_holds(accuracies, num_prompts, last_good):
    lines = [iteration(5 * at, eval=scores(value, num_prompts=num_prompts)) for at, value in enumerate(accuracies)]
    collapse = find_collapse(SPEC, lines)
    assert (collapse and collapse.last_good) == last_good


@pytest.mark.parametrize(("later", "has_collapsed"), [(-7.0, True), (-5.5, False)])
def test_a_held_out_reward_is_measured_against_its_spread(later, has_collapsed):
    def evaluated(number, mean):
        score = EvaluationScore(reward_mean=mean, reward_interval=(mean - 0.1, mean + 0.1), num_prompts=400)
        return iteration(number, eval={"heldout": score})

    spec = job_spec(evaluation={"metric": "reward", "datasets": [{"name": "heldout", "path": "e"}]})
    assert bool(find_collapse(spec, [evaluated(5, -5.0), evaluated(10, later)])) == has_collapsed


def test_a_collapse_ends_the_run_unless_the_job_says_otherwise():
    lines = fall(after={"last_good_checkpoint": 10})
    assert (has_ended(SPEC, lines), has_ended(GUARDED, lines)) == (False, True)
    assert recorded_stop_message(GUARDED, lines).endswith("last good model is checkpoints/iteration-000010/model")


@pytest.mark.parametrize("every", [1, 5])
@pytest.mark.parametrize("prompts", [8, 32])
@pytest.mark.parametrize("length", [2, 40])
def test_the_checkpoint_that_is_protected_in_advance_turns_out_to_be_good(every, prompts, length):
    rates = [*STEEP[:30], *np.linspace(0.7, 0.03, length), *[0.03] * 20]
    for seed in range(8):
        lines, kept = simulated(rates, seed, prompts=prompts), set()
        for end in range(1, first_alarm(lines) + 1):
            models = GoodModels(GUARDED, lines[:end])
            lines[end - 1] = lines[end - 1].model_copy(update={"last_good_iteration": models.last_good})
            if end % every == 0:
                kept = {end, models.newest_good(kept)} - {None}
        good = GoodModels(GUARDED, lines[:end]).newest_good(kept)
        assert good is not None, seed
        assert rates[good] > 0.4, seed
