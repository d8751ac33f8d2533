"""The one-line summary of an iteration: its content, column alignment and missing values."""

import json
import math
from typing import Any

import pytest

from gvm_api.iteration import IterationRecord, read_record
from gvm_api.wording import compact, counted, percent
from gvm_runs.display.summary import iteration_warnings, summary_line
from gvm_runs.figures.derived import chart_values
from gvm_runs.figures.summary import accept_rate, unchanged_message
from gvm_runs.figures.variance import variance_ratio, variance_saved, variance_verdict

SECONDS = {"pilot": 1.0, "main": 2.5, "plan": 0.01, "train": 4.0, "sync": 0.4, "total": 8.0}


def line(iteration: int, **changes: Any) -> IterationRecord:
    measured = {
        "accept_rate": 0.25,
        "reward_mean": 0.4,
        "response_tokens_mean": 48.2,
        "entropy": 0.033,
        "kl": 0.005,
        "loss": -0.5,
        "samples_per_second": 412.3,
        "predicted_variance": 0.6,
        "predicted_variance_uniform": 0.8,
        "realised_variance": 3.0,
        "realised_variance_uniform": 4.0,
        "tokens_generated_pilot": 400,
        "tokens_generated_main": 18_700,
        "no_gradient_token_fraction": 0.45,
        "seconds": SECONDS,
        "eval": None,
    }
    return IterationRecord(iteration=iteration, **measured | changes)


BEFORE = IterationRecord(
    iteration=0, step=0, seconds={"sync": 0.2, "total": 1.0}, eval={"held-out": {"accuracy": 0.125}}
)


def test_a_line_has_the_score_the_reward_the_length_and_the_share_that_was_cut_off() -> None:
    record = line(4, eval={"held-out": {"accuracy": 0.8071}}, truncated_fraction=0.77)
    assert summary_line(record, 20) == "iteration  4/20  accuracy 0.807  reward 0.400  len   48  cut off  77 %   8.0 s"
    assert summary_line(BEFORE, 20) == "before training  accuracy 0.125   1.0 s"
    assert summary_line(BEFORE.model_copy(update={"eval": {}}), 20) == "start             1.0 s"


def test_the_reward_is_the_estimate_for_all_prompts_if_there_is_one() -> None:
    record = line(4, reward_mean_uniform=0.25)
    assert " reward 0.250" in summary_line(record, 20)
    assert (chart_values(record)["chosen_reward"], chart_values(record)["sampled_reward"]) == (0.4, None)


def test_a_limit_of_a_score_is_a_warning_only_when_it_is_new() -> None:
    score = {"accuracy": 0.5, "num_rows": 90, "num_too_long": 10}
    first, second = (line(at, eval={"a": score}) for at in (1, 2))
    assert iteration_warnings(first) == [
        "warning: in a, 10 of 100 rows were left out for exceeding dataset.maxPromptTokens"
    ]
    assert iteration_warnings(second, [first]) == []


def test_eighty_columns_hold_the_line_whatever_the_values() -> None:
    for value in (0.5, 3e-5, -0.396, 9.9996, -123.456, 99_999.7):
        text = summary_line(line(4, reward_mean=value, response_tokens_mean=16_000, truncated_fraction=1.0), 20)
        assert float(text.split()[5]) == pytest.approx(value, rel=0.02)
        assert len(text) <= 80


@pytest.mark.parametrize(("num_samples", "reward", "is_shown"), [(16, 0.25, False), (64, 0.25, True), (16, 0.3, True)])
def test_the_share_with_a_gradient_has_no_chart_if_single_samples_make_it_the_reward(num_samples, reward, is_shown):
    groups = {"num_sampled": 16, "num_with_gradient": 4, "zero_gradient_fraction": 0.75}
    record = line(4, num_samples_main=num_samples, reward_mean=reward, **groups)
    assert chart_values(record)["gradient_share_differs"] == is_shown


def test_further_evaluation_sets_end_the_line() -> None:
    three = line(
        4, eval={"a": {"accuracy": 0.5}, "b": {"accuracy": 1.0}, "c": {"accuracy": 0.1, "pass_at": {"8": 0.75}}}
    )
    assert summary_line(three, 20).startswith("iteration  4/20  accuracy 0.500  ")
    assert summary_line(three, 20).endswith(" s  b: accuracy 1.000  c: accuracy 0.100, pass@8 0.750")


def test_columns_stay_aligned_for_any_values() -> None:
    lines = [
        line(1),
        line(
            9,
            reward_mean=None,
            response_tokens_mean=None,
            entropy=None,
            kl=None,
            loss=None,
            accept_rate=None,
            realised_variance=None,
        ),
        line(20, loss=12.25, samples_per_second=3.4, tokens_generated_main=8_400_000),
        line(3, eval={"held-out": {"accuracy": 1.0}}, samples_per_second=15_000.0),
        line(3, predicted_variance_uniform=0.0),
    ]
    texts = [summary_line(each, 20) for each in lines]
    for word in ("accuracy", "reward", "len", "cut off", "8.0 s"):
        assert len({text.index(word) for text in texts}) == 1, (word, texts)


