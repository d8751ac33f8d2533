"""The convergence dashboard in a real Prometheus has the points of `gvm compare`, whatever has happened to the jobs."""

import json
import random
import shutil
import subprocess
from types import SimpleNamespace
from unittest import mock

import pytest
import scraped_history
from cluster_in_memory import new_job
from dashboards import board
from needed import CHROMIUM
from scraped_history import History, Target
from tools.dashboards.substitution import View, panels, targets

from gvm_api.finding import Finding
from gvm_api.iteration import IterationRecord, Work
from gvm_api.spec import GVMTrainingJob
from gvm_cli.compare.comparison import ITERATIONS, overlay
from gvm_cli.compare.costs import COSTS, from_totals
from gvm_cli.compare.groups import Group
from gvm_cli.records.figures import total_samples
from gvm_cli.records.run import Run
from gvm_runs.figures.intervals import score_estimate
from gvm_trainer.records.prometheus import LearnerMetrics

HOUR, DAY = 3600, 86400
START = 1_700_006_400
END = START + 5 * DAY
NUM_GPUS = 8
_FOUR_GPUS = {"resources": {"limits": {"nvidia.com/gpu": 4}}}
_EVALUATED = {"datasets": [{"name": "heldout", "path": "eval.jsonl"}]}
SPENT = {
    "By iteration": ITERATIONS,
    "By samples": from_totals(total_samples),
    "By cost": COSTS["price"].spent,
    "By GPU-hours": lambda lines: [NUM_GPUS * seconds / HOUR for seconds in COSTS["seconds"].spent(lines)],
}
JOBS = ("ended", "restarted", "gone-back", "gone-back-here", "new-set", "on-cpus", "graded", "ranked-anew", "collapsed")


class Job:
    """Its learners, which are scraped, and the records that they leave."""

    def __init__(self, history, name, start):
        self.name = name
        self.history, self.now, self.lines, self.random = history, start, [], random.Random(name)

    def learn(self, until, *, after=None, pod="a", every=5, rows="first", findings=(), metric="accuracy"):
        """One learner, which resumes after an iteration."""
        gpus = (
            {"rollout": _FOUR_GPUS, "learner": {"processesPerNode": 4, **_FOUR_GPUS}} if self.name != "on-cpus" else {}
        )
        self.job = GVMTrainingJob.model_validate(new_job(self.name, evaluation=_EVALUATED | {"metric": metric}, **gpus))
        metrics, self.lines = LearnerMetrics(self.job), self.lines[: 0 if after is None else after + 1]
        target = Target(self.history, metrics.registry.prometheus, self.now, instance=pod)
        with mock.patch("gvm_trainer.records.prometheus.time", SimpleNamespace(time=lambda: self.now)):
            metrics.recall(self.lines[:-1])
            for line in self.lines[-1:]:
                metrics.show(line)
            for iteration in range(len(self.lines), until + 1):
                self.now += 20  # more often than the scrapes
                target.until(self.now)
                self.lines.append(self._record(iteration, rows if iteration % every == 0 else None))
                metrics.show(self.lines[-1])
        metrics.set_findings([Finding(reason=reason, summary="s", evidence="e", advice="a") for reason in findings])
        self.now += scraped_history.SCRAPE_SECONDS  # it waits for one more
        target.until(self.now)
        self.now += HOUR
        return self

    def _record(self, iteration, rows):
        before, draw = self.lines[-1] if self.lines else IterationRecord(iteration=0), self.random
        accuracy = 0.0 if self.name == "collapsed" and iteration else draw.randint(5, 9) / 10
        reward = draw.uniform(-2, 3)
        score = {"accuracy": accuracy, "reward_mean": reward, "reward_interval": (reward - 0.5, reward + 0.25)}
        if self.name == "graded" and iteration:
            score["accuracy"] = None
        scores = rows and {"heldout": score | {"num_prompts": 50, "fingerprint": rows}}
        if not iteration:
            return IterationRecord(iteration=0, eval=scores, seconds={"evaluate": 9, "total": 9})
        work = Work(prefilled=draw.randint(1, 900), generated=draw.randint(1, 9000), trained=draw.randint(1, 9000))
        return IterationRecord(
            iteration=iteration,
            eval=scores,
            samples_total=(before.samples_total or 0) + draw.randint(100, 200),
            work_total=(before.work_total or Work()) + work,
            seconds={"evaluate": 9 if rows else 0, "checkpoint": 2, "total": draw.uniform(15, 20)},
        )

    def compared(self, panel):
        """Pairs of x and the score."""
        run = Run(directory=None, job=self.job, status=None, lines=tuple(self.lines), num_unreadable=0)
        ((x, accuracies),) = overlay([Group(label="job", runs=(run,))], SPENT[panel]).points
        return list(zip(x, accuracies, strict=True))


