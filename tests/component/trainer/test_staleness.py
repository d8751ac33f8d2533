"""What every maxStaleness has to do, with the real loop and the lab's stand-ins."""

import asyncio
import itertools
import json
import time
from contextlib import AsyncExitStack
from pathlib import Path
from types import SimpleNamespace

import pytest
import yaml
from tests.support.lab.stand_ins import run, write_job

from gvm_api.load import load_job
from gvm_runs.directory import RunDirectory
from gvm_tasks.prompts.mixture import unused_prompts
from gvm_trainer import peers
from gvm_trainer.weight_sync.parity import ParityCheck


class KilledError(Exception):
    pass


def nothing(_=None):
    pass


def killing(at):
    updates = itertools.count(1)

    def update():
        if next(updates) == at:
            raise KilledError

    return update


@pytest.mark.parametrize("staleness", [0, 1, 2])
def test_a_run_resumes_without_a_row_whose_turn_has_not_come(tmp_path, staleness):
    file, data = write_job(tmp_path, maxIterations=6, maxStaleness=staleness), tmp_path / "rows.jsonl"
    job, directory = yaml.safe_load(file.read_text()), RunDirectory(tmp_path / "run")
    rows = Path(job["spec"]["dataset"]["path"]).read_text().splitlines(keepends=True)[:200]
    data.write_text("".join(rows))
    job["spec"]["dataset"] |= {"path": str(data), "limit": None}
    file.write_text(yaml.safe_dump(job))
    with pytest.raises(KilledError):
        run(file, directory.path, update=killing(at=6), draw=nothing)
    saved = json.loads((directory.checkpoint(2) / "loop.json").read_text())
    assert (len(saved["sampled"]), len(saved["planned"])) == {0: (0, 0), 1: (1, 0), 2: (0, 2)}[staleness]
    del rows[min(unused_prompts(saved["promptOrder"]))]
    data.write_text("".join(rows))

    run(file, directory.path, update=nothing, draw=nothing)

    assert [line.iteration for line in directory.read_metrics().records] == list(range(7))
    for plan in saved["planned"]:
        drawn = json.loads(directory.plan_file(plan["iteration"]).read_text())
        assert drawn["prompt_ids"] == [choice["id"] for choice in plan["choices"]]


@pytest.mark.parametrize("staleness", [1, 2])
def test_with_overlap_every_sync_is_probed(tmp_path, monkeypatch, staleness):
    """No update can check the servers, because its samples are of an earlier policy."""
    probe, probed = ParityCheck.probe, []

    async def noting(check, groups):
        probed.append(check.client.expected_version)
        await probe(check, groups)

    monkeypatch.setattr(ParityCheck, "probe", noting)
    run(write_job(tmp_path, maxIterations=5, maxStaleness=staleness), tmp_path / "run", update=nothing, draw=nothing)
    assert probed == list(range(6))


@pytest.mark.parametrize(("staleness", "mid_response"), [(0, False), (1, False), (2, True), (5, True)])
def test_only_with_a_lead_do_the_servers_load_in_mid_response(tmp_path, staleness, mid_response):
    file = write_job(tmp_path, maxStaleness=staleness)
    manifest = yaml.safe_load(file.read_text())
    manifest["spec"]["weightSync"] = {"backend": "filesystem"}
    file.write_text(yaml.safe_dump(manifest))
    nowhere = "http://127.0.0.1:1"
    settings = SimpleNamespace(rollout_urls=[nowhere], run_dir=tmp_path, allocator_url=nowhere, allocator_token="t")

    async def connected():
        async with AsyncExitStack() as stack:
            return await peers.connect_to_peers(stack, load_job(file), settings, None, None)

    assert asyncio.run(connected()).sync.mid_response is mid_response


@pytest.mark.parametrize("staleness", [0, 1, 2])
def test_the_servers_unused_time_includes_their_idle_time(tmp_path, staleness):
    file = write_job(tmp_path, maxIterations=6, maxStaleness=staleness)
    run(file, tmp_path / "run", update=nothing, draw=lambda _: time.sleep(0.05))
    for line in RunDirectory(tmp_path / "run").read_metrics().records[1:]:
        assert line.unused_rollout >= line.idle_rollout - 0.01, "they are read one after the other"
