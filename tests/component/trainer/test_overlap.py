"""Sampling and training at once (maxStaleness): whole runs of the loop, the E-step, the M-step and the allocator
around pools whose policy is a number, which only equal runs have in common.

| case | what must hold |
|---|---|
| sampling is slower than training, or faster | the same samples and updates |
| killed between checkpoints and run again | likewise, and the ledger has every sample once |
| sampling is still going on after training | the new weights are on their way already |
| maxStaleness 0 | nothing overlaps, and no file is written on the event loop |
| maxStaleness above 1 | after a kill the open plans are drawn again, and counted once |
"""

import asyncio
import gc
import json
import threading
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import pyarrow.parquet as pq
import pytest
import yaml
from tests.support.lab.stand_ins import run, write_job

from gvm_api.iteration import IterationRecord, read_record
from gvm_trainer.checkpoints import Checkpoints
from gvm_trainer.records.run_writer import Records

SLOW = 0.05


class KilledError(Exception):
    pass


def pause(_: object = None) -> None:
    time.sleep(SLOW)


def at_once(_: object = None) -> None:
    pass


def killing(at: int) -> Callable[[], None]:
    """Updates, of which one is the last."""
    left = iter(range(at))

    def update() -> None:
        if next(left, None) is None:
            raise KilledError

    return update


def lines(run_dir: Path) -> list[IterationRecord]:
    records = [read_record(line) for line in (run_dir / "metrics.jsonl").read_text().splitlines()]
    return [record for record in records if record is not None]


def without_times(record: IterationRecord) -> dict[str, Any]:
    """What two runs have in common that are equal."""
    times = {"seconds", "time", "elapsed_seconds", "samples_per_second", "tokens_per_second", "sync_seconds"}
    shares = {"idle_rollout", "idle_learner", "unused_rollout", "stage_fractions", "learner_tokens_per_second"}
    return {name: value for name, value in record.figures().items() if name not in times | shares}


def test_result_is_independent_of_stage_timing_and_of_a_kill(tmp_path: Path) -> None:
    file = write_job(tmp_path, maxIterations=5, maxStaleness=1)
    whole, killed = tmp_path / "whole", tmp_path / "killed"
    policy = run(file, whole, update=at_once, draw=pause)
    with pytest.raises(KilledError):
        run(file, killed, update=killing(at=7), draw=at_once)
    assert (killed / "checkpoints/iteration-000002").exists()
    assert run(file, killed, update=pause, draw=at_once) == policy
    assert [without_times(line) for line in lines(killed)] == [without_times(line) for line in lines(whole)]
    assert [line.staleness for line in lines(whole)] == [None, 0, 1, 1, 1, 1]
    assert all(2 <= (line.token_age_mean or 0) <= 3 for line in lines(whole)[2:])
    for run_dir in (whole, killed):
        state = json.loads((run_dir / "checkpoints/iteration-000005/loop.json").read_text())
        counted = state["allocator"]["state"]["totals"]
        assert counted["numMain"] == lines(run_dir)[-1].samples_total


def test_new_weights_are_sent_while_the_servers_still_sample_and_loaded_afterwards(tmp_path: Path) -> None:
    events: list[str] = []
    is_sent = threading.Event()

    def send() -> None:
        events.append("sent")
        if "trained" in events:
            is_sent.set()

    def draw(_: int) -> None:
        if "drawn" in events:  # the second iteration's samples, which take longer than training and sending
            assert is_sent.wait(60)
        events.append("drawn")

    file = write_job(tmp_path, policy="uniform", maxIterations=2, maxStaleness=1)
    train, load = (partial(events.append, event) for event in ("trained", "loaded"))
    run(file, tmp_path / "run", update=train, draw=draw, send=send, load=load)
    before, first, last = "sent loaded drawn", "trained trained sent drawn loaded", "trained trained sent loaded"
    assert " ".join(events) == f"{before} {first} {last}"


def test_without_staleness_each_stage_waits_for_the_one_before(tmp_path: Path) -> None:
    events: list[str] = []

    def happening(event: str) -> Callable[..., None]:
        def happen(*_: object) -> None:
            pause()
            events.append(event)

        return happen

    file = write_job(tmp_path, policy="uniform", maxIterations=2, maxStaleness=0, promptsPerIteration=40)
    run(file, tmp_path / "run", update=happening("trained"), draw=happening("drawn"), load=happening("loaded"))
    assert events == ["loaded", *["drawn", "trained", "trained", "loaded"] * 2]


@pytest.mark.parametrize(("before_training", "evaluated"), [(True, [0, 2]), (False, [2])])
def test_the_initial_model_is_evaluated_on_request(tmp_path: Path, before_training: bool, evaluated: list[int]) -> None:
    file = write_job(tmp_path, maxIterations=2)
    job = yaml.safe_load(file.read_text())
    held_out = {"name": "heldout", "path": job["spec"]["dataset"]["path"], "limit": 4}
    job["spec"]["evaluation"] = {"beforeTraining": before_training, "datasets": [held_out]}
    file.write_text(yaml.safe_dump(job))
    run(file, tmp_path / "run", update=at_once, draw=at_once)
    assert [line.iteration for line in lines(tmp_path / "run") if line.eval] == evaluated


