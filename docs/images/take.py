"""Takes the manual's pictures: `python -m docs.images.take`, from the root of the repository.

It trains in runs/pictures while a Prometheus watches, or continues what is there, which takes about 20 minutes on two
cores. The pages and the training dashboard are those of examples/first.yaml. The comparisons are of the arithmetic
example with two tuned rivals. Needs Chromium, Playwright, Prometheus and npm.
"""

import contextlib
import json
import shutil
import socket
import sqlite3
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import uvicorn
from playwright.sync_api import Browser, sync_playwright
from tests.support.job_files import Settings, read_job, set_fields
from tests.support.prometheus_server import running_prometheus
from tools.dashboards import drawing
from tools.dashboards.substitution import View

from gvm_allocator.app import create_app
from gvm_allocator.service.store import Store
from gvm_api import yaml_format
from gvm_runs.directory import RunDirectory

RUNS = Path("runs/pictures")
IMAGES = Path(__file__).parent
DASHBOARDS = Path("charts/gvm-operator/dashboards")
ARITHMETIC: dict[str, Settings] = {
    "plain-grpo": {
        "algorithm": {"name": "grpo", "weights": "token_mean", "promptsPerIteration": 16, "maxIterations": 30},
        "allocation": {"policy": "uniform", "samplesPerPrompt": 8},
        "learner.learningRate": 5e-5,
    },
    "gvm-groups": {
        "algorithm": {"name": "grpo", "baseline": "group", "promptsPerIteration": 256, "maxIterations": 30},
        "learner.learningRate": 5e-5,
    },
    "recommended": {},
}
"""Changes to the example, with the group size and learning rates of benchmarks/results/recipe.md."""
NUM_SEEDS = 6
SCRAPE_SECONDS = 2
TOKEN = "picture"
DRAWN = """() => [...document.querySelectorAll(".plot")].every(
    (plot) => plot.clientWidth === 0 || plot.querySelector(".main-svg")
)"""


def main() -> int:
    """Save the pictures next to this script. Returns the exit code."""
    if missing := [program for program in ("chromium", "prometheus", "npm") if shutil.which(program) is None]:
        print(f"{' and '.join(missing)} must be on the PATH", file=sys.stderr)
        return 2
    RUNS.mkdir(parents=True, exist_ok=True)
    scraped = {"job_name": "gvm", "honor_labels": True, "scrape_interval": f"{SCRAPE_SECONDS}s"}
    scraped["file_sd_configs"] = [{"files": [f"{name}/targets.json" for name in ("first", *ARITHMETIC)]}]
    first = RunDirectory(RUNS / "first")
    for name in ("first", *ARITHMETIC):  # Prometheus only watches folders that exist
        (RUNS / name).mkdir(exist_ok=True)
    with running_prometheus(RUNS, [scraped]) as prometheus:
        for name in ("first", *ARITHMETIC):
            if not RunDirectory(RUNS / name).report.exists():
                job = "examples/first.yaml" if name == "first" else arithmetic_job(name)
                python("gvm_cli", "run", job, f"--run-dir={RUNS / name}")
        comparison, script = compare(), drawing.build(RUNS / "grafana")
        with served((RUNS / "first").absolute()) as url, sync_playwright() as playwright:
            browser = playwright.chromium.launch(executable_path=shutil.which("chromium"))
            take(browser, url, IMAGES / "live-page.png")
            take_report(browser, first.report, IMAGES / "report.png")
            take_report(browser, comparison, IMAGES / "compare.png")
            take_dashboards(browser, script, prometheus.url, first)
            browser.close()
    return 0


def python(module: str, *arguments: str) -> None:
    """Run a module in a new process."""
    subprocess.run([sys.executable, "-m", module, *arguments], check=True, timeout=3600)


def arithmetic_job(name: str) -> str:
    """Write one of the jobs, and return its file."""
    job = read_job(Path("examples/arithmetic.yaml"))
    job["metadata"] = {"name": name}
    set_fields(job["spec"], ARITHMETIC[name])
    (file := RUNS / f"{name}.yaml").write_text(yaml_format.dump(job))
    return str(file)


def compare() -> Path:
    """Train several seeds of two jobs in the lab, and return the page of `gvm compare`."""
    labelled = []
    for name in ("plain-grpo", "recommended"):
        for seed in range(NUM_SEEDS):
            run_dir = RUNS / f"{name}-{seed}"
            if not RunDirectory(run_dir).status.exists():
                python("benchmarks.lab", arithmetic_job(name), f"--run-dir={run_dir}", f"--set=algorithm.seed={seed}")
            labelled.append(f"{name}={run_dir}")
    page = RUNS / "compare.html"
    options = ("--cost=price", "--token-tolerance=0.5", "--allow-differences")  # each job has its own tuned rate
    python("gvm_cli", "compare", *labelled, *options, f"--output={page}")
    return page


def take_dashboards(browser: Browser, script: Path, prometheus: str, first: RunDirectory) -> None:
    """The manual only shows the small dashboard. The other picture is for whoever changes the panels."""
    start, *_, end = (line.time or 0.0 for line in first.read_metrics().records)
    for name, jobs, seconds, until, picture in (
        ("convergence", "|".join(ARITHMETIC), 30 * 86400, time.time(), IMAGES / "convergence-dashboard.png"),
        ("training", "first", end - start + 10, end + 2 * SCRAPE_SECONDS, RUNS / "training-dashboard.png"),
    ):
        values = {"namespace": "default", "job": jobs}
        view = View(values=values, seconds=seconds, step=SCRAPE_SECONDS, scrape=SCRAPE_SECONDS)
        board = json.loads((DASHBOARDS / f"{name}.json").read_text())
        drawing.draw(browser, script, board, prometheus=prometheus, view=view, end=until, picture=picture)


@contextlib.contextmanager
def served(run_dir: Path) -> Iterator[str]:
    """Serve the page of a run directory. Yields its address, including the token."""
    with tempfile.TemporaryDirectory() as folder, socket.create_server(("127.0.0.1", 0)) as listener:
        database = Path(folder) / "allocator.sqlite"
        source = contextlib.closing(sqlite3.connect(f"{(run_dir / 'allocator.sqlite').as_uri()}?mode=ro", uri=True))
        with source as original, contextlib.closing(sqlite3.connect(database)) as copy:
            original.backup(copy)
        with contextlib.closing(Store(database)) as store:
            app = create_app(store, TOKEN, run_dir=run_dir)
            server = uvicorn.Server(uvicorn.Config(app, log_level="warning"))
            thread = threading.Thread(target=server.run, kwargs={"sockets": [listener]})
            thread.start()
            try:
                yield f"http://127.0.0.1:{listener.getsockname()[1]}/#token={TOKEN}"
            finally:
                server.should_exit = True
                thread.join()


def take(browser: Browser, url: str, file: Path) -> None:
    """One picture of the top of the page, after charts were drawn."""
    page = browser.new_page(viewport={"width": 1280, "height": 1456}, color_scheme="light", reduced_motion="reduce")
    page.goto(url)
    page.wait_for_selector("#accuracy-plot .main-svg")
    page.wait_for_function(DRAWN)
    page.screenshot(path=file)
    page.close()


def take_report(browser: Browser, report: Path, file: Path) -> None:
    """One picture of the top of a page that needs no server."""
    page = browser.new_page(viewport={"width": 1400, "height": 1500}, color_scheme="light")
    page.goto(report.absolute().as_uri())
    page.screenshot(path=file)
    page.close()


if __name__ == "__main__":
    sys.exit(main())
