"""The training dashboard on a real run, scraped by a real Prometheus as docs/metrics.md says: no empty panel.

| what | must hold |
|---|---|
| every query of the training dashboard for what was measured | at least one number over the time of the run |
| of the fleet's dashboard, what learners say | the same |
| variables, annotations | values to choose from; queries that can be read |
| alerts about jobs | silent on a run that is well |
| series | few, and the same after each iteration: labels are bounded |
"""

import re

import pytest
from advised_displays import as_watched, check_displays
from dashboards import Watched, board, rules
from real_runs import check_records, metrics
from short_run import raft_run, weighted_run
from tools.dashboards.substitution import targets

pytestmark = pytest.mark.slow

__all__ = ["raft_run", "weighted_run"]

OF_OTHER_JOBS = (
    r"gvm_(reward_part|reward_metric|source|episode|mirror|masked|pass_at|teacher|sft|allocation_(floor|cap))"
    r"|gvm_\w*variance"
)


@pytest.fixture(scope="module")
def run(raft_run):
    """RAFT++ fills the panels on replay. tests/smoke runs GRPO."""
    return raft_run


def test_the_budget_is_met_on_average_with_replay(run) -> None:
    check_records(run.run_dir, iterations=run.num_iterations)
    last, budget = metrics(run.run_dir)[-1], run.num_iterations * run.samples_per_iteration
    assert 0.8 * budget < last["samples_total"] < 1.2 * budget
    assert last["num_replayed"] > 0


@pytest.fixture(scope="module")
def seen(run) -> Watched:
    return as_watched(run)


def test_no_display_of_an_advised_job_is_empty_or_describes_it_as_a_loss(run, weighted_run) -> None:
    check_displays(run)
    check_displays(weighted_run)


def test_the_training_dashboard_draws_all_that_was_measured_and_nothing_else(run, seen: Watched) -> None:
    wanted = list(targets(board("training")))
    assert len(wanted) > 80
    # This job has no reward parts, sources, tools, mirror, mask, pass@k, teacher, sft, two stages or operator.
    absent = [each for each in wanted if re.search(OF_OTHER_JOBS, each.expr) or "status" in each.legend]
    absent += [each for each in wanted if re.search("useful|gradient, if random", each.legend)]  # RAFT has no groups
    absent += [each for each in wanted if each.legend == "accepted share"]  # it equals the mean reward
    absent += [each for each in wanted if "gvm_learner_mfu" in each.expr]  # a CPU has no known peak
    assert len(seen.without_numbers(absent)) == len(absent) == 32
    empty = seen.without_numbers([each for each in wanted if each not in absent])
    assert [each.partition(": ")[0] for each in empty] == ["KL divergence (to reference)"], "it has no klCoefficient"


def test_fleet_dashboard_has_data_for_its_learner_queries(seen: Watched) -> None:
    wanted = [each for each in targets(board("fleet")) if not re.search(r"\bgvm_(job|operator)_", each.expr)]
    assert [each.panel for each in wanted] == ["Tokens by job"]
    assert seen.without_numbers(wanted) == []


def test_variables_offer_the_run(seen: Watched) -> None:
    for variable in board("training")["templating"]["list"]:
        if variable["type"] == "query":
            match = re.fullmatch(r"label_values\((.*), (\w+)\)", variable["query"]["query"])
            assert match
            answer = seen.prometheus.ask(
                f"label/{match[2]}/values",
                **{"match[]": seen.view.fill(match[1]), "start": seen.start, "end": seen.end},
            )
            assert answer == [seen.view.values[variable["name"]]]


def test_every_process_is_scraped_with_its_job_labels(seen: Watched) -> None:
    labels_by_role = {each["metric"]["role"]: each["metric"] for each in seen.series("up == 1")}
    assert labels_by_role.keys() == {"rollout", "allocator", "learner"}
    assert {(labels["namespace"], labels["job"]) for labels in labels_by_role.values()} == {("default", "watched")}
    foreign = seen.series('{__name__=~"gvm_.+|vllm:.+", exported_job!=""} or {__name__=~"gvm_.+", job!="watched"}')
    assert foreign == []


def test_figures_agree_with_the_run_s_own_records(run, seen: Watched) -> None:
    lines = metrics(run.run_dir)

    def value(expr: str) -> float:
        (series,) = seen.series(expr, is_instant=True)
        return float(series["values"][-1][1])

    iteration = int(value("gvm_iteration"))
    assert iteration >= run.num_iterations - 1  # the range ends on a whole second
    last = lines[iteration]
    assert value("gvm_step") == last["step"]
    assert value("gvm_accept_rate") == pytest.approx(last["accept_rate"])
    assert value('gvm_accuracy{set="heldout"}') == pytest.approx(last["eval"]["heldout"]["accuracy"])
    assert value('sum(gvm_samples_total{stage=~"pilot|main"})') == last["samples_total"]
    assert value("sum(gvm_ledger_samples_total)") in (last["samples_total"], lines[-1]["samples_total"])
    assert value("gvm_response_tokens_sum") == last["tokens_total"]
    assert value('gvm_cost_tokens{part="generation"}') == last["tokens_total"]
    assert value("sum(gvm_cost_tokens)") == pytest.approx(
        sum(sum(each["cost"].values()) for each in lines[1 : iteration + 1])
    )


def test_job_alerts_are_silent_on_a_healthy_run(seen: Watched) -> None:
    for rule in rules():
        firing = [each["metric"] for each in seen.series(rule["expr"])]
        assert (firing == []) == (rule["alert"] != "GVMOperatorAbsent"), (rule["alert"], firing)


LATE = "gvm_prior_strength|gvm_curve_.+"
"""Series that begin when something was measured, or change their label. Those of the curve have their own limit."""


def test_a_job_has_few_series_and_iterations_add_none(run, seen: Watched) -> None:
    def count(iteration: int) -> float:
        """Most series of ours while this iteration was the last one."""
        ours = f'{{__name__=~"gvm_.+", __name__!~"{LATE}"}}'
        expr = f"count({ours}) and on () (gvm_iteration == {iteration})"
        (series,) = seen.series(expr)
        return max(float(value) for _, value in series["values"])

    # The first iteration has no stored responses yet, and so no age of them.
    assert count(run.num_iterations - 1) == count(2) < 500


def test_annotations_can_be_read(seen: Watched) -> None:
    for annotation in board("training")["annotations"]["list"]:
        assert seen.series(annotation["expr"]) == [], "there was no restart"
