"""The live page: one HTML document, assembled from the files in this directory, and plotly.js.

The document contains no data and needs no token; it asks for one. Its Content-Security-Policy allows its own script and
styles and the only script that the allocator serves, so nothing else can run, whatever a model writes into its
responses.

plotly.js has an address of its own, because browsers keep compiled scripts only if they have one. Compiling it takes
seconds.
"""

import base64
import gzip
import hashlib
import importlib.util
import json
import re
import threading
from dataclasses import asdict
from importlib import resources
from importlib.resources.abc import Traversable
from pathlib import Path
from typing import NamedTuple

from fastapi import APIRouter, Request, Response

from gvm_allocator.live.answers import accepts_gzip, has_content
from gvm_runs.display.charts import CHARTS, PLAN_CHARTS, REWARDS
from gvm_runs.figures.spending import PARTS
from gvm_runs.figures.variance import PILOT_CAVEAT, RECENT_ITERATIONS

STYLES = ("page.css",)
SCRIPTS = (
    "dom.js",
    "format.js",
    "client.js",
    "series.js",
    "plots.js",
    "charts.js",
    "spending.js",
    "numbers.js",
    "overview.js",
    "samples.js",
    "evaluations.js",
    "page.js",
)
"""In this order, because scripts use those before them."""


class File(NamedTuple):
    """Something that browsers load, compressed with gzip."""

    content: bytes
    media_type: str
    headers: dict[str, str]

    def answer(self, request: Request) -> Response:
        """The content, or 304 if the browser already has it."""
        headers = self.headers | {"Vary": "Accept-Encoding", "X-Content-Type-Options": "nosniff"}
        if "ETag" in headers and has_content(request, headers["ETag"]):
            return Response(status_code=304, headers=headers)
        if accepts_gzip(request):
            return Response(self.content, media_type=self.media_type, headers=headers | {"Content-Encoding": "gzip"})
        return Response(gzip.decompress(self.content), media_type=self.media_type, headers=headers)


def page_routes() -> APIRouter:
    """Serves the page. It is assembled at the first request, so that the allocator starts quickly."""
    router, lock, files = APIRouter(), threading.Lock(), dict[str, File]()

    def answer(request: Request, name: str) -> Response:
        with lock:
            if not files:
                files.update(assemble())
        if name not in files:
            return Response("not this version of plotly.js; reload the page", status_code=404, media_type="text/plain")
        return files[name].answer(request)

    @router.get("/")
    def live_page(request: Request) -> Response:
        """Get the live page's HTML, which contains no data."""
        return answer(request, "index.html")

    @router.get("/plotly-{version}.js")
    def plotly(request: Request, version: str) -> Response:
        """Get the script that draws the live page's charts."""
        return answer(request, f"plotly-{version}.js")

    return router


def assemble() -> dict[str, File]:
    """0.1 MB of HTML and 4.8 MB of plotly.js, whose name changes with its content so that browsers may keep it."""
    folder = resources.files(__name__)
    plotly = _text(_plotly())
    plotly_name = f"plotly-{hashlib.sha256(plotly.encode()).hexdigest()[:16]}.js"
    constants = {
        "CHARTS": [
            asdict(chart) | {"is_of_evaluations": chart.is_of_evaluations, "is_of_rewards": chart.is_of_rewards}
            for chart in CHARTS
        ],
        "PLAN_CHARTS": [asdict(chart) for chart in PLAN_CHARTS],
        "REWARDS": asdict(REWARDS),
        "COST_PARTS": PARTS,
        "RECENT": RECENT_ITERATIONS,
        "PILOT_CAVEAT": PILOT_CAVEAT,
    }
    scripts = [
        *(f"const {name} = {json.dumps(value)};" for name, value in constants.items()),
        *(_text(folder / name) for name in SCRIPTS),
    ]
    parts = {
        "style": "\n".join(_text(folder / name) for name in STYLES),
        "script": '(() => {\n"use strict";\n' + "\n".join(scripts) + "})();\n",
    }
    for name, text in parts.items():  # JavaScript and CSS have other ways to write these
        assert not re.search(r"</(script|style)|<!--", text, re.IGNORECASE), f"{name} would end its own element"
    parts["plotly"] = plotly_name
    parts["reserved"] = "".join(f'<template id="{name}"></template>' for name in _plotly_style_ids(plotly))
    html = re.sub(r"\{\{(\w+)\}\}", lambda match: parts[match[1]], _text(folder / "index.html")).encode()
    headers = {
        "Cache-Control": "no-cache",
        "Content-Security-Policy": _policy(script=parts["script"], style=parts["style"]),
        "Cross-Origin-Opener-Policy": "same-origin",
        "ETag": f'"{hashlib.sha256(html).hexdigest()[:32]}"',
        "Referrer-Policy": "no-referrer",
    }
    for_a_year = {"Cache-Control": "public, max-age=31536000, immutable"}
    return {
        "index.html": File(gzip.compress(html, 9, mtime=0), "text/html", headers),
        plotly_name: File(gzip.compress(plotly.encode(), 9, mtime=0), "text/javascript", for_a_year),
    }


def _plotly() -> Path:
    """plotly.js from the plotly package. Importing the package would load a lot that is not needed here."""
    spec = importlib.util.find_spec("plotly")
    if spec is None or spec.origin is None:
        raise ModuleNotFoundError("plotly is not installed, and the live page's charts need it; install plotly")
    return Path(spec.origin).parent / "package_data" / "plotly.min.js"


def _plotly_style_ids(plotly: str) -> list[str]:
    """IDs of the elements in which plotly.js puts the styles of its maps, unless they exist."""
    return sorted(set(re.findall(r"getElementById\(\"([0-9a-f]{64})\"\)", plotly)))


def _text(file: Traversable) -> str:
    # Browsers hash an element's content after converting all line ends to one character.
    return file.read_text(encoding="utf-8").replace("\r\n", "\n")


def _policy(*, script: str, style: str) -> str:
    """Content-Security-Policy that allows only the page's own scripts and styles.

    'self' means plotly.js, the only script that the allocator serves. Not every browser accepts a hash for a script
    that has an address.

    Empty styles are allowed for plotly.js, which fills an empty style element rule by rule and clears the style
    attributes of its colour bars.
    """
    return "; ".join(
        (
            "default-src 'none'",
            f"script-src 'self' {_hash(script)}",
            f"style-src-elem {_hash(style)} {_hash('')}",
            f"style-src-attr 'unsafe-hashes' {_hash('')}",
            "img-src data:",
            "connect-src 'self'",
            "base-uri 'none'",
            "form-action 'none'",
            "frame-ancestors 'none'",
        )
    )


def _hash(text: str) -> str:
    return f"'sha256-{base64.b64encode(hashlib.sha256(text.encode()).digest()).decode()}'"