def test_more_variance_than_uniform_sampling_is_called_a_loss() -> None:
    assert [variance_verdict(ratio).partition(" gradient")[0] for ratio in (0.75, 1.001, 1.3)] == [
        "25 % less",
        "as much",
        "a loss: 30 % more",
    ]


def test_samples_without_a_verdict_get_a_warning_with_their_share_and_the_reason() -> None:
    counts = {"num_samples_pilot": 56, "num_samples_main": 200}
    warned = [line(3, **counts, num_errors=1)]  # the advice is only given once
    why = {"unjudged_message": "my_rewards:score raised ValueError:\nno digits in 'seven'"}
    assert iteration_warnings(line(4, **counts, num_errors=0, num_timeouts=0, unjudged_message=None)) == []
    assert iteration_warnings(line(4, **counts, **why, num_errors=30, num_timeouts=2), warned) == [
        "warning: 12 % of the samples were not judged: my_rewards:score raised ValueError: no digits in 'seven'"
    ]
    assert iteration_warnings(line(4, **counts, **why, num_errors=32), [line(3, **counts, **why, num_errors=1)]) == [
        "warning: 12 % of the samples were not judged"
    ]
    assert iteration_warnings(line(4, **counts, num_timeouts=1), warned) == [
        "warning: 0.4 % of the samples were not judged"
    ]
    (long,) = iteration_warnings(line(4, **counts, num_errors=1, unjudged_message="x" * 300), warned)
    assert long.endswith(": " + "x" * 199 + "…")
    assert summary_line(line(4, **counts, **why, num_errors=3), 20) == summary_line(line(4, **counts), 20)


def test_skipped_updates_get_a_warning() -> None:
    assert iteration_warnings(line(4, num_updates_skipped=1)) == [
        "warning: 1 update skipped: loss or gradient not finite"
    ]


@pytest.mark.parametrize(
    ("fraction", "text"),
    [(1.0, "100 %"), (0.999, "more than 99 %"), (0.1, "10 %"), (0.04, "4.0 %"), (0.0001, "less than 0.1 %")],
)
def test_percent_shows_0_or_100_only_for_exact_values(fraction: float, text: str) -> None:
    assert percent(fraction) == text


def test_accuracy_before_training_is_aligned_with_later_lines() -> None:
    for most in (5, 20, 1000):
        assert summary_line(BEFORE, most).index("accuracy") == summary_line(line(1), most).index("accuracy")


@pytest.mark.parametrize(
    "broken",
    [
        {"iteration": 3},
        {"iteration": 3, "seconds": None, "eval": {}},
        {"iteration": 3, "seconds": {"total": None, "main": None}, "eval": {"a": None, "b": {"accuracy": None}}},
        {"iteration": 3, "loss": math.nan, "accept_rate": math.inf, "predicted_variance": math.nan},
        dict.fromkeys(line(1).figures()) | {"iteration": 1},
    ],
)
def test_missing_and_null_values_are_dashes(broken: dict[str, Any]) -> None:
    text = summary_line(IterationRecord(**broken), 20)
    assert "accuracy –" in text
    assert "nan" not in text
    assert "\n" not in text


@pytest.mark.parametrize(
    ("rate", "text"),
    [(0.0, "0"), (3.44, "3.4"), (9.96, "10"), (412.3, "412"), (999.6, "1.00k"), (19_140, "19.1k"), (99_960, "100k")],
)
def test_counts_take_five_characters(rate: float, text: str) -> None:
    assert compact(rate) == text


def test_the_variance_saved_is_of_sums_over_the_lines_that_were_measured() -> None:
    lines = [line(1, realised_variance=3.0, realised_variance_uniform=6.0), BEFORE, line(2, realised_variance=5.0)]
    assert variance_saved(lines, "realised") == pytest.approx(1 - 8 / 10)
    assert variance_saved([line(1, realised_variance=None)], "realised") is None
    assert variance_saved([line(1, realised_variance=0.0, realised_variance_uniform=0.0)], "realised") is None
    assert variance_saved([], "predicted") is None


def test_the_variance_ratio_is_that_of_the_last_ten_iterations() -> None:
    early = [line(n, realised_variance=100.0, realised_variance_uniform=100.0) for n in range(1, 6)]
    lines = [BEFORE, *early, *(line(n) for n in range(6, 16))]
    assert variance_ratio(lines, "realised") == pytest.approx(0.75)
    assert variance_ratio(lines[:-1], "realised") == pytest.approx(127 / 136)
    assert variance_ratio([*early, lines[-1]], "realised") == pytest.approx(0.75), "lost records do not widen it"


def test_an_evaluation_says_how_many_of_its_samples_were_not_judged_and_why() -> None:
    score = {"accuracy": 0.5, "num_prompts": 36, "samples": 2, "num_unjudged": 18, "unjudged_message": "f:g raised"}
    before = IterationRecord.model_validate({"iteration": 0, "eval": {"held-out": score}})
    assert summary_line(before, 20).startswith("before training  accuracy 0.500  ")
    assert iteration_warnings(before) == ["warning: 25 % of the samples of held-out were not judged: f:g raised"]


