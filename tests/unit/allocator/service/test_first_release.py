"""Clients and databases of release 0.1.0.

Its archive has requests.jsonl: requests to all routes of its allocator, with status and answer.
"""

import contextlib
import json
from pathlib import Path
from typing import Any

import pytest
from app_requests import request
from earlier_releases import FIRST, unpack

from gvm_allocator.app import create_app
from gvm_allocator.service.store import Store
from gvm_api.progress import Progress


def as_before(now: Any, before: Any) -> Any:
    """An answer without the fields that were added since, and with numbers that compare up to rounding."""
    if isinstance(before, dict) and isinstance(now, dict):
        return {key: as_before(now[key], before[key]) for key in before if key in now}
    if isinstance(before, list) and isinstance(now, list) and len(now) == len(before):
        return [as_before(*pair) for pair in zip(now, before, strict=True)]
    if (now, before) == ("gvm_paper", "gvm"):  # today's name, where settings had to be translated
        return before
    return pytest.approx(now, rel=1e-9) if isinstance(now, float) else now


def test_every_request_gets_the_answer_that_it_got_then(store: Store, tmp_path: Path) -> None:
    app = create_app(store, "secret")
    lines = (unpack(FIRST, tmp_path / "release") / "requests.jsonl").read_text().splitlines()
    assert len(lines) == 141
    for number, then in enumerate(map(json.loads, lines), start=1):
        now = request(app, then["method"], then["path"], json=then["body"])
        where = f"line {number}, {then['method']} {then['path']}: {now.text}"
        assert now.status_code == then["status"], where
        if then["answer"] is not None:
            assert as_before(now.json(), then["answer"]) == then["answer"], where


def test_job_that_requests_no_plans_keeps_the_current_defaults(store: Store) -> None:
    app = create_app(store, "secret")
    request(app, "PUT", "/v1/jobs/a", json={"allocation": {"policy": "gvm"}})
    asked = {"iteration": 1, "policyVersion": 0, "key": "rules", "promptIds": ["a", "b"], "budget": 1, "seed": 0}
    assert request(app, "POST", "/v1/jobs/a/rules", json=asked).status_code == 200
    allocation = request(app, "GET", "/v1/jobs/a/snapshot").json()["allocation"]
    assert (allocation["discount"], "discountPer" in allocation) == (0.98, False)


def test_first_release_database_opens_with_all_its_data(tmp_path: Path) -> None:
    run_dir = unpack(FIRST, tmp_path) / "run"
    last = json.loads((run_dir / "metrics.jsonl").read_text().splitlines()[-1])
    with contextlib.closing(Store(run_dir / "allocator.sqlite")) as store:
        app = create_app(store, "secret", run_dir=run_dir)

        def get(path: str) -> Any:
            return request(app, "GET", f"/v1/jobs/golden{path}").raise_for_status().json()

        allocation = get("/snapshot")["allocation"]
        assert [allocation[key] for key in ("policy", "schedule", "discount")] == ["gvm_paper", "two_stage", 0.8]
        assert get("/run")["facts"]["policy"] == "gvm_paper"
        assert 0 < get("/progress")["varianceReduction"] < 0.2
        assert not Progress.model_validate(get("/progress")).is_of("the learner that resumes")
        assert get("/ledger")["numPilot"] == 40 * 4
        assert get("/ledger")["numPilot"] + get("/ledger")["numMain"] >= last["samples_total"]
        assert len(get("/posterior")) == 40
        for iteration in range(1, 6):
            recorded = json.loads((run_dir / f"plans/{iteration:06}.json").read_text())
            assert get(f"/plans/{iteration}/0")["sampleSizes"] == recorded["sample_sizes"]
