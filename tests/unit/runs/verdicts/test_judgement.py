"""Health findings from a run's records. Random noise must not cause any."""

import random

import pytest
from health_records import PYTHON, iteration, iterations, job_spec, scores

from gvm_api.iteration import IterationRecord
from gvm_runs.verdicts.judgement import findings
from gvm_runs.verdicts.relevant import relevant_records

GRPO, RAFT, OWN_REWARD = job_spec(), job_spec("raftpp"), job_spec(reward=PYTHON)
FAILING, PASSING = {"accepted": 0.0, "tied": 1.0}, {"accepted": 1.0, "tied": 1.0}
MARKS = {"accepted": 1.0, "tied": 0.0, "reward_mean": 6.0, "reward_std": 4.0}
FITTED = GRPO.model_copy(update={"algorithm": GRPO.algorithm.model_copy(update={"baseline": "weighted"})})
NEAR_MISSES = {"accepted": 0.02, "reward_mean": 0.5, "causes": {"within_text": 0.5}}
CUT_OFF = FAILING | {"causes": {"cut_off": 1.0}}


def reasons(spec, lines):
    return [finding.reason for finding in findings(spec, lines)]


FAULTS = [
    (GRPO, FAILING, ["AllRejected"], "spec.sft"),
    (RAFT, FAILING, ["AllRejected"], "spec.sft"),
    (FITTED, FAILING | {"zero_gradient_fraction": 0.0}, ["AllRejected"], "had no accepted response"),
    (GRPO, FAILING | {"zero_gradient_fraction": 0.0}, ["AllRejected"], "100 % of 48 prompts in iterations 1 to 3"),
    (RAFT, FAILING | {"reward_mean": 0.4, "reward_std": 0.2}, ["AllRejected"], "reward.acceptThreshold 1 counts"),
    (GRPO, PASSING, ["AllSolved"], "harder prompts"),
    (GRPO, {"accepted": 0.92, "tied": 1.0}, ["AllSolved"], "and most responses pass"),
    (RAFT, {"accepted": 1.0, "tied": 0.0}, ["AllSolved"], "harder prompts"),
    (GRPO, {"accepted": 0.5, "tied": 1.0}, ["NoVariety"], "rollout.temperature"),
    (OWN_REWARD, PASSING, ["AllAccepted"], "gvm score"),
    (job_spec("raftpp", reward=PYTHON), MARKS, ["AllAccepted"], "Raise reward.acceptThreshold from 1"),
    (GRPO, CUT_OFF, ["CutOff", "AllRejected"], "rollout.maxResponseTokens"),
    (GRPO, {"accepted": 0.06, "causes": {"other_form": 0.04}}, ["RightAnswersRejected"], "as in 'Yes.' for 'yes'"),
    (GRPO, {"accepted": 0.02, "causes": {"within_text": 0.3, "undeclared": 0.9}}, ["RightAnswersRejected"], "boxed"),
    (OWN_REWARD, NEAR_MISSES, ["RightAnswersRejected"], "lower reward.acceptThreshold from 1"),
    (OWN_REWARD, NEAR_MISSES | {"reward_mean": 0.02}, ["RightAnswersRejected"], "rejects responses that look correct"),
    (GRPO, {"accepted": 0.1, "causes": {"no_match": 0.8}}, ["NoAnswerFound"], "Correct reward.pattern"),
    (GRPO, {"num_errors": 32}, ["ManyUnjudged"], "50 % of 192 responses"),
    (GRPO, {"num_penalised": 32}, ["ManyUnjudged"], "96 of them were trained on as wrong"),
]


@pytest.mark.parametrize(("spec", "figures", "expected", "words"), FAULTS)
def test_a_fault_is_found_with_its_evidence_and_ends_with_the_first_good_iteration(spec, figures, expected, words):
    lines = iterations(3, **figures)
    assert reasons(spec, lines) == expected
    assert words in findings(spec, lines)[0].text
    assert reasons(spec, [*lines, iteration(4, prompts=64)]) == []


@pytest.mark.parametrize(("spec", "figures"), [fault[:2] for fault in FAULTS])
def test_a_handful_of_prompts_gives_no_finding_however_many_responses_they_have(spec, figures):
    assert reasons(spec, iterations(3, prompts=4, samples=64, **figures)) == []


@pytest.mark.parametrize(
    ("spec", "figures"),
    [
        (RAFT, {"accepted": 0.03, "tied": 0.97, "samples": 1}),
        (GRPO, {"accepted": 0.12, "tied": 0.8, "causes": {"within_text": 0.03, "cut_off": 0.1}}),
        (job_spec("raftpp", rollout={"maxResponseTokens": 96}), {"accepted": 0.1, "causes": {"cut_off": 0.52}}),
        (RAFT, {"accepted": 0.3, "causes": {"cut_off": 0.7}, "truncated_fraction": 1.0}),
        (OWN_REWARD, {"accepted": 0.0, "tied": 0.1, "reward_mean": 0.4, "reward_std": 0.2}),
        (job_spec(reward=PYTHON, evaluation={"metric": "reward", "datasets": [{"name": "a", "path": "a"}]}), MARKS),
        (job_spec(algorithm={"teacher": {"path": "t"}, "rewardWeight": 0}), CUT_OFF),
    ],
    ids=["rare successes", "hard task", "rambling", "answer first", "partial credit", "chosen by reward", "teacher"],
)
def test_runs_that_can_learn_get_no_finding(spec, figures):
    assert reasons(spec, iterations(10, prompts=128, **figures)) == []


