"""The report of a job with every feature, and of a run whose cost was not counted."""

import html

from cluster_in_memory import new_job
from featured_records import MESSAGES, featured

from gvm_api.iteration import IterationRecord
from gvm_api.spec import GVMTrainingJob
from gvm_cli.records.run import Run
from gvm_cli.report import cost, plots, summary
from gvm_cli.report.samples import sample_card
from gvm_runs.display.curves import ChartData

PLAIN = [{"iteration": i, "eval": {"held": {"accuracy": 0.5}} if i % 4 == 0 else None} for i in range(5)]


def run_of(lines):
    records = tuple(IterationRecord(**line) for line in lines)
    job = GVMTrainingJob.model_validate(new_job("sums"))
    return Run(directory=None, job=job, status=None, lines=records, num_unreadable=0)


RUN = run_of(map(featured, PLAIN))


def test_the_cost_is_shown_with_its_parts():
    parts = "11 % prefill, 22 % generation, 44 % training on new responses, 22 % training on stored responses"
    assert ("cost in generated tokens", "18,000", parts) in cost.cost_table(RUN)


def test_a_run_of_an_earlier_release_shows_no_cost():
    run = run_of(PLAIN)
    data = ChartData(run.lines)
    assert "cost in generated tokens" not in [row[0] for row in cost.cost_table(run)]
    assert [plot for section in ("cost", "task") for plot in plots.section_plots(run, data, section)] == []


def test_sources_pass_at_k_tools_and_the_mirror_have_their_rows():
    assert summary.source_table(RUN)[1:] == [("code", "25 %", "5.0 %"), ("math", "75 %", "95 %")]
    assert summary.accuracy_table(RUN)[2][:3] == ("held pass@8", "75.0%", "75.0%")
    problems = {row[0]: row[1] for row in cost.problem_table(RUN)}
    assert (problems["tool calls that raised"], problems["mirrored"]) == ("12 (2%)", "iteration 3")


def test_names_from_the_job_are_drawn_as_text_even_if_there_is_only_one():
    only = {"reward_metrics": {"_$x$<i>": 1.0}}
    (plot,) = plots.section_plots(RUN, ChartData([IterationRecord(iteration=1, **only)]), "task")
    assert html.escape("_$x$<i>") in plot.svg


def test_an_episode_is_shown_turn_by_turn():
    card = sample_card({"prompt": "2+3", "answer": "5", "messages": MESSAGES, "reward_parts": {"right": 1.0}})
    assert [label for label, _ in card.texts] == ["prompt", "answer", "call", "tool add", "assistant"]
    assert card.facts.endswith(" · right 1")
