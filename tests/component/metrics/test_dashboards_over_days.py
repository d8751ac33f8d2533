"""Every query of the dashboards over time on three simulated days in a real Prometheus, compared with what happened.

`simulated_days` has runs with iterations of an hour and of 5 seconds, and `expected_panels` the truth for each query.
"""

import itertools
import math
from collections import defaultdict

import pytest
import scraped_history
import simulated_days
from dashboards import board, rules
from expected_panels import EXPECTED, Between, Point, bounds, by_name, series_name
from scraped_history import SCRAPE_SECONDS
from simulated_days import DAY, END, HOUR, MINUTE, NAMESPACE, START
from tools.dashboards.substitution import View, panels

pytestmark = pytest.mark.slow

RANGES = {"1 hour": HOUR, "3 days": 3 * DAY, "30 days": 30 * DAY}
SCREEN_PIXELS = 1920
INTERVALS = (30, *(minutes * MINUTE for minutes in (1, 2, 5, 10, 15, 20, 30, 60, 120, 180, 360, 720)), DAY)
"""Those that Grafana rounds to, from the scrape interval on."""
NUM_COMPARED = 24
"""Points of a graph that are compared, of those within the simulated time."""


@pytest.fixture(scope="module")
def days():
    return simulated_days.simulate()


@pytest.fixture(scope="module")
def prometheus(days, run_prometheus, tmp_path_factory):
    with run_prometheus(tmp_path_factory.mktemp("prometheus"), [], *scraped_history.FLAGS) as server:
        days.history.send(server.url)
        yield server


def interval(span, num_points):
    return min(INTERVALS, key=lambda seconds: abs(seconds - span / num_points))


