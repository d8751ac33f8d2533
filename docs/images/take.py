"""Takes the pictures of a run: `python docs/images/take.py RUN_DIR` writes live-page.png and report.png.

The published ones are from `gvm run examples/first.yaml` with seed 2, whose result is the median of three.

The run directory is served by the allocator, from a copy of its database, so that nothing in RUN_DIR changes. The
report is the one that `gvm run` wrote. Needs Chromium and Playwright.
"""

import contextlib
import shutil
import socket
import sqlite3
import sys
import tempfile
import threading
from collections.abc import Iterator
from pathlib import Path

import uvicorn
from playwright.sync_api import Browser, sync_playwright

from gvm_allocator.app import create_app
from gvm_allocator.service.store import Store

TOKEN = "picture"
DRAWN = """() => [...document.querySelectorAll(".plot")].every(
    (plot) => plot.clientWidth === 0 || plot.querySelector(".main-svg")
)"""


def main() -> int:
    """Save the pictures next to this script. Returns the exit code."""
    chromium = shutil.which("chromium")
    if len(sys.argv) != 2 or not Path(sys.argv[1]).is_dir() or chromium is None:
        print(
            f"usage: {sys.argv[0]} RUN_DIR (an existing run directory; chromium must be on the PATH)", file=sys.stderr
        )
        return 2
    with served(Path(sys.argv[1]).absolute()) as url, sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=chromium, args=["--no-sandbox"])
        take(browser, url, Path(__file__).with_name("live-page.png"))
        take_report(browser, Path(sys.argv[1]) / "report.html", Path(__file__).with_name("report.png"))
        browser.close()
    return 0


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
    page = browser.new_page(viewport={"width": 1280, "height": 1560}, color_scheme="light", reduced_motion="reduce")
    page.goto(url)
    page.wait_for_selector("#accuracy-plot .main-svg")
    page.wait_for_function(DRAWN)
    page.screenshot(path=file)
    page.close()


def take_report(browser: Browser, report: Path, file: Path) -> None:
    """One picture of the top of the report."""
    page = browser.new_page(viewport={"width": 1200, "height": 1500}, device_scale_factor=1.25, color_scheme="light")
    page.goto(report.absolute().as_uri())
    page.screenshot(path=file)
    page.close()


if __name__ == "__main__":
    sys.exit(main())
