"""Takes the manual's screenshots: `python docs/images/take.py`, from the root of the repository.

It trains in runs/pictures, or continues what is there, which takes about 20 minutes on two cores. The pages are those
of examples/first.yaml, and the comparison is of the arithmetic example with plain GRPO. Needs Chromium and Playwright.
"""

import contextlib
import shutil
import socket
import sqlite3
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator
from pathlib import Path

import uvicorn
from playwright.sync_api import Browser, sync_playwright

from gvm_allocator.app import create_app
from gvm_allocator.service.store import Store
from gvm_api.run_directory import RunDirectory

RUNS = Path("runs/pictures")
IMAGES = Path(__file__).parent
PLAIN_GRPO = (
    "allocation={policy: uniform, samplesPerPrompt: 8}",
    "algorithm={name: grpo, promptsPerIteration: 16, maxIterations: 30}",
)
TOKEN = "picture"
DRAWN = """() => [...document.querySelectorAll(".plot")].every(
    (plot) => plot.clientWidth === 0 || plot.querySelector(".main-svg")
)"""


def main() -> int:
    """Save the pictures next to this script. Returns the exit code."""
    chromium = shutil.which("chromium")
    if chromium is None:
        print("chromium is not on the PATH; install it", file=sys.stderr)
        return 2
    first = RUNS / "first"
    if not RunDirectory(first).report.exists():
        python("gvm_cli", "run", "examples/first.yaml", f"--run-dir={first}")
    comparison = compare()
    with served(first.absolute()) as url, sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=chromium, args=["--no-sandbox"])
        take(browser, url, IMAGES / "live-page.png")
        take_report(browser, RunDirectory(first).report, IMAGES / "report.png")
        take_report(browser, comparison, IMAGES / "compare.png")
        browser.close()
    return 0


def python(module: str, *arguments: str) -> None:
    """Run a module in a new process."""
    subprocess.run([sys.executable, "-m", module, *arguments], check=True, timeout=3600)


def compare() -> Path:
    """Train three seeds of both jobs in the lab, and return the page of `gvm compare`."""
    labelled = []
    for label, changes in {"plain": PLAIN_GRPO, "recommended": ()}.items():
        for seed in range(3):
            run_dir = RUNS / f"{label}-{seed}"
            settings = [f"--set={setting}" for setting in (*changes, f"algorithm.seed={seed}")]
            if not RunDirectory(run_dir).status.exists():
                python("benchmarks.lab", "examples/arithmetic.yaml", f"--run-dir={run_dir}", *settings)
            labelled.append(f"{label}={run_dir}")
    page = RUNS / "compare.html"
    python("gvm_cli", "compare", *labelled, "--cost=price", "--token-tolerance=0.5", f"--output={page}")
    return page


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
    page = browser.new_page(viewport={"width": 1200, "height": 1500}, device_scale_factor=1.25, color_scheme="light")
    page.goto(report.absolute().as_uri())
    page.screenshot(path=file)
    page.close()


if __name__ == "__main__":
    sys.exit(main())
