"""The comparison of chosen with random groups."""

import numpy as np
import pytest

from gvm_api.iteration import IterationRecord
from gvm_api.spec import JobSpec
from gvm_runs.display.choice import Choice, choice_facts, choice_warning
from gvm_runs.figures.derived import chart_values, reward_curve
from gvm_runs.figures.summary import summary_line


def job(algorithm="grpo", **allocation):
    parts = {"algorithm": {"name": algorithm}, "allocation": {"policy": "gvm_auto"} | allocation}
    return JobSpec.model_validate({"model": {"path": "model"}, "dataset": {"path": "train.jsonl"}} | parts)


def line(iteration, chosen, random, **fields):
    figures = {"num_prompts": 800, "num_sampled": 100, "num_with_gradient": round(100 * chosen)}
    figures |= {"zero_gradient_fraction": 1 - chosen, "reward_mean": 0.5, "accept_rate": 0.5}
    if random is not None:
        figures |= {"zero_gradient_fraction_uniform": 1 - random, "reward_mean_uniform": 0.25}
        figures |= {"useful_fraction": chosen, "useful_fraction_uniform": random}
    return IterationRecord(iteration=iteration, **figures | fields)


def run(chosen, random, num=20, **fields):
    return [line(at + 1, chosen, random + 0.02 * (-1) ** at, **fields) for at in range(num)]


def test_the_comparison_has_an_interval_and_claims_no_speed_up():
    assert choice_facts(job(), run(0.28, 0.2)) == [
        "28 % of groups gave a useful gradient; random groups would have given 20 % (95 % interval: 18 % to 22 %)"
    ]
    assert choice_warning(job(), run(0.28, 0.2)) == ""


def test_there_is_no_comparison_without_estimates_or_without_a_choice():
    assert choice_facts(job(), [line(1, 0.3, None)]) == choice_facts(job(), run(0.3, 0.3, num_prompts=100)) == []


def test_a_run_that_an_earlier_release_began_is_compared_only_since_it_has_estimates():
    lines = [line(1, 0.9, None), line(2, 0.3, 0.2), line(3, 0.3, 0.2)]
    (fact,) = choice_facts(job(), lines)
    assert fact.startswith("30 % of groups")
    assert fact.endswith("in iterations 2 to 3")
    assert reward_curve(lines) == [0.25, 0.25]


@pytest.mark.parametrize("num", [1, 3, 6, 20])
def test_the_interval_covers_the_truth_if_estimates_are_noisier_than_random_groups(num):
    rng = np.random.default_rng(0)
    runs = [[line(at, 0.5, share) for at, share in enumerate(rng.binomial(40, 0.3, num) / 40, 1)] for _ in range(300)]
    intervals = np.array([Choice.of(lines).interval() for lines in runs])
    assert 0.9 < np.mean((intervals[:, 0] < 0.3) & (intervals[:, 1] > 0.3)) < 0.995


@pytest.mark.parametrize(
    ("spec", "lines", "verdict", "cause"),
    [
        (job(), run(0.3, 0.3), "no more", "may not show in their text"),
        (job(), [line(at, 0.3, 0.19 + 0.2 * (at % 2)) for at in range(1, 21)], "hardly more", "text"),
        (job(), run(0.93, 0.93), "no more", "little to gain"),
        (job(prior={"source": "population"}), run(0.3, 0.3), "no more", "try allocation.prior.source: predicted"),
        (job(), run(0.2, 0.4, num=5), "fewer", "try a higher allocation.exploration"),
        (job(knownRates={"column": "rate"}), run(0.2, 0.4), "fewer", "without allocation.knownRates"),
    ],
)
def test_a_choice_that_does_not_pay_is_reported_with_advice(spec, lines, verdict, cause):
    warning = choice_warning(spec, lines)
    assert f"has found {verdict} useful groups than chance" in warning
    assert cause in warning


def test_no_gain_is_only_reported_after_twenty_iterations_and_never_under_raft():
    assert choice_warning(job(), run(0.3, 0.3, num=19)) == choice_warning(job("raftpp"), run(0.2, 0.6)) == ""


def test_chance_alone_is_hardly_ever_reported_as_finding_fewer():
    rng, num_reported = np.random.default_rng(0), 0
    for _ in range(60):
        lines = [line(at + 1, 0.3, 0.3 + 0.06 * rng.standard_normal()) for at in range(19)]
        num_reported += any(choice_warning(job(), lines[:end]) for end in range(1, 20))
    assert num_reported <= 2


def test_the_terminal_and_the_charts_show_the_estimate_first():
    text = summary_line(line(1, 0.3, 0.2), 20)
    assert text.index(" reward 0.250") < text.index("chosen prompts' reward 0.500")
    assert "chosen" not in summary_line(line(1, 0.3, None), 20)
    values = chart_values(line(1, 0.3, 0.2))
    assert (values["chosen_reward"], values["sampled_reward"]) == (0.5, None)
    assert values["random_gradient_share"] == pytest.approx(0.2)


def test_a_run_of_0_10_is_compared_by_its_gradients_but_only_warned_if_its_rewards_are_0_and_1():
    def as_recorded(lines):
        return [IterationRecord(**{k: v for k, v in each.figures().items() if "useful" not in k}) for each in lines]

    assert choice_facts(job(), as_recorded(run(0.28, 0.2))) == choice_facts(job(), run(0.28, 0.2))
    assert "no more" in choice_warning(job(), as_recorded(run(0.93, 0.93)))
    assert choice_warning(job(), as_recorded(run(0.93, 0.93, reward_mean=0.51))) == ""


def test_single_samples_are_not_described_as_groups():
    lines = run(0.58, 0.71, useful_fraction=None, useful_fraction_uniform=None, num_prompts=200)
    assert choice_facts(job("raftpp"), lines) == [
        "50 % of the considered prompts were sampled",
        "in iterations 17 to 20, their mean reward was 0.50, and that of all prompts about 0.25",
    ]
    assert chart_values(lines[0])["random_gradient_share"] is None


@pytest.mark.parametrize(
    ("accept_rate", "deviation", "num", "said"),
    [(0, 0.4, 4, "none of"), (1, 0.4, 4, "all of"), (0, 0.4, 3, ""), (0.01, 0.4, 20, ""), (0, 0, 20, "")],
)
def test_a_fitted_baseline_warns_of_a_threshold_that_separates_no_rewards(accept_rate, deviation, num, said):
    spec = job().model_copy(update={"algorithm": job().algorithm.model_copy(update={"baseline": "weighted"})})
    figures = {"num": num, "accept_rate": accept_rate, "reward_std": deviation}
    assert not choice_warning(spec, run(0.9, 0.9, **figures)), "groups are chosen by their rewards"
    warning = choice_warning(spec, run(0.9, 0.9, **figures, useful_fraction=None))
    assert f"{said} them reach reward.acceptThreshold (1, in iterations 1 to 4)" in warning if said else not warning
