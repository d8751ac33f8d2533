"""The reporter sends the same figures once to every destination, and an unreachable one cannot stop the run."""

import asyncio
import json
import logging
from collections.abc import Mapping
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest
from cluster_in_memory import new_job
from drawn_samples import named, rollout_of
from featured_records import featured
from health_records import PYTHON, iterations, job_spec

from gvm_api import env
from gvm_api.cost import Prices
from gvm_api.iteration import Decision, IterationRecord, Replayed, RetryCounts, Synced, Updated, Work
from gvm_api.progress import Progress, Waiting
from gvm_api.spec import GVMTrainingJob
from gvm_runs.verdicts.judgement import findings
from gvm_tasks.datatypes.samples import EpisodeRecord, Group, PlanFigures, Prompt, SampledBatch
from gvm_trainer.allocation.client import AllocatorClient, AllocatorError
from gvm_trainer.records import reporter
from gvm_trainer.records.iteration_metrics import Trained
from gvm_trainer.records.prometheus import LearnerMetrics
from gvm_trainer.records.reporter import Reporter
from gvm_trainer.records.run_writer import Records
from gvm_trainer.records.stopwatch import STAGES
from gvm_trainer.records.trackers import Trackers
from gvm_trainer.rollouts.client import RolloutClient
from gvm_trainer.rollouts.downtime import Downtime
from gvm_trainer.rollouts.usage import Usage
from gvm_trainer.run_state import RunState

JOB = GVMTrainingJob.model_validate(new_job("math"))
LINE: dict[str, Any] = {
    "iteration": 4,
    "step": 16,
    "accept_rate": 0.6,
    "loss": -0.4,
    "num_samples_main": 512,
    "samples_per_second": 50.0,
    "predicted_variance": 15.0,
    "predicted_variance_uniform": 60.0,
    "realised_variance": 3.0,
    "realised_variance_uniform": 4.0,
    "eval": None,
    "seconds": {**dict.fromkeys(STAGES, 0.0), "total": 10.0},
    "time": 1.0e9,
}


class Listener:
    """An allocator that takes progress, or is away."""

    def __init__(self, *, is_away: bool = False) -> None:
        self.is_away = is_away
        self.heard: list[Progress] = []
        self.num_retries = 0

    async def progress(self, progress: Progress) -> None:
        if self.is_away:
            raise AllocatorError("away")
        self.heard.append(progress)


class Servers:
    num_servers = 1
    usage = Usage(concurrency=4)
    downtime = Downtime()
    num_retries = 0
    waiting: Waiting | None = None
    heartbeat = SimpleNamespace(silent=None)


class Sink:
    def __init__(self) -> None:
        self.logged: list[tuple[int, Mapping[str, float]]] = []

    def log(self, figures: Mapping[str, float], iteration: int) -> None:
        self.logged.append((iteration, figures))

    def close(self, *, has_succeeded: bool) -> None:
        pass


class Told:
    """A reporter and all whom it tells."""

    def __init__(self, run_dir: Path, *, is_away: bool = False) -> None:
        self.listener, self.servers, self.sink = Listener(is_away=is_away), Servers(), Sink()
        self.metrics, self.run_dir = LearnerMetrics(JOB), run_dir
        self.reporter = Reporter(
            max_iterations=20,
            learner_id="pod-1",
            allocator=cast(AllocatorClient, self.listener),
            client=cast(RolloutClient, self.servers),
            records=Records(run_dir, saves_samples=False),
            metrics=self.metrics,
            trackers=Trackers([self.sink]),
            prices=Prices(prefilled=0.5, trained=3.0),
            utilisation=SimpleNamespace(mfu=lambda _, seconds: 1 / seconds if seconds else None),
            judge=partial(findings, job_spec(reward=PYTHON)),
        )

    def value(self, name: str, **labels: str) -> float | None:
        return self.metrics.registry.prometheus.get_sample_value(
            name, {"namespace": "default", "job": "math", **labels}
        )


