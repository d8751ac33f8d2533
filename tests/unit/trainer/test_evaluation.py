"""Held-out accuracy: avg@k, what counts as wrong, and what is asked of the servers."""

import asyncio
from collections.abc import AsyncIterator
from concurrent.futures import Future
from contextlib import asynccontextmanager, nullcontext
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from types import SimpleNamespace
from typing import cast

import pyarrow.parquet as pq
import pytest
from drawn_samples import Names, completion_of, named, rollout_of, single_turn

from gvm_api.iteration import CommonAnswer, EvaluationScore
from gvm_api.spec import EvaluationDataset, JobSpec
from gvm_runs.directory import RunDirectory
from gvm_runs.figures.evaluations import read_results
from gvm_runs.figures.intervals import score_estimate
from gvm_tasks.datatypes.completion import Completion, SampleRequest
from gvm_tasks.datatypes.samples import Group, Outcome, Prompt
from gvm_tasks.prompts.prompt_set import PromptSet
from gvm_tasks.rewards import Verdict
from gvm_tasks.rewards.correctness import Correctness
from gvm_trainer.records.run_writer import Records
from gvm_trainer.rollouts.client import RolloutClient
from gvm_trainer.rollouts.messages import SamplingParams
from gvm_trainer.steps.evaluation import Evaluator, merge_repeats, score

PROMPTS = tuple(named(str(i), answer=str(i)) for i in range(4))
GREEDY = EvaluationDataset(name="greedy", path="unused", max_response_tokens=50)
SAMPLED = EvaluationDataset(name="sampled", path="unused", samples=3, temperature=0.6)


class EchoClient:
    """Answers sample k of prompt i with the text "ik", in k + 1 tokens; stands for the stream, too."""

    def __init__(self) -> None:
        self.calls: list[tuple[SamplingParams | None, list[SampleRequest]]] = []

    @asynccontextmanager
    async def stream(self, params: SamplingParams | None = None) -> AsyncIterator[EchoClient]:
        self.calls.append((params, []))
        self.names = Names()
        yield self

    async def draw(self, request: SampleRequest, *, is_urgent: bool) -> Completion:
        self.calls[-1][1].append(request)
        _, index = self.names.of(request)
        return completion_of(request, (index,) * (index + 1))


class RuleVerifier:
    """Prompt 0 is always right, prompt 1 in its sample 0, prompt 2 never, and prompt 3 times out after sample 0."""

    def submit(self, text: str, answer: str) -> Future[Verdict]:
        assert text[0] == answer
        future: Future[Verdict] = Future()
        if answer == "3" and not text.endswith("0"):
            future.set_result(Verdict(reward=None, outcome="timeout"))
        else:
            is_right = answer == "0" or text == "10"
            future.set_result(Verdict(reward=float(is_right), outcome="accepted" if is_right else "rejected"))
        return future


def run(
    client: EchoClient,
    datasets: list[EvaluationDataset],
    *,
    progress: list[float] | None = None,
    records: Records | None = None,
) -> dict[str, EvaluationScore]:
    spec = JobSpec.model_validate(
        {
            "model": {"path": "m"},
            "dataset": {"path": "d"},
            "algorithm": {"seed": 3},
            "rollout": {"maxResponseTokens": 100},
            "evaluation": {"datasets": datasets},
        }
    )
    fractions = [] if progress is None else progress
    with TemporaryDirectory() as folder:
        evaluator = Evaluator(
            spec=spec,
            client=cast(RolloutClient, client),
            environment=single_turn(RuleVerifier()),
            reporter=SimpleNamespace(timed=nullcontext, fraction=lambda _, fraction: fractions.append(fraction)),
            records=records or Records(Path(folder), saves_samples=False),
            held_out={dataset.name: PromptSet(prompts=PROMPTS, num_dropped=0) for dataset in datasets},
            correctness=Correctness(spec),
        )
        return asyncio.run(evaluator.run(5))


