"""The learner's metrics: the catalogue's names and labels, fed from an iteration's line, served over HTTP."""

import math
import re
import time
from typing import Any

import httpx2
import pytest
from cluster_in_memory import new_job
from featured_records import featured
from prometheus_client.parser import text_string_to_metric_families

from gvm_api.iteration import IterationRecord
from gvm_api.spec import GVMTrainingJob
from gvm_api.status import SftProgress
from gvm_metrics.family import DIFFICULTIES
from gvm_metrics.learner import LEARNER
from gvm_metrics.registry import Registry
from gvm_trainer.records import prometheus
from gvm_trainer.records.prometheus import LearnerMetrics
from gvm_trainer.records.stopwatch import STAGES

JOB = {"namespace": "research", "job": "math"}


def job(**spec: Any) -> GVMTrainingJob:
    manifest = new_job("math", **spec)
    manifest["metadata"]["namespace"] = "research"
    return GVMTrainingJob.model_validate(manifest)


GPU = {"resources": {"limits": {"nvidia.com/gpu": 2}}}
BY_REWARD = {"datasets": [{"name": "heldout", "path": "eval.jsonl"}], "metric": "reward"}
ON_GPUS = job(rollout={"replicas": 3, **GPU}, learner={"processesPerNode": 2, **GPU}, evaluation=BY_REWARD)
SECONDS = {**dict.fromkeys(STAGES, 0.0), "pilot": 1.0, "main": 4.0, "train": 3.0, "total": 10.0}
LINE: dict[str, Any] = {
    "iteration": 3,
    "step": 12,
    "accept_rate": 0.6,
    "reward_mean": 0.6,
    "loss": -0.4,
    "kl": 0.01,
    "reference_kl": 0.0,
    "teacher_kl": 0.3,
    "entropy": 0.02,
    "clip_fraction": 0.001,
    "importance_weight": 0.999,
    "importance_truncated_fraction": 0.0,
    "staleness": 1,
    "grad_norm": 0.13,
    "num_updates_skipped": 1,
    "learning_rate": 2e-4,
    "truncated_fraction": 0.0,
    "zero_gradient_fraction": 0.08,
    "zero_gradient_fraction_uniform": 0.4,
    "useful_fraction": 0.55,
    "useful_fraction_uniform": 0.35,
    "reward_mean_uniform": 0.3,
    "sample_size_gini": 0.25,
    "num_prompts": 1024,
    "prior": "predicted",
    "prior_strength": 5.5,
    "belief_log_loss": 0.43,
    "num_sampled": 640,
    "num_explored": 64,
    "num_samples_solved": 192,
    "num_replayed": 900,
    "replay_size": 2000,
    "replay_age_mean": 3.5,
    "num_samples_pilot": 256,
    "num_samples_main": 512,
    "num_timeouts": 2,
    "num_errors": 1,
    "tokens_prompt_pilot": 700,
    "tokens_prompt_main": 1430,
    "tokens_generated_pilot": 9000,
    "tokens_generated_main": 25038,
    "samples_per_second": 58.4,
    "tokens_per_second": 2856.0,
    "predicted_variance": 15.0,
    "predicted_variance_uniform": 60.0,
    "realised_variance": 0.006,
    "realised_variance_uniform": 0.008,
    "idle_rollout": 0.5,
    "idle_learner": 0.7,
    "unused_rollout": 0.6,
    "learner_tokens_per_second": 9000.0,
    "learner_mfu": 0.31,
    "token_age_mean": 2.5,
    "eval": {
        "heldout": {
            "accuracy": 0.875,
            "reward_mean": -4.0,
            "reward_interval": (-5.0, -3.0),
            "num_prompts": 100,
            "samples": 2,
            "num_unjudged": 1,
            "num_timeouts": 1,
            "num_errors": 0,
            "tokens_prompt": 1200,
            "tokens_generated": 8000,
        }
    },
    "seconds": SECONDS,
    "time": 1_795_000_000.0,
}


def value(measures: LearnerMetrics, name: str, **labels: str) -> float:
    sample_value = measures.registry.prometheus.get_sample_value(name, {**JOB, **labels})
    assert sample_value is not None, f"{name} {labels} is not exposed"
    return sample_value


