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
from dataclasses import asdict, dataclass
from importlib import resources
from importlib.resources.abc import Traversable
from pathlib import Path

from fastapi import Request, Response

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


@dataclass(frozen=True, kw_only=True, slots=True)
class Document:
    """What browsers load for the page."""

    html: bytes
    """Compressed with gzip."""

    etag: str
    """ETag of the HTML, including its quotes."""

    policy: str
    """Content-Security-Policy."""

    plotly: bytes
    """plotly.js, compressed with gzip."""

    plotly_name: str
    """Name in its address, which changes with its content."""


class Page:
    """Serves the page. The document is assembled at the first request, so that the allocator starts quickly."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._document: Document | None = None

    def answer(self, request: Request) -> Response:
        """The HTML, or 304 if the browser already has it."""
        document = self._cached_document()
        headers = {
            "Cache-Control": "no-cache",
            "Content-Security-Policy": document.policy,
            "Cross-Origin-Opener-Policy": "same-origin",
            "ETag": document.etag,
            "Referrer-Policy": "no-referrer",
            "Vary": "Accept-Encoding",
            "X-Content-Type-Options": "nosniff",
        }
        if has_content(request, document.etag):
            return Response(status_code=304, headers=headers)
        return _gzip_response(request, document.html, "text/html", headers)

    def script(self, request: Request, name: str) -> Response:
        """plotly.js, which browsers may keep for a year, or 404 if `name` is that of another version."""
        document = self._cached_document()
        if name != document.plotly_name:
            return Response("not this version of plotly.js; reload the page", status_code=404, media_type="text/plain")
        headers = {
            "Cache-Control": "public, max-age=31536000, immutable",
            "Vary": "Accept-Encoding",
            "X-Content-Type-Options": "nosniff",
        }
        return _gzip_response(request, document.plotly, "text/javascript", headers)

    def _cached_document(self) -> Document:
        with self._lock:
            if self._document is None:
                self._document = assemble()
        return self._document


def _gzip_response(request: Request, content: bytes, media_type: str, headers: dict[str, str]) -> Response:
    if accepts_gzip(request):
        return Response(content, media_type=media_type, headers={**headers, "Content-Encoding": "gzip"})
    return Response(gzip.decompress(content), media_type=media_type, headers=headers)


def assemble() -> Document:
    """Assemble the document: 0.1 MB of HTML and 4.8 MB of plotly.js, or a third of that compressed."""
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
    return Document(
        html=gzip.compress(html, 9, mtime=0),
        etag=f'"{hashlib.sha256(html).hexdigest()[:32]}"',
        policy=_policy(script=parts["script"], style=parts["style"]),
        plotly=gzip.compress(plotly.encode(), 9, mtime=0),
        plotly_name=plotly_name,
    )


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
