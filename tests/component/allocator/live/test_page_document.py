"""The live page loads no external resources, and its content security policy lists all inline code."""

import base64
import gzip
import hashlib
import re
import subprocess
import sys
from pathlib import Path

import pytest

from gvm_allocator.live import page
from gvm_allocator.live.page import File, assemble
from gvm_cli.drawing import plots

Document = dict[str, File]
FOLDER = Path(page.__file__).parent


@pytest.fixture(scope="module")
def document() -> Document:
    return assemble()


@pytest.fixture(scope="module")
def html(document: Document) -> str:
    return gzip.decompress(document["index.html"].content).decode()


def policy(document: Document) -> str:
    return document["index.html"].headers["Content-Security-Policy"]


def directives(document: Document) -> dict[str, set[str]]:
    parts = [part.split() for part in policy(document).split("; ")]
    return {name: set(values) for name, *values in parts}


def hashed(text: str) -> str:
    return f"'sha256-{base64.b64encode(hashlib.sha256(text.encode()).digest()).decode()}'"


def test_content_security_policy_allows_only_hashed_scripts_and_styles(document: Document, html: str) -> None:
    allowed = directives(document)
    (script,) = re.findall(r"<script>(.*?)</script>", html, re.DOTALL)
    assert allowed["script-src"] == {"'self'", hashed(script)}
    style_hashes = {hashed(text) for text in re.findall(r"<style>(.*?)</style>", html, re.DOTALL)}
    assert allowed["style-src-elem"] == {*style_hashes, hashed("")}
    assert allowed["default-src"] == {"'none'"}
    assert allowed["connect-src"] == {"'self'"}
    assert allowed["img-src"] == {"data:"}
    assert allowed["frame-ancestors"] == allowed["base-uri"] == allowed["form-action"] == {"'none'"}
    assert "unsafe-inline" not in policy(document)
    assert "http" not in policy(document)


def test_the_document_asks_only_for_plotly_and_has_no_inline_handlers(document: Document, html: str) -> None:
    without_scripts = re.sub(r"<(script|style)>.*?</\1>", "", html, flags=re.DOTALL)
    assert "{{" not in without_scripts
    addresses = re.findall(r"(?:src|href|action)=\"([^\"]*)\"", without_scripts)
    assert len(addresses) > 5
    (plotly_name,) = document.keys() - {"index.html"}
    assert [address for address in addresses if not address.startswith(("#", "data:"))] == [plotly_name]
    assert not re.search(r"\son\w+=", without_scripts)
    assert not re.search(r"\sstyle=", without_scripts)


def test_the_same_files_give_the_same_document(document: Document) -> None:
    assert assemble() == document


def test_every_file_of_the_folder_is_in_the_document() -> None:
    files = {path.name for path in FOLDER.iterdir() if path.suffix in (".css", ".js")}
    assert files == {*page.STYLES, *page.SCRIPTS}


def test_page_scripts_never_inject_html() -> None:
    for name in page.SCRIPTS:
        text = (FOLDER / name).read_text(encoding="utf-8")
        assert not re.search(r"innerHTML|outerHTML|insertAdjacentHTML|document\.write|\beval\(|new Function", text), (
            name
        )


def test_the_page_and_the_report_have_the_same_colours() -> None:
    light, dark = (FOLDER / "page.css").read_text(encoding="utf-8").split("prefers-color-scheme: dark", 1)
    in_light = re.findall(r"--series-(\d+): (#\w{6});", light)
    in_dark = re.findall(r"--series-(\d+): (#\w{6});", dark.split("}", 1)[0])
    becomes = dict(re.findall(r"--c(\w{6}): (#\w{6});", plots.css_variables(dark=True)))
    assert in_light == [(str(at), plots.SERIES[at]) for at in range(len(plots.SERIES))]
    assert in_dark == [(str(at), becomes[plots.SERIES[at].removeprefix("#")]) for at in range(len(plots.SERIES))]


def test_the_allocator_starts_without_loading_plotly_or_making_the_document() -> None:
    code = (
        "import sys, pathlib\n"
        "from gvm_allocator.app import create_app\n"
        "from gvm_allocator.service.store import Store\n"
        "create_app(Store(pathlib.Path(sys.argv[1])), 'secret')\n"
        "print('plotly' in sys.modules)"
    )
    done = subprocess.run([sys.executable, "-c", code, ":memory:"], capture_output=True, text=True, check=True)
    assert done.stdout == "False\n"
