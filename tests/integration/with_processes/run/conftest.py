"""No test of local runs leaves a process."""

from collections.abc import Iterator

import psutil
import pytest

from gvm_cli.run import processes


@pytest.fixture(autouse=True)
def nobody_is_left() -> Iterator[None]:
    before = {p.pid for p in psutil.Process().children(recursive=True)}
    yield
    left = [p for p in psutil.Process().children(recursive=True) if p.pid not in before and processes.is_running(p)]
    assert left == []