def test_samples_and_checkpoints_are_not_written_on_the_event_loop(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It sends the heartbeats, and a large checkpoint takes minutes."""
    on_the_loop: dict[str, bool] = {}

    def watched(write: Callable[..., object]) -> Callable[..., object]:
        def call(*arguments: object) -> object:
            on_the_loop[write.__name__] = asyncio._get_running_loop() is not None
            return write(*arguments)

        return call

    monkeypatch.setattr(Checkpoints, "save", watched(Checkpoints.save))
    monkeypatch.setattr(Records, "write_samples", watched(Records.write_samples))
    run(write_job(tmp_path, maxIterations=1), tmp_path / "run", update=at_once, draw=at_once)
    assert on_the_loop == {"save": False, "write_samples": False}


def trained_prompts(run_dir: Path) -> list[list[str]]:
    return [pq.read_table(each)["prompt_id"].to_pylist() for each in sorted(run_dir.glob("samples/*.parquet"))]


def ledger(run_dir: Path, iteration: int) -> dict[str, Any]:
    state = json.loads((run_dir / f"checkpoints/iteration-{iteration:06d}/loop.json").read_text())
    totals: dict[str, Any] = state["allocator"]["state"]["totals"]
    return totals


@pytest.mark.parametrize("policy", ["uniform", "gvm_auto"])
def test_with_a_lead_a_killed_run_counts_each_sample_once_and_skips_no_prompt(tmp_path: Path, policy: str) -> None:
    """The lead is longer than the four iterations that the ledger remembers otherwise."""
    file = write_job(tmp_path, policy=policy, maxIterations=9, maxStaleness=5)
    job = yaml.safe_load(file.read_text())
    job["spec"]["allocation"]["samplesPerPrompt"] = 1 if policy == "uniform" else 0.5
    file.write_text(yaml.safe_dump(job))
    run_dir = tmp_path / "killed"
    with pytest.raises(KilledError):
        run(file, run_dir, update=killing(at=5), draw=at_once)
    saved = json.loads((run_dir / "checkpoints/iteration-000002/loop.json").read_text())["planned"]
    assert [batch["iteration"] for batch in saved] == [3, 4, 5, 6, 7]
    run(file, run_dir, update=at_once, draw=at_once)
    planned = [[choice["id"] for choice in plan["choices"] for _ in range(choice["size"])] for plan in saved]
    assert trained_prompts(run_dir)[2:7] == planned
    records, totals = lines(run_dir)[1:], ledger(run_dir, 9)
    assert [line.staleness for line in records] == [0, 1, 0, 1, 2, 3, 4, 5, 5]
    assert totals["numMain"] == records[-1].samples_total == sum(map(len, trained_prompts(run_dir)))
    per_iteration = 16 * job["spec"]["allocation"]["samplesPerPrompt"]
    assert totals["budget"] == 9 * per_iteration
    assert all(abs(len(prompts) - per_iteration) <= 2 for prompts in trained_prompts(run_dir))
    if policy == "uniform":
        run(write_job(tmp_path, policy=policy, maxIterations=9), tmp_path / "in turns", update=at_once, draw=at_once)
        assert trained_prompts(run_dir) == trained_prompts(tmp_path / "in turns")


def test_a_checkpoint_with_samples_drawn_ahead_resumes_with_a_lead(tmp_path: Path) -> None:
    """Until 0.12.0, every maxStaleness above 0 wrote such checkpoints."""
    file, run_dir = write_job(tmp_path, maxIterations=6, maxStaleness=1), tmp_path / "run"
    with pytest.raises(KilledError):
        run(file, run_dir, update=killing(at=5), draw=at_once)
    run(write_job(tmp_path, maxIterations=6, maxStaleness=2), run_dir, update=at_once, draw=at_once)
    assert [line.staleness for line in lines(run_dir)[1:]] == [0, 1, 1, 1, 2, 2]
    assert ledger(run_dir, 6)["numMain"] == lines(run_dir)[-1].samples_total


@pytest.mark.parametrize("staleness", [0, 1])
def test_full_garbage_collections_happen_while_the_servers_sample(tmp_path: Path, staleness: int) -> None:
    usual, in_sampling, in_syncs = gc.get_threshold(), set(), []
    run(
        write_job(tmp_path, policy="uniform", maxIterations=3, maxStaleness=staleness),
        tmp_path / "run",
        update=lambda: None,
        draw=lambda _: in_sampling.add(gc.get_threshold()),
        load=lambda: in_syncs.append(gc.get_threshold()),
    )
    assert (in_sampling, gc.get_threshold()) == ({usual}, usual)
    assert in_syncs[-1][2] > 10**6
