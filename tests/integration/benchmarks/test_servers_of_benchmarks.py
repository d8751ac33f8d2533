"""A benchmark whose server cannot start says why."""

import sys
from pathlib import Path

import pytest
from benchmarks.servers import rollout_server

from gvm_api import env
from gvm_api.load import load_job
from gvm_operator.children import containers

pytestmark = pytest.mark.slow


def test_a_server_that_ends_while_starting_shows_its_log(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    variables = [{"name": env.ALLOCATOR_URL, "value": "http://127.0.0.1:1"}]
    dying = {"env": variables, "command": [sys.executable, "-c", "raise SystemExit('out of memory')"]}
    monkeypatch.setattr(containers, "rollout", lambda *_: dying)
    job = load_job(Path(__file__).parents[3] / "examples/arithmetic.yaml")
    with (
        pytest.raises(ChildProcessError, match="ended while starting; its log ends with:\nout of memory"),
        rollout_server(job, tmp_path / "server.log"),
    ):
        pass
