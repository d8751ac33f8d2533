"""Shared test setup: golden files, Prometheus, Hypothesis without deadlines, and the final summary."""

import contextlib
import functools
import gc
import os
import ssl
import tempfile
import threading
from collections.abc import Callable, Iterator
from importlib.metadata import version
from pathlib import Path
from socketserver import BaseServer
from typing import Any

import pytest
import warm_python
from cpu_time import CpuTime
from flaky_hub import data_hub, empty_hub
from hypothesis import HealthCheck, settings
from needed import HAS_PROMETHEUS, NO_PROMETHEUS
from no_drawing import skip_rendering
from prometheus_server import PrometheusServer, running_prometheus
from required_servers import pytest_runtest_makereport
from session_end import pytest_configure, pytest_sessionfinish, pytest_terminal_summary
from xdist.scheduler import LoadScopeScheduling

from gvm_cli.run.ports import free_ports

__all__ = [
    "data_hub",
    "empty_hub",
    "pytest_configure",
    "pytest_runtest_makereport",
    "pytest_sessionfinish",
    "pytest_terminal_summary",
]

pytest.register_assert_rewrite("advised_displays", "real_runs")

# Several tests run at a time, and processes of theirs. With more threads than cores, OpenMP's would mostly spin while
# they wait for each other.
os.environ.setdefault("OMP_NUM_THREADS", "1")
# Kubernetes, kubectl and Helm are written in Go, and with their small heaps they would often collect garbage.
os.environ.setdefault("GOGC", "400")
# A dry run starts processes and asks the hub. Tests that are about it use the fixture `dry_runs`.
os.environ["GVM_STATIC_CHECKS"] = "1"
# Runs remember the address of their live page there.
os.environ["XDG_STATE_HOME"] = str(Path(tempfile.gettempdir()) / f"gvm-tests-state-{os.getuid()}")

_STARTUP = str(Path(__file__).parent / "support/startup")
os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, [os.environ.get("PYTHONPATH"), _STARTUP]))
gc.set_threshold(50_000)  # as there

# A busy machine is no fault of the code under test, and the same code gives the same result each time. To search for
# new counterexamples, run pytest --hypothesis-profile searching.
settings.register_profile("searching", deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.register_profile("repeatable", settings.get_profile("searching"), derandomize=True)
settings.load_profile("repeatable")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--update-golden", action="store_true", help="Rewrite tests/golden from what the code gives now.")
    parser.addoption("--cpu-time", type=int, metavar="N", help="List the N files with the most CPU time (0 for all).")


def pytest_sessionstart(session: pytest.Session) -> None:
    if (num_files := session.config.getoption("--cpu-time")) is not None:
        session.config.pluginmanager.register(CpuTime(num_files))


def pytest_collection_finish() -> None:
    """Modules and tests stay until the end, so the garbage collector need not look at them again."""
    gc.freeze()


@pytest.fixture(scope="session", autouse=True)
def _certificates_read_once() -> Iterator[None]:
    """Every new httpx client reads all trusted certificates, which takes longer than most tests."""
    create = ssl.create_default_context
    of_file = functools.cache(create)

    def create_or_reuse(*purpose: Any, **sources: Any) -> ssl.SSLContext:
        return of_file(**sources) if not purpose and sources.keys() == {"cafile"} else create(*purpose, **sources)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(ssl, "create_default_context", create_or_reuse)
        yield


@pytest.fixture(scope="session", autouse=True)
def _options_not_inherited() -> None:
    """A pytest that a test starts does not know the options of this file."""
    os.environ.pop("PYTEST_ADDOPTS", None)


@pytest.fixture(scope="session", autouse=True)
def _warm_python() -> Iterator[None]:
    with warm_python.available():
        yield


class _ByFile(LoadScopeScheduling):  # type: ignore[misc]  # ships no types
    """A file's tests stay together, because they share what they set up. Two folders share a cluster and a run."""

    def _split_scope(self, nodeid: str) -> str:
        file = nodeid.partition("::")[0]
        folder = file.rpartition("/")[0]
        return folder if folder in ("tests/cluster", "tests/smoke") else file


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config: pytest.Config, log: Any) -> _ByFile:
    return _ByFile(config, log)


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_auto_num_workers() -> int:
    """One more than there are cores, because tests wait for processes."""
    return (os.cpu_count() or 1) + 1


@pytest.fixture
def golden(request: pytest.FixtureRequest) -> Callable[[str, str], None]:
    """Compares a text with tests/golden/NAME, apart from our version, or rewrites the file with --update-golden."""
    folder = Path(__file__).parent / "golden"

    def check(name: str, text: str) -> None:
        path, text = folder / name, text.replace(version("gvm-operator"), "VERSION")
        if request.config.getoption("--update-golden"):
            path.write_text(text, encoding="utf-8")
        assert path.exists(), f"{path} is missing; run pytest --update-golden"
        assert text == path.read_text(encoding="utf-8"), f"{path} differs; if it should, run pytest --update-golden"

    return check


@pytest.fixture
def dry_runs(monkeypatch: pytest.MonkeyPatch) -> None:
    """Commands try their jobs as they do for users, but without the hub, and with time for a busy machine."""
    from gvm_checks.dry_run import starting as dry_run

    read = dry_run.from_line

    def with_time(line: bytes) -> object:
        return said._replace(seconds=600) if isinstance(said := read(line), dry_run.Note) else said

    monkeypatch.setattr(dry_run, "from_line", with_time)
    monkeypatch.setattr(dry_run, "STEP_SECONDS", 600)
    monkeypatch.delenv("GVM_STATIC_CHECKS")
    monkeypatch.setenv("HF_HUB_OFFLINE", "1")


@pytest.fixture
def no_drawing(monkeypatch: pytest.MonkeyPatch) -> None:
    """Reports and comparisons have empty pictures."""
    skip_rendering(monkeypatch.setattr)


@pytest.fixture
def free_port() -> int:
    """A TCP port of the loopback that nobody listens on now."""
    return free_ports(1)[0]


@pytest.fixture
def serve() -> Iterator[Callable[[Any], Any]]:
    """Serves with a `socketserver` until the test's end, and returns it."""
    served: list[tuple[BaseServer, threading.Thread]] = []

    def start(server: BaseServer) -> BaseServer:
        thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
        thread.start()
        served.append((server, thread))
        return server

    yield start
    for server, thread in served:
        server.shutdown()
        server.server_close()
        thread.join()


@pytest.fixture(scope="session")
def run_prometheus() -> Callable[..., contextlib.AbstractContextManager[PrometheusServer]]:
    """Runs a Prometheus that scrapes every second: `with run_prometheus(folder, scrape_configs) as server`."""
    if not HAS_PROMETHEUS:
        pytest.skip(NO_PROMETHEUS)
    return running_prometheus