def ask(prometheus, expr, *, job="", span, step, window=2 * MINUTE, end=END, is_instant=False):
    """Values by moment and series, as Grafana asks for them: a graph's points are multiples of its step."""
    variables = {"namespace": NAMESPACE, "job": job, "window": f"{window}s"}
    query = View(values=variables, seconds=span, step=step, scrape=SCRAPE_SECONDS).fill(expr)
    if is_instant:
        moments, answer = [end], prometheus.ask("query", query=query, time=end)
    else:
        moments = range((end - span) // step * step, end + 1, step)
        answer = prometheus.ask("query_range", query=query, start=moments[0], end=moments[-1], step=step)
    shown = {moment: {} for moment in moments}
    for series in answer["result"]:
        name = series_name(series["metric"])
        for moment, text in series.get("values") or [series["value"]]:
            if text != "NaN":
                shown[moment][name] = float(text)
    return shown


def agrees(shown, expected):
    def fits(name):
        if name not in shown:
            return isinstance(expected[name], Between) and expected[name].may_lack
        low, high = bounds(expected[name])
        return low <= shown[name] <= high or any(math.isclose(shown[name], end, abs_tol=1e-9) for end in (low, high))

    return shown.keys() <= expected.keys() and all(map(fits, expected))


def compared(moments, run):
    """Evenly spread moments of the simulated time, and of the time just before and after it."""
    start, end = (run.start, run.end) if run else (START, END)
    inside = [index for index, moment in enumerate(moments) if start <= moment <= end] or [len(moments) - 1]
    chosen = {*inside[:: math.ceil(len(inside) / NUM_COMPARED)], inside[0] - 1, inside[-1], inside[-1] + 1}
    return [moments[index] for index in sorted(chosen) if 0 <= index < len(moments)]


@pytest.mark.parametrize(
    ("name", "job"), [("training", "slow"), ("training", "fast"), ("fleet", ""), ("operator", "")], ids=str
)
def test_every_panel_shows_what_happened_at_every_range(days, prometheus, name, job):
    run, wrong, num_values = days.runs.get(job), [], defaultdict(int)
    assert {panel["title"] for panel in panels(board(name))} == EXPECTED[name].keys()
    for panel, (label, span) in itertools.product(panels(board(name)), RANGES.items()):
        step = interval(span, SCREEN_PIXELS * panel["gridPos"]["w"] / 24)
        view = {"span": span, "step": step, "window": max(2 * MINUTE, interval(span, 20))}
        for target, expectation in zip(panel["targets"], EXPECTED[name][panel["title"]], strict=True):
            where = f"{panel['title']} {target['refId']}"
            shown = ask(prometheus, target["expr"], job=job, is_instant=target.get("instant", False), **view)
            num_values[where] += sum(map(len, shown.values()))
            for moment in compared(list(shown), run):
                expected = by_name(expectation(Point(days, run, moment, **view)))
                if not agrees(shown[moment], expected):
                    wrong.append(f"{where}, {label}, {END - moment} s before the end: {shown[moment]} != {expected}")
                    break
    assert not wrong, "\n".join(wrong)
    if job != "fast":  # which has no status, and one schedule
        assert [where for where, count in num_values.items() if not count] == []


def first_query(name, title):
    return next(panel["targets"][0]["expr"] for panel in panels(board(name)) if panel["title"] == title)


@pytest.mark.parametrize(("job", "span"), [("slow", 3 * DAY), ("fast", HOUR)])
def test_the_rate_of_tokens_is_right_in_every_minute_with_the_shortest_window(days, prometheus, job, span):
    view = {"span": span, "step": MINUTE, "window": 2 * MINUTE}
    shown = ask(prometheus, first_query("training", "Tokens generated"), job=job, **view)
    expectation, _ = EXPECTED["training"]["Tokens generated"]
    for moment, values in shown.items():
        assert agrees(values, by_name(expectation(Point(days, days.runs[job], moment, **view)))), END - moment
    rates = [values["main"] for values in shown.values() if values.get("main")]
    assert len(rates) > 0.7 * len(shown), "only a learner's first iteration has no rate"
    assert 6000 < min(rates) < max(rates) < 26_000


@pytest.mark.parametrize("span", [3 * DAY, 7 * DAY, 30 * DAY])
def test_the_gpu_hours_of_a_short_job_are_the_same_in_every_range(prometheus, span):
    query = first_query("fleet", "GPU-hours by job")
    for step in (MINUTE, 2 * HOUR):
        assert ask(prometheus, query, span=span, step=step, is_instant=True)[END]["brief"] == pytest.approx(8 * 50 / 60)


def test_time_left_needs_an_iteration_and_counts_the_evaluations(days, prometheus):
    def seconds_per_iteration(job, moment):
        query, run = first_query("training", "Time left"), days.runs[job]
        left = ask(prometheus, query, job=job, span=HOUR, step=MINUTE, end=moment, is_instant=True)[moment]
        iteration = run.latest("shown", scraped_history.last_scrape(moment)).iteration
        return left[""] / (simulated_days.MAX_ITERATIONS - iteration) if left else None

    assert seconds_per_iteration("slow", round(days.runs["slow"].events["shown"][0].time) + 5 * MINUTE) is None
    mean = 5 * (1 + 0.8 / 5)
    assert seconds_per_iteration("fast", END - 5 * MINUTE) == pytest.approx(mean, rel=0.05)


@pytest.mark.parametrize("span", [HOUR, 3 * DAY, 30 * DAY])
@pytest.mark.parametrize("num_pixels", [400, SCREEN_PIXELS])
def test_each_restart_and_failure_is_marked_at_the_next_point(days, prometheus, span, num_pixels):
    def changes(has_happened):
        pairs = ((job, pair) for job, states in days.jobs.items() for pair in itertools.pairwise(states))
        return [(job, after.time) for job, (before, after) in pairs if has_happened(before, after)]

    restarts = changes(lambda before, after: after.restarts > before.restarts)
    failures = changes(lambda before, after: after.phase == "Failed" != before.phase)
    assert (len(restarts), len(failures)) == (12, 3)
    step = interval(span, num_pixels)
    end = END if span == HOUR else END + step
    for name, title, job, events in (
        ("fleet", "Restarts", "", restarts),
        ("fleet", "Failures", "", failures),
        ("training", "Learner restarts", "slow", [each for each in restarts if each[0] == "slow"]),
        ("training", "Learner restarts", "fast", [("fast", days.runs["fast"].attempts[1][0])]),
    ):
        (expr,) = (each["expr"] for each in board(name)["annotations"]["list"] if each["name"] == title)
        shown = ask(prometheus, expr, job=job, span=span, step=step, end=end)
        marks = {(marked, moment) for moment, values in shown.items() for marked in values if values[marked] > 0}
        scraped = ((each, scraped_history.last_scrape(moment) + SCRAPE_SECONDS) for each, moment in events)
        due = {(each, math.ceil(moment / step) * step) for each, moment in scraped}
        assert marks == {(each, moment) for each, moment in due if moment in shown}, title


def test_no_alert_mistakes_long_iterations_or_their_restarts_for_a_stall(prometheus):
    (stalled,) = (rule["expr"] for rule in rules() if rule["alert"] == "GVMJobStalled")
    assert not any(ask(prometheus, stalled, span=3 * DAY, step=5 * MINUTE).values())