@pytest.fixture(scope="module")
def watched(run_prometheus, tmp_path_factory):
    history = History()
    jobs = {name: Job(history, name, START + number * DAY // 2) for number, name in enumerate(JOBS)}
    jobs["ended"].learn(20, findings=["Collapsed", "SameAnswer"])
    jobs["restarted"].learn(13).learn(30, after=10, pod="b")
    jobs["gone-back"].learn(33, every=3, findings=["Collapsed"]).learn(20, after=9, pod="b")
    jobs["gone-back-here"].learn(33, every=3).learn(20, after=9)
    jobs["new-set"].learn(10).learn(25, after=10, rows="second")
    jobs["on-cpus"].learn(10)
    jobs["graded"].learn(20, metric="reward")
    jobs["ranked-anew"].learn(10, metric="reward").learn(20, after=10)
    jobs["collapsed"].learn(10)
    with run_prometheus(tmp_path_factory.mktemp("prometheus"), [], *scraped_history.FLAGS) as prometheus:
        history.send(prometheus.url)
        yield SimpleNamespace(jobs=jobs, prometheus=prometheus)


def view(job=".*"):
    return View(values={"namespace": "default", "job": job}, seconds=30 * DAY, step=HOUR, scrape=30)


def answers(watched, dashboard, panel, job):
    """For each query of a panel, its labels and values."""
    queries = [view(job).fill(target.expr) for target in targets(board(dashboard)) if target.panel == panel]
    results = (watched.prometheus.ask("query", query=query, time=END)["result"] for query in queries)
    return [[(series["metric"], float(series["value"][1])) for series in result] for result in results]


def approximately(points):
    return [pytest.approx(point) for point in points]


@pytest.mark.parametrize("panel", SPENT)
@pytest.mark.parametrize("name", JOBS)
def test_the_queries_give_the_points_of_gvm_compare(watched, name, panel):
    accuracies, *spent = answers(watched, "convergence", panel, name)
    x = {labels["iteration"]: value for answer in spent for labels, value in answer}
    shown = sorted((x[at["iteration"]] if spent else int(at["iteration"]), value) for at, value in accuracies)
    has_points = (name, panel) != ("on-cpus", "By GPU-hours")
    assert shown == approximately(watched.jobs[name].compared(panel) if has_points else [])


def best_of(job, panel):
    """The latest wins a tie."""
    return max(job.compared(panel), key=lambda point: point[::-1])


def test_the_table_has_each_job_s_best_and_last_score(watched):
    best, low, high, samples, cost, hours, last = (
        {labels["job"]: value for labels, value in answer}
        for answer in answers(watched, "convergence", "Best scores", ".*")
    )
    for name, job in watched.jobs.items():
        assert (samples[name], best[name]) == best_of(job, "By samples")
        assert cost[name] == pytest.approx(best_of(job, "By cost")[0])
        assert hours.get(name) == (None if name == "on-cpus" else pytest.approx(best_of(job, "By GPU-hours")[0]))
        assert last[name] == job.compared("By iteration")[-1][1]
        score = job.lines[int(best_of(job, "By iteration")[0])].scores["heldout"]
        estimate = score_estimate(score, job.job.spec.evaluation.metric)
        assert (low[name], high[name]) == pytest.approx((estimate.low, estimate.high))
    assert (samples["collapsed"], last["collapsed"]) == (0, 0)
    assert best["collapsed"] >= 0.5


def line_name(name):
    return f"default/{name} (mean reward)" if name == "graded" else f"default/{name}"


def test_a_line_says_if_it_is_a_mean_reward(watched):
    (answer,) = answers(watched, "convergence", "By iteration", ".*")
    assert {labels["name"] for labels, _ in answer} == set(map(line_name, JOBS))


def test_the_x_axis_is_made_numeric_after_the_matrix_is_built():
    for panel in (panel for panel in panels(board("convergence")) if panel["type"] == "trend"):
        matrix, conversion = (step["options"] for step in panel["transformations"][-2:])
        field = f"{matrix['rowField']}\\{matrix['columnField']}"
        assert conversion == {"conversions": [{"targetField": field, "destinationType": "number"}]}


TRANSFORM = """
globalThis.window = globalThis;
globalThis.document = { documentElement: { style: {} }, createElement: () => ({ style: {} }), addEventListener() {} };
const grafana = require("@grafana/data"), { of } = require("rxjs");
const [steps, tables] = JSON.parse(require("fs").readFileSync(0));
let frames = tables.map((fields) => grafana.toDataFrame({ fields }));
for (const { id, options } of steps) {
  const { operator, defaultOptions } = Object.values(grafana.standardTransformers).find((each) => each.id === id);
  const step = operator({ ...defaultOptions, ...options }, { interpolate: (text) => text });
  of(frames).pipe(step).subscribe((result) => (frames = result));
}
console.log(JSON.stringify(frames[0].fields.filter(({ type }) => type === "number").map((f) => [f.name, f.values])));
"""
"""Prints the numeric fields after a panel's transformations. A trend takes the first as its x-axis."""


def as_table(answer, value_name):
    """The fields that Grafana's data source makes of an answer."""
    names = sorted({name for labels, _ in answer for name in labels})
    texts = ({"name": name, "type": "string", "values": [at.get(name, "") for at, _ in answer]} for name in names)
    return [*texts, {"name": value_name, "type": "number", "values": [value for _, value in answer]}]


def assert_a_line_for_each_job(watched, panel, fields):
    (_, x), *lines = fields
    assert x == sorted(x), "a trend needs that"
    names = [name for name in JOBS if (name, panel) != ("on-cpus", "By GPU-hours")]
    assert {name: [point for point in zip(x, y, strict=True) if point[1] is not None] for name, y in lines} == {
        line_name(name): approximately(watched.jobs[name].compared(panel)) for name in names
    }


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("npm"), reason="no npm (Debian: apt install npm)")
@pytest.mark.parametrize("version", ["10.4.0", "11.5.2"])
def test_earlier_releases_of_grafana_draw_the_same_lines(watched, tmp_path, version):
    options = ["--silent", "--ignore-scripts", "--no-audit", "--no-fund", "--legacy-peer-deps", f"--prefix={tmp_path}"]
    packages = [f"@grafana/data@{version}", "react@18.3.1", "react-dom@18.3.1"]
    subprocess.run(["npm", "install", *options, *packages], check=True, timeout=600)
    steps = {panel["title"]: panel["transformations"] for panel in panels(board("convergence"))}
    for panel in SPENT:
        answered = answers(watched, "convergence", panel, ".*")
        tables = list(
            map(as_table, answered, ["Value #A", "Value #B"] if len(answered) > 1 else ["Value"], strict=True)
        )
        given = json.dumps([steps[panel], tables])
        printed = subprocess.check_output(["node", "-e", TRANSFORM], input=given, text=True, cwd=tmp_path, timeout=120)
        assert_a_line_for_each_job(watched, panel, json.loads(printed))


@pytest.mark.parametrize(
    ("name", "reasons"),
    [("ended", {"Collapsed", "SameAnswer"}), ("gone-back", {"NoFindings"}), ("unknown", {"not reported"})],
)
def test_the_training_dashboard_keeps_the_findings_of_the_last_learner(watched, name, reasons):
    (answer,) = answers(watched, "training", "Findings", name)
    assert {labels["reason"] for labels, _ in answer} == reasons


@pytest.mark.slow
@pytest.mark.skipif(not (CHROMIUM and shutil.which("npm")), reason="no Chromium or npm (Debian has both)")
def test_grafana_s_transformations_turn_them_into_a_line_for_each_job(watched, tmp_path):
    from playwright.sync_api import sync_playwright
    from tools.dashboards import drawing

    script = drawing.build(tmp_path)
    with sync_playwright() as playwright:
        shown = drawing.draw(
            playwright.chromium.launch(executable_path=CHROMIUM),
            script,
            board("convergence") | {"panels": panels(board("convergence"))},  # with those of the collapsed row
            prometheus=watched.prometheus.url,
            view=view(),
            end=END,
            picture=tmp_path / "convergence.png",
        )
    for panel in SPENT:
        assert_a_line_for_each_job(watched, panel, shown[panel].items())
    table = shown["Best scores"]
    rows = zip(table["job"], map(int, table["at iteration"]), table["best"], strict=True)
    assert sorted(rows) == sorted((name, *best_of(job, "By iteration")) for name, job in watched.jobs.items())
    assert None not in table["last"]
    assert table["best"] == sorted(table["best"], reverse=True)