def complete() -> LearnerMetrics:
    """The metrics of a run that has done everything once."""
    measures = LearnerMetrics(ON_GPUS)
    measures.set_initial_values(parity_tolerance=0.1, num_dropped=7)
    measures.follow_queues(rollout=lambda: 5.0, verifier=lambda: 2.0)
    measures.synced(seconds=0.3, num_bytes=3_000_000)
    measures.compared(mean_abs=0.001, max_abs=0.002, tolerance=0.15)
    measures.show_sft(SftProgress(step=1, max_steps=1, loss=0.5, accuracy_before=0.1))
    measures.set_allocation([6, 1, 1], [0.1, 0.5, 0.9])
    measures.recall([IterationRecord(iteration=n, seconds={"total": 1.0}) for n in (1, 2)])
    measures.show(IterationRecord(**featured(LINE)))
    scores = {"heldout": LINE["eval"]["heldout"] | {"pass_at": {"2": 0.9}}}
    measures.show(IterationRecord(**featured(LINE) | LINE | {"samples_total": 24, "eval": scores}))
    measures.set_variance_saved({"realised": 0.25, "predicted": 0.75})
    measures.count(IterationRecord(**LINE), [20, 60, 60])
    return measures


def test_every_metric_of_the_catalogue_is_exposed_with_its_labels_and_type_and_no_other() -> None:
    exposed = {}
    for family in text_string_to_metric_families(complete().registry.render().decode()):
        for sample in family.samples:
            if not sample.name.endswith("_created"):
                labels = frozenset(sample.labels) - {"le"}
                exposed[family.name.removesuffix("_total")] = (family.type, labels)
    assert exposed == {f.name.removesuffix("_total"): (f.kind, frozenset(f.labels)) for f in LEARNER}


def test_gauges_match_the_iteration_record() -> None:
    measures = complete()
    assert value(measures, "gvm_iteration") == 3
    assert value(measures, "gvm_accuracy", set="heldout") == 0.875
    assert value(measures, "gvm_variance_ratio", kind="predicted") == 0.25
    assert value(measures, "gvm_variance_ratio", kind="realised") == 0.75
    assert value(measures, "gvm_belief_log_loss_nats") == 0.43
    assert value(measures, "gvm_prior_strength", source="predicted") == 5.5
    assert value(measures, "gvm_sampled_fraction") == 0.625
    assert value(measures, "gvm_explored_fraction") == 0.0625
    assert value(measures, "gvm_solved_sample_fraction") == 0.25  # of 256 + 512
    assert value(measures, "gvm_replayed_responses") == 900
    assert value(measures, "gvm_replay_age_iterations") == 3.5
    assert value(measures, "gvm_sample_staleness_iterations") == 1
    assert value(measures, "gvm_idle_fraction", role="learner") == 0.7
    assert value(measures, "gvm_rollout_unused_fraction") == 0.6
    assert value(measures, "gvm_learner_tokens_per_second") == 9000
    assert value(measures, "gvm_learner_mfu") == 0.31
    assert value(measures, "gvm_parity_mean_abs_nats") == 0.001
    assert value(measures, "gvm_parity_tolerance_nats") == 0.15
    assert value(measures, "gvm_queue_depth", queue="rollout") == 5
    assert value(measures, "gvm_last_iteration_timestamp_seconds") == 1_795_000_000
    assert value(measures, "gvm_max_iterations") == 100
    assert value(measures, "gvm_updates_skipped") == 1


def test_counters_add_up_over_iterations_and_the_evaluation_counts_apart() -> None:
    measures = complete()
    measures.count(IterationRecord(**LINE | {"eval": None}), [20])
    assert value(measures, "gvm_samples_total", stage="main") == 1024
    assert value(measures, "gvm_samples_total", stage="evaluate") == 200
    assert value(measures, "gvm_generated_tokens_total", stage="pilot") == 18_000
    assert value(measures, "gvm_prompt_tokens_total", stage="evaluate") == 1200
    assert value(measures, "gvm_verifier_failures_total", cause="timeout") == 2 + 1 + 2
    assert value(measures, "gvm_stage_seconds_total", stage="train") == 6
    assert value(measures, "gvm_response_tokens_count") == 4
    assert value(measures, "gvm_response_tokens_bucket", le="32.0") == 2