@pytest.mark.parametrize(
    ("measured", "why"),
    [
        (
            {"accept_rate": 0.0, "truncated_fraction": 17 / 18},
            "none of 36 responses was accepted; 94 % were cut off at spec.rollout.maxResponseTokens",
        ),
        ({"accept_rate": 0.0, "truncated_fraction": 0.0}, "none of 36 responses was accepted"),
        (
            {"accept_rate": 0.0, "num_errors": 18, "unjudged_message": "f:g raised"},
            "none of 36 responses could be judged (f:g raised)",
        ),
        (
            {"accept_rate": 1.0},
            "100 % of 36 responses were accepted, but no prompt's responses gave a gradient; the algorithm needs "
            "different rewards among the responses to one prompt",
        ),
        ({"num_updates_skipped": 4}, "8 updates had a loss or gradient that was not finite"),
        ({"num_samples_main": 0}, "no response was sampled; raise spec.allocation.samplesPerPrompt"),
    ],
)
def test_a_run_without_an_update_says_that_the_model_is_unchanged_and_why(measured: dict[str, Any], why: str) -> None:
    lines = [BEFORE, *(line(n, **{"step": 0, "num_samples_main": 18} | measured) for n in (1, 2))]
    assert unchanged_message(lines) == f"no update was made; the model is unchanged: {why}"
    assert unchanged_message([*lines, line(3, step=1)]) == ""


def test_a_model_is_not_called_unchanged_before_training_or_without_a_count_of_updates() -> None:
    assert unchanged_message([]) == unchanged_message([BEFORE]) == unchanged_message([line(1)]) == ""


def test_the_accept_rate_of_a_run_counts_each_judged_sample_once() -> None:
    lines = [line(1, accept_rate=1.0, num_samples_main=40, num_errors=30), line(2, accept_rate=0, num_samples_main=30)]
    assert accept_rate(lines) == 0.25


def test_means_over_no_samples_that_an_earlier_release_recorded_as_zero_are_not_measured() -> None:
    zeros = {"iteration": 1, "accept_rate": 0.0, "reward_mean": 0.0, "truncated_fraction": 0.0}

    def read(**counts: int) -> tuple[float | None, ...]:
        record = read_record(json.dumps(zeros | counts))
        return record.accept_rate, record.reward_mean, record.truncated_fraction

    assert read(num_samples_main=0) == (None, None, None)
    assert read(num_samples_main=8, num_timeouts=8) == (None, None, 0.0)
    assert read(num_samples_main=8, num_timeouts=7) == read() == (0.0, 0.0, 0.0)


def test_count_of_one_uses_the_singular() -> None:
    assert [counted(num, "GPU") for num in (0, 1, 1024)] == ["0 GPUs", "1 GPU", "1,024 GPUs"]


def test_updates_without_any_gradient_leave_the_model_unchanged() -> None:
    lines = [BEFORE, line(1, step=1, grad_norm=0.0), line(2, step=1), line(3, step=2, grad_norm=0.0)]
    assert unchanged_message(lines).startswith("the model is unchanged, apart from any weight decay")
    assert unchanged_message([*lines, line(4, step=3, grad_norm=1e-9)]) == ""
    assert unchanged_message(lines[2:]) == "", "the first iteration's record is lost"


def test_a_job_that_ranks_by_mean_reward_shows_that_first_unless_it_is_the_accuracy() -> None:
    graded = line(4, eval={"held-out": {"accuracy": 0.0, "reward_mean": 0.254}}, truncated_fraction=0.99)
    assert summary_line(graded, 20, "reward") == (
        "iteration  4/20  eval reward 0.254  reward 0.400  len   48  cut off  99 %   8.0 s  accuracy 0.000"
    )
    assert summary_line(line(5), 20, "reward").startswith("iteration  5/20  eval reward –      reward 0.400")
    binary = line(4, eval={"held-out": {"accuracy": 0.5, "reward_mean": 0.5}}, reward_mean=0.25)
    for record in (binary, line(5, reward_mean=0.25)):
        assert summary_line(record, 20, "reward") == summary_line(record, 20)


@pytest.mark.parametrize(
    ("message", "events", "field"),
    [
        ("in any words", {"episode_failed": 6}, "environment.stepTimeoutSeconds"),
        ("in any words", {"episode_failed": 1}, "reward.timeoutSeconds"),
        ("environment: f took longer than 3 s", {"result_cut": 2}, "environment.stepTimeoutSeconds"),  # a stored run
        ("reward math took longer than 5 s", None, "reward.timeoutSeconds"),
    ],
)
def test_advice_on_timeouts_names_the_limit_of_what_has_failed(message: str, events: Any, field: str) -> None:
    record = line(1, num_samples_main=64, num_timeouts=8, unjudged_message=message, episode_events=events)
    assert f"raise {field} above it" in iteration_warnings(record)[-1]