def test_iteration_is_reported_to_the_file_metrics_sinks_and_log(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    told = Told(tmp_path)
    with caplog.at_level(logging.INFO):
        told.reporter.write(IterationRecord(**LINE), [10, 20])
    assert json.loads((tmp_path / "metrics.jsonl").read_text()) == LINE
    assert told.value("gvm_iteration") == 4
    assert told.value("gvm_samples_total", stage="main") == 512
    assert told.value("gvm_response_tokens_count") == 2
    assert [(iteration, figures["train/loss"]) for iteration, figures in told.sink.logged] == [(4, -0.4)]
    (record,) = caplog.records
    assert "4/20" in record.message


@pytest.mark.parametrize(("checkpoint", "figures"), [(2, (2, 20, 0.2, 0.1)), (None, (0, 0, None, None))])
def test_a_stop_leaves_the_figures_of_the_checkpoint(tmp_path, monkeypatch, checkpoint, figures) -> None:
    monkeypatch.setenv(env.TERMINATION_LOG, str(tmp_path / "message"))
    told = Told(tmp_path)
    for n in (1, 2, 3):
        scores = {"heldout": {"accuracy": n / 10}} if n % 2 else None
        told.reporter.write(IterationRecord(iteration=n, step=10 * n, accept_rate=n / 10, eval=scores), [])
    told.reporter.stopped(checkpoint)
    saved = Progress.model_validate_json((tmp_path / "message").read_text().partition(env.SAVED_PROGRESS)[2])
    assert (saved.iteration, saved.step, saved.accept_rate, saved.accuracy) == figures


def test_reported_plan_includes_the_pilot(tmp_path: Path) -> None:
    told = Told(tmp_path)
    prompt = Prompt(id="a", text="", token_ids=(1,), answer="")
    pilot = (rollout_of("accepted", token_ids=(), stage="pilot"),) * 2
    groups = [
        Group(prompt=prompt, rollouts=pilot, accept_rate=0.1, planned_size=5),
        Group(prompt=prompt, accept_rate=0.9, planned_size=1),
    ]
    asyncio.run(told.reporter.record_plan(1, PlanFigures(policy="gvm_auto"), groups))
    assert json.loads((tmp_path / "plans/000001.json").read_text())["pilot_sizes"] == [2, 0]
    assert told.value("gvm_allocation_sample_size_sum") == 8
    assert told.value("gvm_allocation_sample_share", accept_rate="0.0-0.2") == 7 / 8


def test_a_resumed_run_shows_where_it_stands_without_counting_it_again(tmp_path: Path) -> None:
    told = Told(tmp_path)
    told.reporter.show(IterationRecord(**LINE))
    assert told.value("gvm_iteration") == 4
    assert told.value("gvm_samples_total", stage="main") == 0
    assert told.sink.logged == []
    assert not (tmp_path / "metrics.jsonl").exists()


def test_a_resumed_learner_has_the_whole_learning_curve(tmp_path: Path) -> None:
    first, resumed = Told(tmp_path), Told(tmp_path)
    lines = [IterationRecord(iteration=n, samples_total=8 * n, eval={"a": {"accuracy": n / 100}}) for n in range(90)]
    for line in lines:
        first.reporter.write(line, [])
    for line in lines[-10:]:
        resumed.reporter.show(line)
    for told in (first, resumed):
        assert [told.value("gvm_curve_samples", iteration=str(n)) for n in range(90)] == [8 * n for n in range(90)]


def test_an_evaluation_that_a_resumed_run_makes_up_for_is_reported_everywhere(tmp_path, caplog):
    Told(tmp_path).reporter.write(IterationRecord(**LINE), [10, 20])
    told = Told(tmp_path)
    told.reporter.show(IterationRecord(**LINE))
    caplog.clear()
    score = {"accuracy": 0.75, "tokens_generated": 8}
    with caplog.at_level(logging.INFO):
        told.reporter.add_scores(IterationRecord(**LINE | {"eval": {"heldout": score}}))
    assert json.loads((tmp_path / "metrics.jsonl").read_text()) == LINE | {"eval": {"heldout": score}}
    assert told.value("gvm_samples_total", stage="main") == 0
    assert told.value("gvm_generated_tokens_total", stage="evaluate") == 8
    assert told.sink.logged == [(4, {"eval/heldout/accuracy": 0.75, "eval/heldout/tokens_generated": 8})]
    assert "accuracy 0.750" in caplog.text


def test_allocator_receives_stage_progress_metrics_and_completion(tmp_path: Path) -> None:
    told = Told(tmp_path)

    async def run() -> None:
        async with told.reporter.reporting():
            told.reporter.running()
            told.reporter.stage("main")
            told.reporter.fraction("main", 0.5)
            told.reporter.fraction("train", 0.75)  # beside it
            told.reporter.show(IterationRecord(**LINE | {"eval": {"heldout": {"accuracy": 0.75}}}))
            await asyncio.sleep(0.05)
        await told.reporter.succeeded()

    asyncio.run(run())
    running, done = told.listener.heard[0], told.listener.heard[-1]
    assert (running.phase, running.stage, running.stage_fraction) == ("Running", "main", 0.5)
    assert (running.iteration, running.max_iterations, running.step, running.accuracy) == (4, 20, 16, 0.75)
    assert running.learner_id == "pod-1", "so that nobody takes it for a word of the learner after it"
    assert running.realised_variance_reduction == pytest.approx(0.25), "as the samples show it, not as it was planned"
    assert (done.phase, done.stage) == ("Succeeded", "")
    assert told.value("gvm_stage", stage="main") == 0


def test_allocator_receives_the_wait_reason_until_sampling_continues(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(reporter, "_EVERY_SECONDS", 0.01)
    told = Told(tmp_path)
    waiting = Waiting(
        who="sampling", target="http://10.0.0.7:8000", cause="ConnectError: Connection refused", since=9.0
    )

    async def run() -> None:
        async with told.reporter.reporting():
            for state in (waiting, None):
                told.servers.waiting = state
                await asyncio.sleep(0.05)

    asyncio.run(run())
    heard = [progress.waiting for progress in told.listener.heard]
    assert (heard[0], heard[-1]) == (waiting, None)


def test_the_variance_saved_is_that_of_sums_over_ten_iterations(tmp_path: Path) -> None:
    told = Told(tmp_path)

    def saved(*realised: float | None, kind: str = "realised") -> float | None:
        for variance in realised:
            told.reporter.show(IterationRecord(**LINE | {"realised_variance": variance}))
        return told.value("gvm_variance_saved", kind=kind)

    assert saved(3.0) == pytest.approx(1 - 3 / 4)
    assert saved(None) == pytest.approx(1 - 3 / 4), "what was not measured counts on neither side"
    assert saved(5.0) == pytest.approx(1 - 8 / 8)
    assert saved(*[1.0] * 10) == pytest.approx(1 - 1 / 4), "those before the last ten no longer count"
    assert saved(*[None] * 10) is None
    assert saved(kind="predicted") == pytest.approx(0.75)


def test_unjudged_share_and_warnings_are_reported(tmp_path: Path) -> None:
    told = Told(tmp_path)

    async def run() -> None:
        counts = {"num_samples_pilot": 0, "num_samples_main": 512, "num_errors": 127, "num_timeouts": 1}
        told.reporter.show(IterationRecord(**LINE | {**counts, "unjudged_message": "f raised ValueError"}))
        told.reporter.warn("checkpoint iteration-000006 is damaged")
        await told.reporter.succeeded()
        told.reporter.show(
            IterationRecord(**LINE | {**dict.fromkeys(counts, 0), "num_samples_main": 512, "unjudged_message": None})
        )
        await told.reporter.succeeded()

    asyncio.run(run())
    poor, well = told.listener.heard
    assert (poor.unjudged_fraction, poor.unjudged_message) == (0.25, "f raised ValueError")
    assert poor.message == "checkpoint iteration-000006 is damaged"
    assert (well.unjudged_fraction, well.unjudged_message) == (0.0, "")


def test_an_accuracy_stays_until_the_next_evaluation(tmp_path: Path) -> None:
    told = Told(tmp_path)

    async def run() -> None:
        told.reporter.show(IterationRecord(**LINE | {"eval": {"heldout": {"accuracy": 0.75}}}))
        told.reporter.show(IterationRecord(**LINE | {"iteration": 5}))
        await told.reporter.succeeded()

    asyncio.run(run())
    assert (told.listener.heard[-1].iteration, told.listener.heard[-1].accuracy) == (5, 0.75)


def test_an_allocator_that_is_away_does_not_stop_the_run(tmp_path: Path) -> None:
    told = Told(tmp_path, is_away=True)

    async def run() -> str:
        async with told.reporter.reporting():
            await asyncio.sleep(0.05)
        await told.reporter.succeeded()
        return "done"

    assert asyncio.run(run()) == "done"


def test_retries_are_reported_per_iteration_and_in_total(tmp_path: Path) -> None:
    told = Told(tmp_path)
    told.servers.num_retries, told.listener.num_retries = 3, 1
    assert told.reporter.retries() == RetryCounts(num_retries_rollout=3, num_retries_allocator=1)
    told.servers.num_retries = 5
    assert told.reporter.retries() == RetryCounts(num_retries_rollout=2, num_retries_allocator=0)
    assert told.value("gvm_retries_total", target="rollout") == 5


def next_record(told: Told, iteration: int) -> IterationRecord:
    """An iteration that reads 6 tokens for the predictor, prefills 2, generates 4 and trains on 3."""
    group = Group(
        prompt=Prompt(id="a", text="", token_ids=(1, 2), answer=""),
        rollouts=(rollout_of("accepted"), rollout_of("rejected", index=1, token_ids=(7, 7, 7))),
    )
    plan = PlanFigures(policy="gvm_auto", tokens_predicted=6, decisions={"predictor": Decision(value=3)})
    trained = Trained(
        step=iteration,
        updated=Updated(),
        replayed=Replayed(),
        num_with_gradient=1,
        work=Work(trained=3, without_gradient=3),
        decisions={"replay": Decision(value=0, reason="none is stored")},
    )
    batch = SampledBatch(iteration=iteration, policy_version=0, groups=[group], plan=plan, sampling_seconds=1.0)
    state = RunState(order=cast(Any, None), iteration=iteration)
    line = told.reporter.record(state, batch, trained, Synced(), None, num_dropped=0)
    told.reporter.show(line)
    return IterationRecord.model_validate_json(line.to_json())


def test_the_learner_s_speed_is_that_of_its_training_stage(tmp_path, monkeypatch) -> None:
    told = Told(tmp_path)
    seconds = dict.fromkeys(STAGES, 0.0) | {"main": 5.0, "train": 2.0, "total": 8.0}
    monkeypatch.setattr(told.reporter.stopwatch, "read", lambda: seconds)
    line = told.reporter.with_times(next_record(told, 1), SimpleNamespace(elapsed_seconds=8.0))
    assert (line.learner_tokens_per_second, line.learner_mfu) == (1.5, 0.5)
    assert line.stage_fractions == dict.fromkeys(STAGES, 0) | {"main": 0.625, "train": 0.25, "other": 0.125}


def test_totals_go_on_from_the_record_that_a_run_resumes_with(tmp_path: Path) -> None:
    whole, resumed = Told(tmp_path), Told(tmp_path)
    whole.reporter.show(IterationRecord(iteration=0))
    first, second = next_record(whole, 1), next_record(whole, 2)
    assert first.work == Work(predicted=6, prefilled=2, generated=4, trained=3, without_gradient=3)
    assert second.work_total == first.work + first.work
    assert second.figures()["cost_total"] == {"prefill": 8, "generation": 8, "training": 18, "replay": 0}
    assert (second.no_gradient_token_fraction, list(second.decisions)) == (0.75, ["predictor", "replay"])
    resumed.reporter.show(first)
    assert next_record(resumed, 2) == second


def test_totals_of_a_run_that_an_earlier_release_began_stay_unknown(tmp_path: Path) -> None:
    told = Told(tmp_path)
    told.reporter.show(IterationRecord(**LINE))
    for iteration in (5, 6):
        line = next_record(told, iteration)
        assert (line.work_total, line.cost_total, line.cost.total) == (None, None, 17)
    assert told.value("gvm_cost_tokens", part="generation") is None


def test_tool_errors_are_reported_with_one_warning_until_they_stop(tmp_path: Path) -> None:
    told = Told(tmp_path)
    for num_errors in (3, 7, 0):
        told.reporter.write(IterationRecord(**featured(LINE) | {"num_tool_errors": num_errors}), [])
        asyncio.run(told.reporter.succeeded())
    heard = [(each.troubles["EnvironmentWorking"][:8], each.message[:8]) for each in told.listener.heard]
    assert heard == [("3 of 150", "3 of 150"), ("7 of 150", "3 of 150"), ("", "")]


def test_failed_episodes_count_as_environment_problems_but_failed_rewards_do_not(tmp_path: Path) -> None:
    told = Told(tmp_path)
    for has_failed in (True, False):
        episode = EpisodeRecord(messages=[], num_turns=0, num_tool_calls=0, has_failed=has_failed)
        groups = [Group(prompt=named("a"), rollouts=(rollout_of("error", message="f hangs", episode=episode),))]
        plan = PlanFigures(policy="uniform")
        batch = SampledBatch(iteration=4, policy_version=3, groups=groups, plan=plan, sampling_seconds=1.0)
        asyncio.run(told.reporter.record_samples(batch))
        told.reporter.write(IterationRecord(**LINE, num_tool_calls=0), [])
        asyncio.run(told.reporter.succeeded())
    assert [progress.troubles["EnvironmentWorking"] for progress in told.listener.heard] == ["f hangs", ""]


def test_a_finding_is_logged_once_and_a_resumed_learner_reports_the_same(tmp_path, caplog):
    lines = [*iterations(1), *iterations(14, first=2, accepted=1.0, tied=1.0)]
    first = Told(tmp_path)
    for line in lines:
        first.reporter.write(line, [])
    assert caplog.text.count("The reward accepts everything") == 1

    resumed = Told(tmp_path)
    for line in lines[-10:]:
        resumed.reporter.show(line)
    asyncio.run(resumed.reporter.succeeded())
    (finding,) = resumed.listener.heard[-1].findings
    assert [resumed.value("gvm_finding", reason=reason) for reason in (finding.reason, "NoFindings")] == [1, 0]
    assert "up from 40 % in iteration 1" in finding.evidence