def test_a_plan_is_shown_by_size_and_by_difficulty_empty_classes_too() -> None:
    measures = LearnerMetrics(job())
    measures.set_allocation([23, 9], [0.2, 0.9])
    assert value(measures, "gvm_allocation_sample_size_sum") == 32
    assert [value(measures, "gvm_allocation_sample_size_bucket", le=le) for le in ("8.0", "16.0", "32.0")] == [0, 1, 2]
    shares = {name: value(measures, "gvm_allocation_sample_share", accept_rate=name) for name in DIFFICULTIES}
    assert shares == {**dict.fromkeys(DIFFICULTIES, 0.0), "0.2-0.4": 23 / 32, "0.8-1.0": 9 / 32}
    measures.set_allocation([0, 0], [0.5, 0.5])
    assert value(measures, "gvm_allocation_sample_share", accept_rate="0.4-0.6") == 0, "no samples, no share"
    assert value(measures, "gvm_allocation_prompt_share", accept_rate="0.4-0.6") == 1


@pytest.mark.parametrize(
    ("rate", "name"),
    [(0.0, "0.0-0.2"), (0.2, "0.2-0.4"), (0.4, "0.4-0.6"), (0.6, "0.6-0.8"), (0.8, "0.8-1.0"), (1.0, "0.8-1.0")],
)
def test_bin_boundary_belongs_to_the_upper_bin(rate: float, name: str) -> None:
    measures = LearnerMetrics(job())
    measures.set_allocation([1], [rate])
    assert value(measures, "gvm_allocation_prompt_share", accept_rate=name) == 1


def test_counters_are_exposed_at_zero_from_the_start() -> None:
    measures = LearnerMetrics(job())
    assert value(measures, "gvm_response_tokens_count") == 0
    assert value(measures, "gvm_weight_sync_seconds_count") == 0
    assert value(measures, "gvm_retries_total", target="rollout") == 0


def test_gpu_seconds_are_what_each_role_holds_times_the_stage() -> None:
    measures = complete()
    assert value(measures, "gvm_gpu_seconds_total", role="rollout", stage="main") == 3 * 2 * 4
    assert value(measures, "gvm_gpu_seconds_total", role="learner", stage="train") == 2 * 3
    measures.count(IterationRecord(**LINE | {"num_servers": 8}), [])  # scaled since
    assert value(measures, "gvm_gpu_seconds_total", role="rollout", stage="main") == 3 * 2 * 4 + 8 * 2 * 4
    on_cpu = LearnerMetrics(job())
    on_cpu.count(IterationRecord(**LINE), [])
    assert value(on_cpu, "gvm_gpu_seconds_total", role="rollout", stage="main") == 0


def test_unmeasured_values_have_no_series_and_nan_stays_nan() -> None:
    measures = LearnerMetrics(job())
    measures.show(IterationRecord(**LINE))
    unmeasured = dict.fromkeys(("realised_variance", "realised_variance_uniform", "loss"))
    measures.show(IterationRecord(**LINE | unmeasured | {"kl": math.nan}))
    text = measures.registry.render().decode()
    assert "gvm_realised_variance{" not in text
    assert "gvm_loss{" not in text
    assert measures.registry.prometheus.get_sample_value("gvm_variance_ratio", {**JOB, "kind": "realised"}) is None
    assert value(measures, "gvm_variance_ratio", kind="predicted") == 0.25
    assert math.isnan(value(measures, "gvm_policy_kl_nats"))


def test_the_evaluation_before_training_shows_accuracy_and_nothing_that_was_not_measured() -> None:
    measures = LearnerMetrics(job())
    line = {"iteration": 0, "step": 0, "eval": LINE["eval"], "seconds": SECONDS, "time": 1.0}
    measures.show(IterationRecord(**line))
    measures.count(IterationRecord(**line), [])
    assert value(measures, "gvm_accuracy", set="heldout") == 0.875
    assert measures.registry.prometheus.get_sample_value("gvm_loss", JOB) is None
    assert value(measures, "gvm_samples_total", stage="main") == 0


def test_one_stage_runs_at_a_time() -> None:
    measures = LearnerMetrics(job())
    for stage in ("pilot", "main", "pilot"):
        measures.stage(stage)
    assert [value(measures, "gvm_stage", stage=s) for s in ("idle", "pilot", "main")] == [0, 1, 0]


def test_repeated_retry_totals_are_not_double_counted() -> None:
    measures = LearnerMetrics(job())
    for total in (0, 2, 2, 5):
        measures.count_retries("rollout", total)
    measures.count_retries("allocator", 1)
    assert value(measures, "gvm_retries_total", target="rollout") == 5
    assert value(measures, "gvm_retries_total", target="allocator") == 1


