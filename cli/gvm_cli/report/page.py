"""The report of a run as one HTML page. Pure."""

from collections.abc import Mapping, Sequence

from gvm_api.migrations.new_jobs import refusals
from gvm_api.status import TERMINAL
from gvm_cli.drawing import html
from gvm_cli.drawing.plots import Plot
from gvm_cli.records.run import Run
from gvm_cli.records.sample_query import Row
from gvm_cli.report import balance, cost, prices, summary
from gvm_cli.report.job import job_yaml, operator_version
from gvm_cli.report.samples import before_and_after_cards, pick_varied_samples, sample_card
from gvm_runs.display.series import Section
from gvm_runs.figures.evaluations import code_change, scoring_change
from gvm_runs.figures.score_limits import limits_in_run
from gvm_runs.figures.summary import unchanged_message
from gvm_runs.rewind import Rewind
from gvm_runs.verdicts.early_stop import recorded_stop_message
from gvm_runs.verdicts.judgement import findings

Plots = Mapping[Section, Sequence[Plot]]


def render(
    run: Run, drawn: Plots, samples: Sequence[Row], compared: summary.Compared = summary.NONE, *, arguments: str
) -> str:
    """The report as HTML. `arguments` name the run in a command."""
    sections = {
        "Learning": _learning_section(run, drawn, compared),
        "Before and after": _before_and_after(compared, arguments),
        "Samples": _samples(samples, arguments),
        "Rewards, sources and tools": [
            html.table(summary.source_table(run), kind="numbers"),
            html.plots(drawn["task"]),
        ],
        "Training health": [html.plots(drawn["health"], size="small")],
        "Cost": [
            html.table(cost.cost_table(run), has_header=False),
            html.paragraph(prices.comparison(run)),
            html.paragraph(balance.advice(run)),
            html.plots([*drawn["cost"], *drawn["time"], *drawn["stages"]]),
        ],
        "Failures": [html.table(cost.problem_table(run), has_header=False)],
        "Allocation": [html.collapsible("Which prompts were sampled", html.plots(drawn["allocation"]))],
        "How to reproduce": _reproduction(run),
    }
    shown = {heading: html.section(heading, *parts) for heading, parts in sections.items()}
    return html.page(
        f"{run.job.metadata.name}: training report",
        html.paragraph(_facts(run), kind="muted"),
        html.paragraph(summary.headline(run, compared), kind="lead"),
        *(
            html.paragraph(f"⚠ {each.for_run(arguments).text}", kind="remark")
            for each in findings(run.job.spec, run.lines)
        ),
        *(html.paragraph(remark, kind="remark") for remark in _remarks(run)),
        html.tiles(summary.tiles(run, compared)),
        html.contents(heading for heading, text in shown.items() if text),
        *shown.values(),
    )


def _facts(run: Run) -> str:
    spec = run.job.spec
    facts = [
        f"model {spec.model.path}",
        f"data {spec.dataset.paths}",
        f"algorithm {spec.algorithm.name}" if spec.algorithm.max_iterations else "SFT alone",
        f"seed {spec.algorithm.seed}",
        f"job started {run.status.start_time}" if run.status and run.status.start_time else "",
    ]
    return " · ".join(fact for fact in facts if fact)


def _remarks(run: Run) -> list[str]:
    stopped = recorded_stop_message(run.job.spec, run.lines)
    remarks = [f"The run {stopped}."] if stopped else []
    if run.status is None:
        if not run.is_whole:
            place = f"{run.lines[-1].iteration:,} of {run.job.spec.algorithm.max_iterations:,}"
            remarks.append(f"Recorded up to iteration {place}; whether the run is still going is unknown.")
    elif run.status.phase == "Failed":
        remarks.append(f"The run failed: {run.status.message or 'see its logs'}.")
    elif run.status.phase == "Suspended" and not run.is_whole:
        remarks.append(f"The run was interrupted after iteration {run.lines[-1].iteration:,}.")
    elif run.status.phase not in TERMINAL and not run.is_whole:
        remarks.append("The run had not finished when this report was written.")
    if rewind := Rewind.of(run.job):
        remarks.append(
            f"The run went back to iteration {rewind.iteration:,}. The iterations that it gave up are in "
            f"abandoned/{rewind.id}, and their samples and cost are not counted here."
        )
    remarks += [f"Settings changed {switch.text}." for switch in run.switches]
    if changed := code_change(run.lines):
        remarks.append(f"Training rewards begin late, because {changed}.")
    for name in run.evaluation_sets:
        if changed := scoring_change(run.lines, name):
            remarks.append(f"For {name}, {changed}.")
        if limits := limits_in_run(run.lines, name):
            remarks.append(f"In {name}, {'; '.join(limits)}.")
    if run.num_unreadable:
        records = "record was" if run.num_unreadable == 1 else "records were"
        remarks.append(f"{run.num_unreadable:,} incomplete {records} ignored.")
    return remarks


def _learning_section(run: Run, drawn: Plots, compared: summary.Compared) -> list[str]:
    note = "In brackets: the 95 % interval over the set's prompts. It does not cover what another seed would do."
    if unchanged_message(run.lines):
        note += " The model is unchanged, so differences between evaluations are chance."
    return [
        html.table(summary.accuracy_table(run, compared), kind="numbers"),
        html.paragraph(note if run.evaluation_sets else "", kind="note"),
        html.plots(drawn["convergence"], size="small"),
    ]


def _before_and_after(compared: summary.Compared, arguments: str) -> list[str]:
    shown = [card for name, comparison in compared.items() for card in before_and_after_cards(name, comparison)]
    about = f"Held-out prompts, chosen regardless of their results. To see all: gvm samples {arguments} --eval"
    return [html.paragraph(about, kind="muted"), html.cards(shown)] if shown else []


def _samples(samples: Sequence[Row], arguments: str) -> list[str]:
    if not samples:
        return []
    command = f"gvm samples {arguments}"
    about = f"Some training samples of iteration {samples[0]['iteration']}, grouped by result. To see all: {command}"
    return [html.paragraph(about, kind="muted"), html.cards([sample_card(row) for row in pick_varied_samples(samples)])]


def _reproduction(run: Run) -> list[str]:
    about = (
        f"Save the job as job.yaml in a directory where its relative paths are valid, and run it. Its seed is "
        f"{run.job.spec.algorithm.seed}. This report was written by gvm-operator {operator_version()}. Values of "
        "environment variables and texts among a reward's arguments are hidden, so put them back first."
    )
    if retired := refusals(run.job.spec.model_dump(mode="json")):
        about += f" A new run needs changes first: {'; '.join(map(str, retired))}."
    if run.switches:
        about += " These are the run's last settings. It began with others, so this job alone does not repeat it."
    return [
        html.paragraph(about),
        html.preformatted("gvm run job.yaml --new"),
        html.preformatted(job_yaml(run.job, with_defaults=False)),
        html.collapsible("The same job with all defaults", html.preformatted(job_yaml(run.job, with_defaults=True))),
    ]