@pytest.mark.parametrize("saves_samples", [True, False])
def test_accuracy_per_prompt_is_always_recorded_and_responses_only_if_samples_are_saved(
    tmp_path: Path, saves_samples: bool
) -> None:
    records, files = Records(tmp_path, saves_samples=saves_samples), RunDirectory(tmp_path)
    run(EchoClient(), [GREEDY, SAMPLED], records=records)
    evaluations = read_results(files, 5)
    assert evaluations["greedy"].accuracies == {"0": 1, "1": 1, "2": 0, "3": 0}
    assert evaluations["sampled"].accuracies == {"0": 1, "1": 1 / 3, "2": 0, "3": 0}
    assert [row["completion"] for row in evaluations["sampled"].preview] == ["00", "10", "20", "30"] * saves_samples
    assert [pq.read_table(path).num_rows for path in files.find_evaluations().values()] == [4 + 12] * saves_samples
    records.remove_samples(after_iteration=5)
    assert read_results(files, 5) == evaluations
    records.remove_samples(after_iteration=4)
    assert not list(files.evaluations.iterdir())


def test_greedy_accuracy_is_the_share_of_prompts_that_are_right() -> None:
    scores = run(EchoClient(), [GREEDY])
    assert scores["greedy"].standard_error == pytest.approx((0.5 * 0.5 / 3) ** 0.5)
    assert scores == {
        "greedy": EvaluationScore(
            accuracy=0.5,
            reward_mean=0.5,
            reward_interval=scores["greedy"].reward_interval,
            num_rows=4,
            standard_error=scores["greedy"].standard_error,
            num_prompts=4,
            samples=1,
            num_unjudged=0,
            num_timeouts=0,
            num_errors=0,
            unjudged_message=None,
            response_tokens_mean=1.0,
            tokens_prompt=sum(len(p.token_ids) for p in PROMPTS),
            tokens_generated=4,
            num_too_long=0,
            num_unanswered=0,
            cut_off_fraction=0,
            cut_off_wrong_fraction=0,
            top_answer=CommonAnswer(text="00", fraction=0.25),
            top_reference=CommonAnswer(text="0", fraction=0.25),
        )
    }


def test_accuracy_over_k_samples_is_the_mean_share_and_unjudged_ones_count_as_wrong() -> None:
    sampled_score = run(EchoClient(), [SAMPLED])["sampled"]
    assert sampled_score.accuracy == pytest.approx((3 / 3 + 1 / 3 + 0 + 0) / 4)
    assert (sampled_score.num_prompts, sampled_score.samples, sampled_score.num_unjudged) == (4, 3, 2)
    assert sampled_score.response_tokens_mean == pytest.approx(2.0)


def test_each_set_is_drawn_with_its_own_settings_every_sample_once() -> None:
    client = EchoClient()
    assert list(run(client, [GREEDY, SAMPLED])) == ["greedy", "sampled"]
    assert [params for params, _ in client.calls] == [
        SamplingParams(max_tokens=50, temperature=0.0),
        SamplingParams(max_tokens=100, temperature=0.6),
    ]
    for (_, requests), samples in zip(client.calls, (1, 3), strict=True):
        assert list(map(Names().of, requests)) == [(str(i), k) for i in range(4) for k in range(samples)]


def test_evaluations_draw_the_same_seeds_each_time() -> None:
    first, second = EchoClient(), EchoClient()
    run(first, [SAMPLED])
    run(second, [SAMPLED])
    assert first.calls == second.calls


def test_progress_rises_once_from_zero_to_one_over_all_sets() -> None:
    progress: list[float] = []
    run(EchoClient(), [GREEDY, SAMPLED], progress=progress)
    assert progress == sorted(progress)
    assert progress[:4] == [0.125, 0.25, 0.375, 0.5]
    assert len(progress) == 4 + 4
    assert progress[-1] == 1.0


def test_each_set_is_sampled_with_its_own_top_p() -> None:
    client = EchoClient()
    run(client, [GREEDY, SAMPLED.model_copy(update={"top_p": 0.95})])
    assert [params.top_p for params, _ in client.calls if params] == [1.0, 0.95]