def test_metrics_are_served_until_the_server_is_stopped(free_port: int) -> None:
    stop = prometheus.serve(complete().registry, host="127.0.0.1", port=free_port)
    try:
        response = httpx2.get(f"http://127.0.0.1:{free_port}/metrics", timeout=5, trust_env=False)
    finally:
        stop()
    assert 'gvm_accuracy{job="math",namespace="research",set="heldout"} 0.875' in response.text
    with pytest.raises(httpx2.ConnectError):
        httpx2.get(f"http://127.0.0.1:{free_port}/metrics", timeout=5, trust_env=False)


def test_a_registry_s_series_can_be_removed_and_removing_nothing_is_fine() -> None:
    registry = Registry(LEARNER)
    registry.set("gvm_loss", 1.0, "ns", "a")
    registry.remove("gvm_loss", "ns", "a")
    registry.remove("gvm_loss", "ns", "b")
    assert "gvm_loss{" not in registry.render().decode()


def test_start_sets_the_timestamp_so_a_stalled_first_iteration_is_visible() -> None:
    measures = LearnerMetrics(job())
    before = time.time()
    measures.set_initial_values(parity_tolerance=1e-3, num_dropped=0)
    assert before <= value(measures, "gvm_last_iteration_timestamp_seconds") <= time.time()


def test_only_the_prior_that_was_used_has_a_strength() -> None:
    measures = complete()
    measures.show(IterationRecord(**LINE | {"prior": "population", "prior_strength": 0.5}))
    assert value(measures, "gvm_prior_strength", source="population") == 0.5
    assert 'source="predicted"' not in measures.registry.render().decode()


def test_cost_levers_parts_sources_and_tools_are_exposed_for_as_long_as_records_have_them() -> None:
    measures = LearnerMetrics(ON_GPUS)
    measures.show(IterationRecord(**featured(LINE)))
    assert value(measures, "gvm_cost_tokens", part="training") == 6000
    assert value(measures, "gvm_iteration_cost_tokens", part="training") == 2000
    assert value(measures, "gvm_no_gradient_token_fraction", span="run") == 0.4
    assert value(measures, "gvm_lever_setting", lever="replay") == 0
    assert value(measures, "gvm_lever_choice", lever="baseline", choice="token") == 1
    assert value(measures, "gvm_reward_part_mean", part="format") == 0.9
    assert value(measures, "gvm_source_prompt_share", source="code") == 0.25
    assert value(measures, "gvm_source_sample_share", source="code") == 0.05
    assert value(measures, "gvm_pass_at", set="heldout", k="8") == 0.75
    assert value(measures, "gvm_episode_tool_tokens") == 12
    assert (value(measures, "gvm_mirror_iteration"), value(measures, "gvm_mirror_failing")) == (2, 0)
    measures.show(IterationRecord(**LINE | {"decisions": {"baseline": {"value": "rate"}}}))
    exposed = [text for text in measures.registry.render().decode().splitlines() if not text.startswith("#")]
    (left,) = [text for text in exposed if re.match("gvm_(cost|no_grad|lever|reward_part|source|episode|mirror)", text)]
    assert 'choice="rate"' in left


def test_the_stages_add_up_to_the_whole_iteration() -> None:
    measures = LearnerMetrics(ON_GPUS)
    measures.count(IterationRecord.model_validate({"iteration": 1, "seconds": SECONDS}), [])
    assert value(measures, "gvm_stage_seconds_total", stage="other") == 10 - (1 + 4 + 3)
    assert value(measures, "gvm_gpu_seconds_total", role="learner", stage="other") == 2 * 2


def test_a_resumed_learner_shows_the_last_iteration_s_duration_for_the_alert_about_stalls() -> None:
    measures = LearnerMetrics(ON_GPUS)
    measures.show(IterationRecord.model_validate({"iteration": 1, "seconds": SECONDS}))
    assert value(measures, "gvm_iteration_seconds") == 10


def test_a_reward_that_turns_out_to_be_graded_loses_its_accuracies() -> None:
    measures = complete()
    measures.show(
        IterationRecord(iteration=4, eval={"heldout": {"reward_mean": 0.4, "num_prompts": 100, "samples": 2}})
    )
    assert [value(measures, "gvm_curve_reward", iteration=at) for at in ("3", "4")] == [-4.0, 0.4]
    exposed = measures.registry.render().decode()
    assert [name for name in ("gvm_accuracy{", "gvm_curve_accuracy{", "gvm_pass_at{") if name in exposed] == []