@pytest.mark.parametrize(("share", "expected"), [(0.47, ["many responses are cut off"]), (0.1, []), (0.2, [])])
def test_a_limit_that_interrupts_much_reasoning_is_reported_after_the_first_iteration(share, expected):
    spec = job_spec(rollout={"maxResponseTokens": 16_384})
    lines = iterations(1, prompts=512, causes={"cut_off": share})
    assert [finding.summary for finding in findings(spec, lines)] == expected


def runs_with_a_finding(tied, num_runs=40):
    """Count the runs (32 iterations of 16 groups) with a finding. A group has no gradient with probability `tied`."""
    generator, num = random.Random(0), 0
    for _ in range(num_runs):
        shares = [sum(generator.random() < tied for _ in range(16)) / 16 for _ in range(32)]
        lines = [iteration(at, accepted=(1 - share) / 2, tied=share) for at, share in enumerate(shares, start=1)]
        num += any(findings(GRPO, lines[:end]) for end in range(1, 33))
    return num


def test_chance_does_not_raise_a_finding_in_a_hard_task_and_does_not_hide_one_in_a_hopeless_task():
    assert (runs_with_a_finding(0.8), runs_with_a_finding(0.97)) == (0, 40)


def test_reward_that_rises_to_accept_everything_names_both_possible_causes():
    (finding,) = findings(OWN_REWARD, [iteration(1), *iterations(20, first=2, **PASSING)])
    assert "up from 40 % in iteration 1" in finding.evidence
    assert "solved the task, or found a gap" in finding.advice


@pytest.mark.parametrize(
    ("evaluation", "expected"),
    [
        (scores(7 / 24, given=1.0), ["SameAnswer"]),
        (scores(1.0, given=1.0, expected=None), ["SameAnswer"]),
        (scores(0.95, given=1.0, expected=0.95, num_prompts=100), ["SameAnswer"]),
        (scores(0.99, given=0.94, expected=0.95, num_prompts=100), []),
        (scores(1.0, given=1.0, expected=1.0), []),
        (scores(0.25, given=1.0, num_prompts=8), []),
        (scores(11 / 24), ["NoBetterThanConstant"]),
        (scores(15 / 24), []),
        (scores(0.01, given=0.02, expected=0.02, num_prompts=500), []),
    ],
)
def test_held_out_answers_are_compared_with_a_constant_answer(evaluation, expected):
    lines = [iteration(1, eval=evaluation), *iterations(30, first=2)]
    assert reasons(GRPO, lines) == expected
    assert reasons(GRPO, [*lines, iteration(32, eval=scores(0.9))]) == []
    assert reasons(GRPO, [IterationRecord(iteration=0, eval=evaluation), iteration(1)]) == [], "not trained yet"


def test_a_distilled_model_is_judged_by_its_answers_too():
    spec = job_spec(algorithm={"teacher": {"path": "t"}, "rewardWeight": 0})
    assert reasons(spec, [iteration(1, eval=scores(0.3, given=1.0))]) == ["SameAnswer"]


def test_records_of_earlier_releases_give_the_findings_that_their_figures_prove():
    def recorded(**figures):
        return [IterationRecord(iteration=1, num_prompts=64, num_samples_main=256, **figures)]

    assert reasons(GRPO, recorded(accept_rate=0.0, truncated_fraction=0.9, zero_gradient_fraction=1.0)) == [
        "CutOff",
        "AllRejected",
    ]
    assert reasons(GRPO, recorded(accept_rate=0.3, truncated_fraction=1.0)) == []
    assert reasons(GRPO, recorded()) == reasons(GRPO, [IterationRecord(iteration=1)]) == reasons(GRPO, []) == []


@pytest.mark.parametrize(
    "damage", [{"num_errors": 73}, {"num_sampled": -9}, {"accept_rate": -1.0}, {"accept_rate": None}]
)
def test_impossible_figures_in_a_record_raise_no_error(damage):
    assert reasons(GRPO, [iteration(1, **damage), iteration(2, prompts=128)]) == []
    assert set(reasons(GRPO, [iteration(1, **damage)])) <= {"ManyUnjudged", "AllRejected"}


def test_the_relevant_records_give_the_same_findings_as_all():
    lines = [iteration(1), iteration(2, eval=scores(0.3, given=1.0)), *iterations(298, first=3, **PASSING)]
    kept = []
    for line in lines:
        kept = relevant_records([*kept, line])
    assert len(kept) == 80
    assert findings(OWN_REWARD, kept) == findings(OWN_REWARD, lines)
    assert reasons(OWN_REWARD, kept) == ["SameAnswer", "AllAccepted"]


def single_samples(entropy, *, accepted=0.25, num=12):
    """Only accepted responses have a gradient, and the updates hardly move the policy."""
    figures = {"entropy": entropy, "response_tokens_mean": 4, "kl": 1e-8, "tied": 1 - accepted, "accepted": accepted}
    return [iteration(at, step=4 * at, prompts=128, samples=1, **figures) for at in range(1, num + 1)]


@pytest.mark.parametrize("spec", [RAFT, job_spec(algorithm={"name": "grpo", "baseline": "weighted"})])
def test_single_samples_without_entropy_are_not_told_to_raise_the_rate(spec):
    lines = single_samples(0.01)
    (finding,) = findings(spec, lines)
    assert finding.reason == "NoVariety"
    assert "0.04 nats per response in iterations 8 to 12, and 25 % were accepted" in finding.evidence
    assert "lower learner.learningRate" in finding.advice
    assert reasons(spec, single_samples(0.03)) == ["NotMoving"]
    assert reasons(spec, lines[:4]) == []
    assert "NoVariety" not in reasons(spec, [*lines, single_samples(0.1, num=13)[-1]])
    assert "NoVariety" not in reasons(spec, single_samples(0.01, accepted=0.9))
