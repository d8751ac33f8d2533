"""The live page in Chromium, served by the allocator over a run directory of a real run's shape.

shows       numbers, charts, plan, samples · a line that is appended · lines that are taken back · before the first
asks        nothing of any other address; no errors in the console, no violation of its own policy; not while hidden
fits        360, 390 and 768 px · light and dark, also when that changes · little motion where that is wished
keys        skip link, radio groups, tables, samples
tells       a missing token, a wrong one, a server that is away and comes back, the end
trusts      no text of a model · nobody who takes its port
"""

import base64
import itertools
import json
import re
import shlex
import threading
import time
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import httpx2
import pytest
from featured_records import MESSAGES, featured
from graded_runs import graded_results
from image_models import encoded, picture
from live_run import JOB, Learner, Run, metrics_line, plan, sample
from needed import CHROMIUM, NO_CHROMIUM, NO_PLAYWRIGHT

from gvm_api.load import load_job
from gvm_cli.run.ports import free_ports
from gvm_runs.display.transcript import transcript
from gvm_runs.rewind import Rewind
from gvm_tasks.images.image import Image

playwright_api = pytest.importorskip("playwright.sync_api", reason=NO_PLAYWRIGHT)

pytestmark = pytest.mark.skipif(CHROMIUM is None, reason=NO_CHROMIUM)

LATE = 60_000
"""Milliseconds that a poll and its drawing take at most, on a busy machine."""
THUMBNAIL = base64.b64encode(Image.of(encoded(picture(0)), max_pixels=2**20).thumbnail()).decode()


@pytest.fixture(scope="module")
def port() -> int:
    """One for all tests, because the browser keeps plotly.js by its address. Compiling it takes seconds."""
    return free_ports(1)[0]


@pytest.fixture
def run(tmp_path: Path, port: int) -> Run:
    return Run(tmp_path / "run", port)