def test_no_held_out_set_sends_no_request() -> None:
    client = EchoClient()
    assert run(client, []) == {}
    assert client.calls == []


def judged(prompt: Prompt, outcomes: list[Outcome]) -> Group:
    samples = [
        rollout_of(outcome, prompt.id, at, token_ids=(7,) * (at + 1), message="no verdict" * (outcome == "error"))
        for at, outcome in enumerate(outcomes)
    ]
    return Group(prompt=prompt, rollouts=tuple(samples))


def test_a_score_by_hand() -> None:
    groups = [judged(PROMPTS[0], ["accepted", "error"]), judged(PROMPTS[1], ["accepted", "accepted"])]
    evaluation_score = score(groups, samples=2)
    assert evaluation_score.standard_error == pytest.approx(0.25)
    assert evaluation_score == EvaluationScore(
        accuracy=0.75,
        reward_mean=0.75,
        reward_interval=(score_estimate(evaluation_score).low, score_estimate(evaluation_score).high),
        num_rows=2,
        standard_error=evaluation_score.standard_error,
        num_prompts=2,
        samples=2,
        num_unjudged=1,
        num_timeouts=0,
        num_errors=1,
        unjudged_message="no verdict",
        response_tokens_mean=1.5,
        tokens_prompt=sum(len(p.token_ids) for p in PROMPTS[:2]),
        tokens_generated=6,
        cut_off_fraction=0,
        cut_off_wrong_fraction=0,
    )


def test_responses_that_were_cut_off_are_counted_apart_from_those_that_this_made_wrong():
    group = judged(PROMPTS[0], ["accepted"])
    right = group.rollouts[0]
    cut_off = replace(right, finish_reason="length")
    rollouts = (right, right, cut_off, replace(cut_off, reward=0.0, outcome="rejected"))
    result = score([replace(group, rollouts=rollouts)], samples=4)
    assert (result.cut_off_fraction, result.cut_off_wrong_fraction) == (0.5, 0.25)


def rows_of(outcomes, repeats):
    return [
        judged(replace(prompt, id=f"{prompt.id}-{copy}", row={"seed": copy}), [outcome])
        for prompt, outcome, num in zip(PROMPTS, outcomes, repeats, strict=True)
        for copy in range(num)
    ]


@pytest.mark.parametrize("repeats", [(16, 16, 16, 16), (1, 30, 2, 5)])
def test_repeated_rows_change_neither_the_accuracy_nor_its_interval(repeats):
    outcomes = ["accepted", "accepted", "accepted", "timeout"]
    once = score(rows_of(outcomes, [1] * 4), samples=1)
    repeated = score(merge_repeats(rows_of(outcomes, repeats), reads_rows=False, id_field=None), samples=1)
    for metric in ("accuracy", "reward"):
        assert score_estimate(repeated, metric) == score_estimate(once, metric)
    assert (repeated.num_prompts, repeated.num_samples) == (4, sum(repeats))
    assert repeated.unjudged_fraction == repeats[-1] / sum(repeats)


def test_rows_that_give_an_environment_different_tasks_are_different_prompts():
    rows = rows_of(["accepted"] * 4, [3] * 4)
    assert len(merge_repeats(rows, reads_rows=True, id_field=None)) == 12
    assert len(merge_repeats(rows, reads_rows=True, id_field="seed")) == 12
    labelled = [replace(row, prompt=replace(row.prompt, row={"key": at, "source": at})) for at, row in enumerate(rows)]
    assert len(merge_repeats(labelled, reads_rows=True, id_field="key")) == 4


@pytest.mark.parametrize(
    ("rewards", "mean"),
    [([-6, -17, -4], -9), ([-2, -5, None], -4), ([2, 4, None], 2), ([None, None], None)],
)
def test_a_response_without_a_reward_never_raises_the_mean_reward(rewards, mean):
    groups = [
        Group(prompt=prompt, rollouts=(rollout_of("timeout" if reward is None else "rejected", reward=reward),))
        for prompt, reward in zip(PROMPTS, rewards, strict=False)
    ]
    assert score(groups, samples=1).reward_mean == mean
