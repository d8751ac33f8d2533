"""The family that a job registers decides its rules, unless a request names another."""

from contextlib import closing

from app_requests import request

from gvm_allocator.app import create_app
from gvm_allocator.service.store import Store
from gvm_api.wire import Rules

JOB, ALLOCATION = "/v1/jobs/sums", {"allocation": {"policy": "gvm_auto"}}


def group_sizes(app, key, **fields):
    asked = {"iteration": 1, "policyVersion": 0, "key": key, "promptIds": list("abcdefgh"), "budget": 8, "seed": 1}
    rules = Rules.model_validate(request(app, "POST", f"{JOB}/rules", json=asked | fields).json())
    return set(rules.first_rounds[:8]) - {0}


def test_the_family_survives_a_restart_a_new_registration_and_a_snapshot(tmp_path):
    with closing(Store(tmp_path / "first.sqlite")) as store:
        app = create_app(store, "secret")
        request(app, "PUT", JOB, json=ALLOCATION | {"family": "rloo"})
        assert group_sizes(app, "registered") == {4}
        assert group_sizes(app, "named", family="raft") == {1}
    with closing(Store(tmp_path / "first.sqlite")) as store:
        app = create_app(store, "secret")
        request(app, "PUT", JOB, json=ALLOCATION)
        assert group_sizes(app, "restarted") == {4}
        snapshot = request(app, "GET", f"{JOB}/snapshot").json()
    with closing(Store(tmp_path / "second.sqlite")) as store:
        app = create_app(store, "secret")
        request(app, "PUT", f"{JOB}/snapshot", json=snapshot)
        assert group_sizes(app, "restored") == {4}