@pytest.fixture(scope="module")
def browser(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    playwright_api.expect.set_options(timeout=LATE)
    with playwright_api.sync_playwright() as playwright:
        launched = playwright.chromium.launch_persistent_context(
            tmp_path_factory.mktemp("profile"), executable_path=CHROMIUM, args=["--no-sandbox", "--disable-gpu"]
        )
        yield launched
        launched.close()


Open = Callable[..., Any]


@pytest.fixture
def open_page(browser: Any, run: Run) -> Iterator[Open]:
    """Opens the page; no test passes that saw a request to elsewhere, an error or a violation of the policy."""
    violations: list[str] = []
    pages = []

    def open_one(url: str = "", *, may_fail: bool = False, width: int = 1280, **media: Any) -> Any:
        page = browser.new_page()
        pages.append(page)
        page.set_viewport_size({"width": width, "height": 900})
        page.emulate_media(**media)
        page.set_default_timeout(LATE)

        def watch(request: Any) -> None:
            if not request.url.startswith((f"{run.origin}/", "data:")):
                violations.append(f"request to {request.url}")

        page.on("request", watch)
        page.on("pageerror", lambda error: violations.append(f"page error: {error}"))

        def hear(message: Any) -> None:
            is_expected = (may_fail or not run.is_up) and message.text.startswith("Failed to load resource")
            if message.type in ("error", "warning") and not is_expected:
                violations.append(f"console: {message.text}")

        page.on("console", hear)
        page.goto(url or run.url)
        return page

    yield open_one
    for page in pages:
        page.close()
    assert violations == []


def expect(page: Any, selector: str, text: str) -> None:
    """Wait until an element says it."""
    playwright_api.expect(page.locator(selector)).to_contain_text(text)


def unfold(page: Any) -> None:
    page.locator("#allocation details").evaluate("details => { details.open = true; }")


def table_of(page: Any, chart: str) -> list[list[str]]:
    """Rows of a chart's table, which is shown for that."""
    unfold(page)
    toggle = page.locator(f"#{chart}-chart button")
    if toggle.inner_text().startswith("Show as table"):
        toggle.click()
    rows: list[list[str]] = page.locator(f"#{chart}-table tr").evaluate_all(
        "rows => rows.map(row => [...row.cells].map(cell => cell.innerText))"
    )
    return rows


def test_a_run_is_shown_and_a_new_iteration_appears_by_itself(run: Run, open_page: Open) -> None:
    run.fill(2)
    with run.served():
        page = open_page()
        expect(page, "#name", "arithmetic")
        expect(page, "#facts", "model tiny · raftpp")
        expect(page, "#numbers", "50.0 %95 % interval 43.9 % to 56.1 %")
        names = ["Accuracy, heldout", "Reward", "Response length", "Cut off"]
        assert page.locator("#numbers dt").all_inner_texts() == names
        expect(page, "#speed-numbers", "40K")
        assert page.locator("#variance-chart").is_hidden(), "the allocation is folded away"
        unfold(page)
        for chart in ("accuracy", "reward", "variance", "sizes", "histogram", "stages", "loss", "length"):
            playwright_api.expect(page.locator(f"#{chart}-plot .main-svg").first).to_be_visible()
        assert page.locator("#acceptance-chart").is_hidden(), "it would repeat the reward"
        assert page.locator("#idle-chart").is_hidden(), "this run's learner did not record it"
        run.append(3, 4)
        expect(page, "#numbers", "60.0 %")
        expect(page, "#numbers", "after iteration 4, from 50.0 %: +10.0 points")
        assert table_of(page, "accuracy")[:2] == [
            ["iteration", "accuracy", "95 % interval"],
            ["0", "50.0 %", "43.9 % to 56.1 %"],
        ]
        expect(page, "#accuracy-chart button", "Show as plot")
        assert table_of(page, "variance")[-1] == ["4", "0.75", "0.5"]
        assert table_of(page, "histogram")[1:] == [[str(n), str(25 + (n < 6))] for n in range(3, 8)]
        assert page.title() == "arithmetic · GVM training"


def test_a_graded_reward_is_shown_from_the_last_change_of_its_set(run: Run, open_page: Open) -> None:
    with (run.folder / "metrics.jsonl").open("w") as file:
        for at, (mean, fingerprint) in enumerate([(-1, "easy"), (-8, "hard"), (-4, "hard")]):
            score = graded_results(mean)[1].figures() | {"fingerprint": fingerprint}
            file.write(json.dumps(metrics_line(at) | {"eval": {"heldout": score}}) + "\n")
    with run.served():
        page = open_page()
        expect(page, "#numbers", "Mean reward, heldout−495 % interval −4.32 to −3.68after iteration 2, from −8")
        assert [row[:2] for row in table_of(page, "held-out-reward")[1:]] == [["1", "−8.000"], ["2", "−4.000"]]
        page.get_by_role("radio", name="generated tokens").check(force=True)
        expect(page, "#held-out-reward-table", "response tokens generated for training")
        assert table_of(page, "held-out-reward")[-1][:3] == ["40,000", "2", "−4.000"]


def test_a_mean_reward_from_before_training_is_labelled_so(run: Run, open_page: Open) -> None:
    first = metrics_line(0) | {"eval": {"heldout": graded_results(-4)[1].figures()}}
    (run.folder / "metrics.jsonl").write_text(json.dumps(first) + "\n")
    run.append(1, 2)
    with run.served():
        expect(open_page(), "#numbers", "Mean reward, heldout−495 % interval −4.32 to −3.68before training")


def test_a_reward_that_stops_being_0_or_1_ends_the_accuracy(run: Run, open_page: Open) -> None:
    with (run.folder / "metrics.jsonl").open("w") as file:
        for at, (mean, accuracy) in enumerate([(0, 0.0), (4, None)]):
            score = graded_results(mean)[1].figures() | {"accuracy": accuracy}
            file.write(json.dumps(metrics_line(at) | {"eval": {"heldout": score}}) + "\n")
    with run.served():
        page = open_page()
        expect(page, "#numbers", "Mean reward, heldout4")
        assert "Accuracy" not in page.inner_text("#numbers")
        assert not page.is_visible("#accuracy-chart")


def test_progress_of_the_stage_and_the_run_is_shown(run: Run, open_page: Open) -> None:
    run.fill(2)
    with run.served(), Learner(run) as learner:
        page = open_page()
        learner.say(stage="main", stageFraction=0.25, iteration=2)
        expect(page, "#phase", "Running")
        expect(page, "#stage", "Sampling")
        expect(page, "#stage-text", "25 %")
        expect(page, "#run-text", "2 of 16 iterations done")
        expect(page, "#time-left", "about 3 min 27 s left")  # 14 × 14.3 s, and 4 evaluations of 1.7 s
        assert page.locator("#run-bar").get_attribute("value") == "0.125"
        learner.say(phase="Succeeded", iteration=16)
        expect(page, "#stage", "Done")
        expect(page, "#time-left", "took 1 min 2 s")


def test_a_run_that_waits_has_no_estimate(run: Run, open_page: Open) -> None:
    run.fill(2)
    with run.served(), Learner(run) as learner:
        learner.say(stage="main", iteration=2)
        page = open_page()
        expect(page, "#time-left", "left")
        with (run.folder / "metrics.jsonl").open("a") as file:
            file.write(json.dumps(metrics_line(3) | {"time": time.time() - 300}) + "\n")
        playwright_api.expect(page.locator("#time-left")).to_be_hidden()
        assert page.inner_text("#phase") == "Running"


def test_before_the_first_iteration_the_page_says_what_it_waits_for(run: Run, open_page: Open) -> None:
    with run.served():
        page = open_page()
        expect(page, "#stage", "Starting")
        expect(page, "#stage-help", "loading the model and waiting for the servers")
        assert page.locator("#recorded").is_hidden()
        with Learner(run) as learner:
            learner.say(stage="evaluate", stageFraction=0.5)
            expect(page, "#stage-help", "evaluated before training")
            run.fill(1)
            playwright_api.expect(page.locator("#accuracy-plot .main-svg").first).to_be_visible()


def test_the_first_evaluation_alone_has_sensible_axes_and_no_empty_sections(run: Run, open_page: Open) -> None:
    run.append(0)
    with run.served():
        page = open_page()
        expect(page, "#accuracy-chart", "accuracy")
        x, y = page.evaluate(
            "() => { const { xaxis, yaxis } = document.querySelector('#accuracy-plot')._fullLayout;"
            " return [[...xaxis.range, xaxis.dtick], yaxis.range]; }"
        )
        assert x == [-0.5, 0.5, 1]
        assert 0 <= y[0] < y[1] <= 1
        shown = [each.get_attribute("id") for each in page.locator("#recorded > section:visible").all()]
        assert "convergence" in shown
        assert not {"allocation", "health"} & set(shown)
        run.append(1, 2)
        expect(page, "#recorded", "Training health")


def test_lines_rolled_back_by_a_resumed_learner_disappear(run: Run, open_page: Open) -> None:
    run.fill(8)
    with run.served():
        page = open_page()
        expect(page, "#numbers", "70.0 %")
        (run.folder / "metrics.jsonl").unlink()
        run.append(*range(5))
        expect(page, "#numbers", "60.0 %")
        assert [row[0] for row in table_of(page, "accuracy")[1:]] == ["0", "4"]


def test_a_line_of_nulls_and_unknown_keys_is_shown_without_harm(run: Run, open_page: Open) -> None:
    run.fill(1)
    with (run.folder / "metrics.jsonl").open("a") as file:
        file.write('{"iteration": 2, "loss": NaN, "accept_rate": null, "seconds": null, "new": {}}\n')
    with run.served():
        page = open_page()
        expect(page, "#loss-plot", "loss")
        assert table_of(page, "loss") == [["iteration", "loss"], ["1", "−0.3"], ["2", "–"]]


def test_the_variance_ratio_is_that_of_the_recent_iterations_together(run: Run, open_page: Open) -> None:
    # Twelve iterations: the first two, which lost, are too old; the last alone would say 1.75.
    realised = [0.4, 0.4, *[0.01] * 9, 0.07]
    (run.folder / "metrics.jsonl").write_text(
        "".join(
            json.dumps(metrics_line(i) | ({"realised_variance": realised[i - 1]} if i else {})) + "\n"
            for i in range(13)
        )
    )
    with run.served():
        page = open_page()
        card = "#allocation-numbers .card:has-text('Variance ratio')"
        expect(page, card, "0.40")  # (9·0.01 + 0.07) / (10·0.04)
        expect(page, card, "60 % less gradient noise than uniform sampling, last 10 iterations; predicted 0.50")
        expect(page, card, "Uniform sampling itself measures 0.8 to 0.9")
        assert table_of(page, "variance")[-1] == ["12", "0.4", "0.5"]
        assert "saved" not in page.locator(card).inner_text()


@pytest.mark.slow
def test_the_distance_from_the_reference_is_drawn_only_if_it_was_measured(run: Run, open_page: Open) -> None:
    run.fill(1)
    with run.served():
        page = open_page()
        expect(page, "#kl-plot", "nats")
        assert table_of(page, "kl") == [["iteration", "nats / token"], ["1", "0.005"]]
        assert "eference" not in page.locator("#kl-chart").inner_text()
        with (run.folder / "metrics.jsonl").open("a") as file:
            file.write(json.dumps(metrics_line(2) | {"reference_kl": 0.02}) + "\n")
        expect(page, "#kl-chart", "The reference is the model of iteration 0")


def test_a_run_that_ends_without_an_update_does_not_promise_a_trained_model(run: Run, open_page: Open) -> None:
    (run.folder / "metrics.jsonl").write_text(json.dumps(metrics_line(1) | {"step": 0}) + "\n")
    with run.served(), Learner(run) as learner:
        learner.say(phase="Succeeded", iteration=1)
        expect(open_page(), "#stage-help", "no update was made; the model is unchanged")


def selected_line(iteration: int) -> dict[str, Any]:
    """A record of the sequential schedule: no pilot, no gradient norms, no realised variance, one update."""
    line = metrics_line(iteration)
    line["seconds"] |= {"pilot": 0.0, "grad_norms": 0.0, "score": 0.0}
    if iteration == 0:
        return line
    shares = {"num_sampled": 32, "num_explored": 4, "num_replayed": 60, "replay_size": 90, "replay_age_mean": 2.0}
    return line | {"step": iteration, "realised_variance": None, "realised_variance_uniform": None} | shares


@pytest.mark.slow
def test_a_variance_ratio_that_is_only_predicted_is_shown_as_such(run: Run, open_page: Open) -> None:
    (run.folder / "metrics.jsonl").write_text("".join(json.dumps(selected_line(i)) + "\n" for i in range(3)))
    with run.served():
        page = open_page()
        expect(page, "#allocation-numbers .card:has-text('Variance ratio')", "not measured; predicted 0.50")
        assert table_of(page, "variance") == [
            ["iteration", "predicted variance ratio"],
            ["1", "0.5"],
            ["2", "0.5"],
        ]


@pytest.mark.slow
def test_gvm_auto_run_shows_skipped_prompts_and_hides_unused_sections(run: Run, open_page: Open) -> None:
    (run.folder / "job.yaml").write_text(re.sub(r"allocation: .*", "allocation: {policy: gvm_auto}", JOB))
    (run.folder / "metrics.jsonl").write_text("".join(json.dumps(selected_line(i)) + "\n" for i in range(3)))
    sizes = {"pilot_sizes": [0] * 128, "sample_sizes": [0] * 96 + [1] * 30 + [2, 8], "grad_norms": [1.0] * 128}
    opened = {"first_judged": [0] * 96 + [1] * 32, "first_accepted": [0] * 112 + [1] * 16, "accept_rates": [0.45] * 128}
    (run.folder / "plans/000002.json").write_text(json.dumps(plan(2) | sizes | opened))
    with run.served(), Learner(run) as learner:
        learner.say(stage="plan", iteration=2)
        page = open_page()
        expect(page, "#stage-help", "which prompts are worth sampling")
        assert table_of(page, "coverage") == [
            ["iteration", "sampled", "for exploration"],
            ["1", "25.0 %", "3.1 %"],
            ["2", "25.0 %", "3.1 %"],
        ]
        assert table_of(page, "reliability")[:2] == [
            ["estimated acceptance rate", "accepted", "as estimated"],
            ["0.0 %", "–", "0.0 %"],
        ]
        assert ["45.0 %", "50.0 %", "–"] in table_of(page, "reliability")
        assert table_of(page, "replay")[-1] == ["2", "60"]
        assert table_of(page, "gradient-share")[-1] == ["2", "80.0 %"]
        assert "KL" not in page.locator("main").inner_text()
        assert "Variance ratio" not in page.locator("main").inner_text()
        assert table_of(page, "histogram")[1:4] == [["0", "96"], ["1", "30"], ["2", "1"]]
        assert {"pilot sampling", "gradient norms", "scoring"}.isdisjoint(table_of(page, "stages")[0])
        assert "NaN" not in page.locator("main").inner_text()


def test_convergence_is_shown_by_tokens_and_time_too(run: Run, open_page: Open) -> None:
    run.fill(4)
    with run.served():
        page = open_page()
        expect(page, "#accuracy-plot", "iteration")
        page.get_by_role("radio", name="generated tokens").check(force=True)
        expect(page, "#accuracy-plot", "response tokens generated for training")
        assert [row[:3] for row in table_of(page, "accuracy")[1:]] == [["0", "0", "50.0 %"], ["80,000", "4", "60.0 %"]]
        page.get_by_role("radio", name="time").check(force=True)
        assert [row[0] for row in table_of(page, "accuracy")] == ["minutes since the start", "0.5", "1.57"]
        page.goto("about:blank")  # a page of the server would ask for an icon, and get a 404
        page.go_back()
        expect(page, "#accuracy-plot", "iteration")
        assert page.get_by_role("radio", name="iterations").is_checked(), "the switch agrees with the curves"


@pytest.mark.slow
@pytest.mark.parametrize("width", [360, 768])
def test_a_phone_shows_all_of_it_without_scrolling_sideways(run: Run, open_page: Open, width: int) -> None:
    run.fill(8)
    long = "12345678" * 40
    run.write_samples(8, [sample(i, prompt=long, completion=long, prompt_id=long) for i in range(9)])
    with run.served():
        page = open_page(width=width)
        expect(page, "#detail", long)
        playwright_api.expect(page.locator("#shares-plot .main-svg").first).to_be_visible()
        size = page.evaluate("[document.documentElement.scrollWidth, document.documentElement.clientWidth]")
        assert size[0] <= size[1]
        table_of(page, "stages")
        assert page.evaluate("document.documentElement.scrollWidth") <= width


@pytest.mark.slow
def test_plots_fill_their_cards_also_when_the_window_changes(run: Run, open_page: Open) -> None:
    run.fill(4)
    fits = """() => [...document.querySelectorAll(".plot")].filter((plot) => plot.clientWidth > 0).every((plot) => {
        const drawn = plot.querySelector(".main-svg");
        return drawn !== null && Math.abs(drawn.getBoundingClientRect().width - plot.clientWidth) <= 1;
    })"""
    with run.served():
        page = open_page()
        expect(page, "#histogram-plot", "prompts")
        page.set_viewport_size({"width": 700, "height": 800})
        unfold(page)  # these plots were drawn, and then resized, while they were folded away
        for width in (700, 1280, 900, 400, 1100):
            page.set_viewport_size({"width": width, "height": 800})
            page.wait_for_function(fits)
        table_of(page, "loss")
        page.set_viewport_size({"width": 500, "height": 800})
        page.locator("#loss-chart button").click()
        page.wait_for_function(fits)


@pytest.mark.slow
def test_a_long_run_is_thinned_and_still_quick(run: Run, open_page: Open) -> None:
    run.append(*range(2500))
    with run.served():
        page = open_page()
        expect(page, "#run-text", "2,499 of")
        rows = table_of(page, "loss")
        assert (len(rows), rows[-1][0]) == (501, "2,499")
        expect(page, "#loss-table", "The last 500 of 1,999 rows.")
        assert table_of(page, "accuracy")[-1][0] == "2,496", "evaluated iterations are all there"
        run.append(2500)
        expect(page, "#loss-table tbody tr:last-child", "2,500")


def test_dark_and_light_follow_the_reader_charts_included(run: Run, open_page: Open) -> None:
    run.fill(4)
    with run.served():
        page = open_page(color_scheme="light")
        expect(page, "#accuracy-plot", "iteration")
        colours = """[
            getComputedStyle(document.body).backgroundColor,
            document.querySelector("#accuracy-plot .js-line").style.stroke,
        ]"""
        assert page.evaluate(colours) == ["rgb(244, 244, 247)", "rgb(31, 111, 196)"]
        page.emulate_media(color_scheme="dark")
        page.wait_for_function(f"() => String({colours}) === 'rgb(18, 18, 20),rgb(108, 176, 245)'")


def test_reduced_motion_preference_is_respected(run: Run, open_page: Open) -> None:
    run.fill(1)
    with run.served():
        page = open_page(reduced_motion="reduce")
        assert page.evaluate("getComputedStyle(document.documentElement).scrollBehavior") == "auto"


@pytest.mark.slow
def test_all_controls_work_by_keyboard(run: Run, open_page: Open) -> None:
    run.fill(4)
    with run.served():
        page = open_page()
        expect(page, "#detail", "accepted")
        page.keyboard.press("Tab")
        assert page.evaluate("document.activeElement.textContent") == "Skip to the run"
        assert page.evaluate("document.activeElement.getBoundingClientRect().top >= 0"), "it is seen when it has focus"
        seen = focused_by_tab(page, 60)
        assert [name for name in seen if name.startswith("#")][:5] == [
            "#convergence",
            "#samples",
            "#health",
            "#cost",
            "#time",
        ]
        for name in (
            "progress-by",
            "toggle accuracy",
            "toggle shares",
            "iteration",
            "hold",
            "verdict",
            "search",
            "list",
        ):
            assert name in seen

        page.locator("input[name=progress-by]").first.focus()
        page.keyboard.press("ArrowRight")
        expect(page, "#accuracy-plot", "response tokens generated for training")

        page.locator("#accuracy-chart button").focus()
        page.keyboard.press("Enter")
        expect(page, "#accuracy-table", "60.0 %")
        page.keyboard.press("Tab")
        assert page.evaluate("document.activeElement.getAttribute('role')") == "region", "a table scrolls by keyboard"

        page.locator("#list").focus()
        for key, expected in (("ArrowDown", 1), ("ArrowDown", 2), ("End", 11), ("ArrowUp", 10), ("Home", 0)):
            page.keyboard.press(key)
            assert page.locator("#list").get_attribute("aria-activedescendant") == f"sample-{expected}"
            expect(page, "#detail h3", f"train-{expected:04}")
        page.keyboard.press("Enter")
        assert page.evaluate("document.activeElement.id") == "detail"


def focused_by_tab(page: Any, most: int) -> list[str]:
    """What the Tab key leads to: a link's target, an id, a control's name, or which chart's toggle it is."""
    name = """(() => {
        const at = document.activeElement;
        const chart = at.closest("figure");
        if (chart && at.tagName === "BUTTON") return `toggle ${chart.id.replace("-chart", "")}`;
        return at.getAttribute("href") || at.id || at.name || at.tagName;
    })()"""
    names = []
    for _ in range(most):
        page.keyboard.press("Tab")
        names.append(page.evaluate(name))
    return names


@pytest.mark.slow
def test_every_chart_has_an_accessible_label_axis_titles_and_a_table(run: Run, open_page: Open) -> None:
    run.fill(4)
    with run.served():
        page = open_page()
        expect(page, "#detail", "accepted")
        unfold(page)
        expect(page, "#histogram-plot", "prompts")
        charts = [chart for chart in page.locator("figure.chart").all() if chart.is_visible()]
        assert len(charts) == 14
        for chart in charts:
            label = chart.locator(".plot").get_attribute("aria-label")
            title = chart.locator("h3").inner_text()
            assert label.startswith(f"{title}. "), label
            assert any(character.isdigit() for character in label), label
            assert all(chart.locator(axis).text_content() for axis in (".xtitle", ".ytitle")), title
            chart.locator("button").click()
            assert chart.locator("tbody tr").count() >= 1, title
            assert chart.locator(".plot").is_hidden()
            chart.locator("button").click()
            assert chart.locator(".plot .main-svg").first.is_visible()
        label = page.locator("#accuracy-plot").get_attribute("aria-label")
        assert label == ("Accuracy on held-out prompts. heldout: from 50.0 % to 60.0 %; accuracy by iteration.")
        headings = [heading.evaluate("e => e.tagName") for heading in page.locator("h1,h2,h3,h4").all()]
        steps = [int(b[1]) - int(a[1]) for a, b in itertools.pairwise(headings)]
        assert max(steps) == 1, "no level is left out"


def test_samples_are_filtered_by_verdict_and_text(run: Run, open_page: Open) -> None:
    run.fill(2)
    with run.served():
        page = open_page()
        expect(page, "#samples-of", "12 selected samples of iteration 2")
        shown = page.locator("#list [role=option]")
        assert shown.count() == 12
        for verdict, num in (("accepted", 6), ("rejected", 3), ("not judged", 3), ("all", 12)):
            page.get_by_role("radio", name=verdict, exact=True).check(force=True)
            assert shown.count() == num
        page.get_by_label("Find text").fill("#36")
        assert shown.count() == 1
        expect(page, "#detail", "train-0011")
        page.get_by_label("Find text").fill("it's $HOME")
        command = shlex.split(page.inner_text("#search-command"))
        assert command == ["gvm", "samples", "arithmetic", "-n", "default", "-i", "2", "--search=it's $HOME"]
        assert page.locator("#none-found").is_visible()
        assert page.locator("#detail").is_hidden()


def test_held_samples_stay_until_released(run: Run, open_page: Open) -> None:
    run.fill(2)
    with run.served():
        page = open_page()
        expect(page, "#samples-of", "iteration 2")
        page.locator("#list [role=option]").nth(2).click()  # reading one is enough
        run.write_samples(3, [sample(40, images=[{"name": "a.png", "thumbnail": THUMBNAIL}])])
        expect(page, "#samples-of", "12 selected samples of iteration 2. Kept; iteration 3 is available too.")
        page.locator("#hold").click()
        expect(page, "#samples-of", "1 selected samples of iteration 3")
        expect(page, "#detail", "train-0040")
        playwright_api.expect(page.locator("#detail").get_by_alt_text("a.png")).to_have_js_property("naturalWidth", 96)


def test_earlier_samples_and_the_same_question_before_and_after_are_shown(run: Run, open_page: Open) -> None:
    run.fill(4)
    for folder in ("previews", "evaluations"):
        (run.folder / folder).mkdir()
    run.put("previews/000002.json", {"iteration": 2, "samples": [sample(40)]})
    for iteration, outcome in ((0, "rejected"), (4, "accepted")):
        preview = [sample(i, outcome=outcome, completion=f"<b>{i} of {iteration}</b>") for i in range(2)]
        results = {"accuracies": {"train-0000": iteration / 4}, "preview": preview}
        run.put(f"evaluations/{iteration:06}.json", {"iteration": iteration, "sets": {"heldout": results}})
    with run.served():
        page = open_page(may_fail=True, width=390)
        expect(page, "#numbers", "no measurable change on 1 prompt")
        page.locator("#question").select_option(index=1)
        expect(page, "#pair", "Before training: ✗ rejectedCompletion<b>1 of 0</b>After iteration 4: ✓ accepted")
        for entered, said in (("2", "of iteration 2. Kept"), ("1", "has none of iteration 1"), ("9", "from 1 to 4")):
            page.locator("#iteration").fill(entered)
            page.keyboard.press("Enter")
            expect(page, "#samples-of", said)
        expect(page, "#detail", "train-0040")
        assert page.evaluate("document.documentElement.scrollWidth") <= 390


def test_model_output_is_rendered_as_text_not_markup(run: Run, open_page: Open) -> None:
    evil = '<img src=x onerror="window.hacked = true"><script>window.hacked = true</script><b>bold</b>'
    run.fill(2)
    run.write_samples(2, [sample(0, completion=evil, prompt=evil, answer=evil, prompt_id=evil, outcome=evil)])
    one = {"prompt_ids": [evil], "pilot_sizes": [0], "sample_sizes": [3], "accept_rates": [0.5], "grad_norms": [1.0]}
    run.put("plans/000002.json", {**plan(2), **one})
    with run.served():
        page = open_page()
        expect(page, "#detail", evil)
        expect(page, "#list", evil[:80])
        unfold(page)
        page.locator("#sizes-plot .points path").hover(force=True)
        expect(page, "#sizes-plot .hoverlayer", "3 samples")
        assert table_of(page, "sizes")[1][0] == evil
        assert page.locator("main img, main b, main script").count() == 0
        assert page.evaluate("window.hacked") is None


def test_the_token_leaves_the_address_and_stays_in_the_tab(run: Run, open_page: Open) -> None:
    run.fill(1)
    with run.served():
        page = open_page()
        expect(page, "#name", "arithmetic")
        assert page.url == f"{run.origin}/"
        page.reload()
        expect(page, "#connection", "Live")


def test_without_a_token_the_page_asks_for_it_and_says_when_it_is_wrong(run: Run, open_page: Open) -> None:
    run.fill(1)
    with run.served():
        page = open_page(f"{run.origin}/", may_fail=True)
        expect(page, "#token-form", "This page needs the job’s token")
        assert page.locator("#run").is_hidden()
        assert page.evaluate("document.activeElement.id") == "token"
        for wrong in ("guess", "two words", "schlüssel"):
            page.get_by_label("Token", exact=True).fill(wrong)
            page.keyboard.press("Enter")
            expect(page, "#token-why", "The token was rejected: it is not this job’s")
        page.get_by_label("Token", exact=True).fill(run.url)
        page.get_by_role("button", name="Open").click()
        expect(page, "#connection", "Live")
        assert page.locator("#token-form").is_hidden()


def test_lost_connection_is_shown_and_recovers(run: Run, open_page: Open) -> None:
    run.fill(2)
    with run.served():
        page = open_page(may_fail=True)
        expect(page, "#connection", "Live")
    expect(page, "#connection", "No answer since")
    assert (page.inner_text("#phase"), page.is_visible("#time-left")) == ("Not connected", False)
    expect(page, "#stage-help", "report.html")
    assert page.locator("#connection").get_attribute("data-state") == "away"
    expect(page, "#numbers", "50.0 %")
    run.append(3, 4)
    with run.served():
        expect(page, "#connection", "Live")
        expect(page, "#numbers", "60.0 %")
        assert len(table_of(page, "loss")) == 5, "no line stands twice"


def test_whoever_takes_the_port_of_a_stopped_run_gets_nothing_that_opens_it(run: Run, open_page: Open) -> None:
    received: list[str] = []

    class Stranger(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            received.extend(self.headers.get_all("Authorization", []))
            self.send_response(503)
            self.send_header("Gvm-Challenge", challenge)
            self.end_headers()

    run.fill(2)
    with run.served():
        page = open_page(may_fail=True)
        expect(page, "#connection", "Live")
        challenge = httpx2.get(f"{run.origin}/healthz", trust_env=False).headers["Gvm-Challenge"]
    with ThreadingHTTPServer(("127.0.0.1", run.port), Stranger) as stranger:
        threading.Thread(target=stranger.serve_forever, daemon=True).start()
        expect(page, "#connection", "The allocator answers 503")
        stranger.shutdown()
    with run.served():
        answers = [httpx2.get(f"{run.origin}/v1/jobs", headers={"Authorization": x}, trust_env=False) for x in received]
        assert {answer.status_code for answer in answers} == {401}
        expect(page, "#connection", "Live")


def test_finished_run_is_not_shown_as_a_connection_failure(run: Run, open_page: Open) -> None:
    run.fill(2)
    with run.served(), Learner(run) as learner:
        learner.say(phase="Succeeded", iteration=16)
        page = open_page(may_fail=True)
        expect(page, "#connection", "The run has finished")
    with page.expect_event("requestfailed"):
        pass
    expect(page, "#connection", "The run has finished. For its results, see report.html")
    assert page.locator("#connection").get_attribute("data-state") == "ended"


def test_a_run_that_is_interrupted_restarts_or_fails_is_never_shown_as_running(run: Run, open_page: Open) -> None:
    run.fill(7)
    (run.folder / "checkpoints/iteration-000005").mkdir(parents=True)
    with run.served(), Learner(run) as learner:
        learner.say(stage="main", iteration=7)
        run.set_status("Suspended", roles=[{"name": "learner", "desired": 1, "ready": 1}])
        page = open_page(may_fail=True)
        expect(page, "#stage", "Stopping")
        assert (page.inner_text("#phase"), page.is_visible("#time-left")) == ("Stopping", False)
        run.set_status("Suspended")
        expect(page, "#stage", "Interrupted after iteration 7")
        expect(page, "#stage-help", f"gvm resume {run.folder}")
        assert (page.inner_text("#phase"), page.is_visible("#time-left")) == ("Interrupted", False)
    expect(page, "#stage", "Interrupted after iteration 7, when last seen at ")
    page.locator("#iteration").fill("3")
    page.keyboard.press("Enter")
    expect(page, "#samples-of", f"iteration 7. The run does not answer; try: gvm samples {run.folder} -i 3")
    assert page.input_value("#iteration") == "7"
    run.set_status("Starting")
    with run.served():
        expect(page, "#stage", "Restarting from iteration 5")
        run.set_status("Failed", "no memory left")
        expect(page, "#stage-help", "no memory left")
        assert page.inner_text("#phase") == "Failed"


def test_the_histogram_counts_all_samples_and_ties_are_rounded_as_in_the_report(run: Run, open_page: Open) -> None:
    run.append(0)
    with (run.folder / "metrics.jsonl").open("a") as file:
        file.write(json.dumps(metrics_line(1) | {"eval": {"heldout": {"accuracy": 0.8125}}}) + "\n")
    of_all = {"num_samples": 128, "reward_histogram": [["0.1", 100], ["0.7", 26], ["1", 2]]}
    run.put("latest_samples.json", {"iteration": 1, "samples": [sample(0), sample(1)], **of_all})
    with run.served():
        page = open_page()
        expect(page, "#numbers", "Accuracy, heldout81.2 %")
        expect(page, "#samples-of", "2 of the 128 samples of iteration 1")
        assert table_of(page, "rewards") == [["reward", "responses"], ["0.1", "100"], ["0.7", "26"], ["1", "2"]]
        page.locator("#rewards-chart button").click()
        middles = page.locator("#rewards-plot .bars .point").evaluate_all("bars => bars.map(bar => bar.getBBox().x)")
        assert middles[1] - middles[0] == pytest.approx(2 * (middles[2] - middles[1]), abs=2)


def test_fractions_can_be_sorted_and_compared_and_a_choice_keeps_its_samples(run: Run, open_page: Open) -> None:
    run.fill(4)
    run.write_samples(4, [sample(at, outcome="scored", reward=each) for at, each in enumerate([0.5, 0.93, 0.3])])
    (run.folder / "evaluations").mkdir()
    for iteration, reward in ((0, 0.25), (4, 0.75)):
        results = {"accuracies": {"train-0000": 0}, "preview": [sample(0, outcome="scored", reward=reward)]}
        run.put(f"evaluations/{iteration:06}.json", {"iteration": iteration, "sets": {"heldout": results}})
    with run.served():
        page = open_page()
        expect(page, "#question", "0.25 → 0.75")
        assert page.locator("#pair h3").all_inner_texts()[2] == "After iteration 4: • scored, reward 0.75"
        expect(page, "#samples-of", "iteration 4")
        assert page.locator("#verdicts label:visible").all_inner_texts() == ["all", "not judged"]
        page.get_by_label("Order").select_option(label="highest reward first")
        run.write_samples(5, [sample(40)])
        expect(page, "#samples-of", "iteration 5 is available too")
        assert page.locator("#list .muted").all_inner_texts() == ["reward 0.93", "reward 0.5", "reward 0.3"]


def test_a_collapse_is_no_success_and_nothing_of_it_is_left_after_going_back(run: Run, open_page: Open) -> None:
    run.append(0, 1)
    with (run.folder / "metrics.jsonl").open("a") as file:
        for at in (2, 3, 4):
            ruined = {"reward_mean": 0.0, "reward_std": 0.0, "accept_rate": 0.0}
            ruined["eval"] = {"heldout": metrics_line(0)["eval"]["heldout"] | {"accuracy": 0.0, "reward_mean": 0.0}}
            file.write(json.dumps(metrics_line(at) | ruined) + "\n")
    run.write_samples(4, [sample(1), sample(2)])
    (run.folder / "checkpoints/iteration-000004").mkdir(parents=True)
    ended = {"iteration": 4, "findings": [{"reason": "Collapsed", "summary": "s", "evidence": "e", "advice": "a"}]}
    with run.served(), Learner(run) as learner:
        learner.say("Succeeded", model={"iteration": 1}, **ended)
        page = open_page(may_fail=True)
        expect(page, "#stage-help", "the last good model is checkpoints/iteration-000001/model")
        assert (page.inner_text("#phase"), page.inner_text("#stage")) == ("Collapsed", "Stopped: the model collapsed")
        learner.say("Succeeded", hasNoGoodModel=True, **ended)
        expect(page, "#phase", "Failed")
        expect(page, "#findings", "The model has collapsed")
        page.locator("#list [role=option]").first.click()

        asked = Rewind(id="again", iteration=0).added_to(load_job(run.folder / "job.yaml"))
        run.put("pending_job.yaml", asked.model_dump(mode="json", exclude_none=True))
        run.set_status("Starting")
        expect(page, "#stage", "Restarting from the beginning")
        assert [page.is_visible(part) for part in ("#findings", "#samples", "#reward-chart")] == [False] * 3

        (run.folder / "metrics.jsonl").unlink()
        run.fill(4)
        learner.say(iteration=4)
        run.set_status("Running")
        expect(page, "#samples-of", "12 selected samples of iteration 4.")


def test_progress_from_before_an_allocator_restart_is_marked_as_stale(run: Run, open_page: Open) -> None:
    run.fill(2)
    with run.served(), Learner(run) as learner:
        learner.say(phase="Running", stage="main", iteration=2, maxIterations=20)
    with run.served():
        page = open_page()
        expect(page, "#message", "has not reported since the allocator started")
        assert page.inner_text("#phase") == "Not reporting"


def test_hidden_tab_does_not_poll(run: Run, open_page: Open) -> None:
    run.fill(2)
    with run.served():
        page = open_page()
        expect(page, "#connection", "Live")
        asked: list[str] = []
        page.on("request", lambda request: asked.append(request.url))
        page.evaluate(
            "Object.defineProperty(document, 'hidden', {value: true, configurable: true});"
            "document.dispatchEvent(new Event('visibilitychange'))"
        )
        page.wait_for_timeout(2000)  # an answer on its way
        asked.clear()
        page.wait_for_timeout(3000)
        assert asked == []
        with page.expect_request(lambda request: "/v1/jobs/arithmetic/run?after=2&" in request.url, timeout=LATE):
            page.evaluate("delete document.hidden; document.dispatchEvent(new Event('visibilitychange'))")


def test_job_selector_switches_between_jobs(run: Run, open_page: Open) -> None:
    run.fill(2)
    with run.served(), Learner(run, "other") as learner:
        learner.say(stage="train")
        page = open_page()
        expect(page, "#name", "arithmetic")
        page.get_by_role("combobox", name="Job").select_option("other")
        expect(page, "#name", "other")
        expect(page, "#stage", "Training")
        assert page.locator("#recorded").is_hidden()


@pytest.mark.slow
def test_cost_decisions_sources_and_episodes_are_shown(run: Run, open_page: Open) -> None:
    run.fill(2)
    with run.served():
        page = open_page()
        expect(page, "#spending", "Unknown: this run has not recorded all its costs")
        expect(page, "#allocation-numbers", "Tokens without gradientunknown")
        assert page.locator("#task").is_hidden()
        assert page.locator("nav a[href='#task']").is_hidden()
        with (run.folder / "metrics.jsonl").open("a") as file:
            file.writelines(json.dumps(featured(metrics_line(i))) + "\n" for i in (3, 4))
        run.write_samples(4, [sample(0, transcript=transcript(MESSAGES), reward_parts={"right": 1.0})])
        expect(page, "#spending-parts", "11.1 % prefill22.2 % generation44.4 % training on new responses22.2 %")
        expect(page, "#decisions", "stored responses trained on again: 0 (replay does not pay)")
        expect(page, "#allocation-numbers", "Tokens without gradient40.0 %")
        expect(page, "#notes", "3 tool calls failed: tools:Calculator.divide raised ZeroDivisionError · the mirror has")
        expect(page, "#detail", "right1Prompt0+25=calladd(a=2, b=3)tool add<b>5</b>assistantIt is")
        widths = page.evaluate("[...document.querySelectorAll('#spending-bar span')].map(span => span.offsetWidth)")
        assert [width / sum(widths) for width in widths] == pytest.approx([1 / 9, 2 / 9, 4 / 9, 2 / 9], abs=0.01)
        assert table_of(page, "source-samples")[-1] == ["4", "5.0 %", "95.0 %"]
        assert table_of(page, "pass-at")[-1] == ["4", "75.0 %"]
        expect(page, "#reward-metrics-plot .legendtext", "correct/<i>steps</i>")


def test_a_search_finds_a_traceback_and_keeps_the_open_episode_with_its_conversations(
    run: Run, open_page: Open
) -> None:
    run.fill(2)
    parts = [
        ["conversation 1 of 2", None],
        ["user", "Go."],
        ["conversation 2 of 2, not trained", None],
        ["user", "So?"],
    ]
    failed = [sample(0, transcript=parts, traceback=f"KeyError: {key}") for key in ("one", "two")]
    run.write_samples(2, [*failed, sample(1)])
    with run.served():
        page = open_page()
        page.locator("#sample-1").click()
        page.locator("#search").fill("keyerror")
        playwright_api.expect(page.locator("#list li")).to_have_count(2)
        expect(
            page, "#detail", "conversation 1 of 2userGo.conversation 2 of 2, not traineduserSo?TracebackKeyError: two"
        )


def test_sft_shows_its_steps_and_its_own_gain(run: Run, open_page: Open) -> None:
    sft = {"step": 1, "maxSteps": 2, "loss": 0.7, "accuracyBefore": 0.05}
    with run.served(), Learner(run) as learner:
        learner.say(stage="sft", stageFraction=0.5, sft=sft)
        page = open_page()
        expect(page, "#stage", "Supervised fine-tuning")
        expect(page, "#numbers", "step 1 of 2")
        first = metrics_line(0) | {"sft": {"max_steps": 2, "num_examples": 8, "losses": [0.7, 0.3]}}
        (run.folder / "metrics.jsonl").write_text(json.dumps(first) + "\n")
        learner.say(stage="main", sft=sft | {"step": 2, "accuracyAfter": 0.4})
        expect(page, "#numbers", "after SFT")
        expect(page, "#numbers", "accuracy 5.0 % before, 40.0 % after")
