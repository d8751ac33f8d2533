"""Draws a dashboard in Chromium with Grafana's own transformations and components, without a Grafana server.

Variables, links, annotations, heat maps and state timelines exist only in Grafana's application, and are left out.
"""

import json
import shutil
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import httpx2
from playwright.sync_api import Browser

from tools.dashboards.substitution import View

_SOURCES = Path(__file__).parent
_WIDTH = 1600
_PAGE = "<!doctype html><meta charset=utf-8><div id=root></div>"

Fields = dict[str, list[Any]]
"""The values that a panel shows, by the name under which it shows them."""


def build(folder: Path) -> Path:
    """Install Grafana's packages with npm into a folder, and return the script for `draw`."""
    folder.mkdir(parents=True, exist_ok=True)
    for name in ("package.json", "draw.jsx"):
        shutil.copy(_SOURCES / name, folder)
    install = ["npm", "install", "--silent", "--ignore-scripts", "--no-audit", "--no-fund"]
    bundle = ["node_modules/.bin/esbuild", "draw.jsx", "--bundle", "--outfile=bundle.js", "--log-level=error"]
    bundle += ["--loader:.ttf=empty", '--define:process.env.NODE_ENV="production"', "--define:global=window"]
    for command in (install, [*bundle, "--banner:js=var process = {env: {}};"]):
        subprocess.run(command, cwd=folder, check=True, timeout=900)
    return folder / "bundle.js"


def draw(
    browser: Browser,
    script: Path,
    board: Mapping[str, Any],
    *,
    prometheus: str,
    view: View,
    end: float,
    picture: Path,
) -> dict[str, Fields]:
    """Save a picture of a dashboard as it opens, and return what its panels show, by their titles.

    Args:
        browser: a Chromium.
        script: the result of `build`.
        board: the dashboard's JSON.
        prometheus: the address of the data source.
        view: the variables, and the length of the time range.
        end: the Unix time at which the range ends.
        picture: a PNG file.

    Raises:
        RuntimeError: a query or a component failed.
    """
    panels = [
        panel | {"answers": [_answer(prometheus, target, view, end) for target in panel.get("targets", ())]}
        for panel in board["panels"]
    ]
    times = {"from": 1000 * (end - view.seconds), "to": 1000 * end, "step": 1000 * view.step}
    with browser.new_page(viewport={"width": _WIDTH, "height": 400}) as page:
        errors: list[str] = []
        page.on("pageerror", lambda error: errors.append(error.message))
        page.route("**/*", lambda route: route.fulfill(content_type="text/html", body=_PAGE))  # no fonts or icons
        page.goto("http://localhost/")
        page.add_style_tag(path=script.with_suffix(".css"))
        page.add_script_tag(path=script)
        shown: dict[str, Fields] = page.evaluate("json => draw(...JSON.parse(json))", json.dumps([panels, times]))
        page.wait_for_function("isDrawn()", timeout=60_000)
        page.screenshot(path=picture, full_page=True, clip={"x": 0, "y": 0, "width": _WIDTH, "height": 10**5})
    if errors:
        raise RuntimeError(f"{board['title']} cannot be drawn: {errors[0]}")
    return shown


def _answer(prometheus: str, target: Mapping[str, Any], view: View, end: float) -> list[dict[str, Any]]:
    is_instant = target.get("instant", False)
    times = {"time": end} if is_instant else {"start": end - view.seconds, "end": end, "step": view.step}
    url = f"{prometheus}/api/v1/{'query' if is_instant else 'query_range'}"
    answer = httpx2.post(url, data={"query": view.fill(target["expr"]), **times}, timeout=60).json()
    if answer["status"] != "success":
        raise RuntimeError(f"{target['expr']}: {answer['error']}")
    return list(answer["data"]["result"])
