"""How samples are divided among servers, and which server a request goes to."""

import pytest
from rollout_servers import A, B, Servers, assert_each_once, open_client, requests_for, sample

from gvm_trainer.rollouts.messages import SamplingParams
from gvm_trainer.rollouts.servers import Fleet, RolloutError


def test_every_request_is_answered_once_with_the_rollout_of_its_own_seed() -> None:
    requests = requests_for("p", 20, seed=100) + requests_for("q", 3, seed=900)

    completions = sample(open_client(Servers()), requests)

    assert_each_once(completions, requests)
    assert {tuple(c.logprobs) for c in completions} == {(-0.5, -0.25)}
    assert all(c.policy_version == -1 for c in completions)


def test_evaluation_draws_from_a_distribution_of_its_own() -> None:
    servers = Servers()

    sample(open_client(servers, [A]), requests_for("p", 3), SamplingParams(max_tokens=5, temperature=0.0))
    sample(open_client(servers, [A], temperature=0.8, top_p=0.9), requests_for("p", 3))

    asked = [(body["max_tokens"], body["temperature"], body["top_p"]) for body in servers.bodies["a"]]
    assert asked == [(5, 0.0, 1.0), (8, 0.8, 0.9)]


def test_duplicate_requests_are_each_answered() -> None:
    twice = requests_for("p", 2) * 2

    assert_each_once(sample(open_client(Servers()), twice), twice)


def test_no_requests_give_no_completions() -> None:
    assert sample(open_client(Servers()), []) == []


@pytest.mark.parametrize(("concurrency", "most"), [(20, 20), (8, 8)])
def test_a_server_never_holds_more_samples_than_allowed(concurrency: int, most: int) -> None:
    servers = Servers()

    sample(open_client(servers, concurrency=concurrency), requests_for("p", 200))

    assert servers.most_in_flight == {"a": most, "b": most}


def test_samples_are_spread_evenly_and_a_server_without_enough_room_is_skipped() -> None:
    fleet = Fleet(concurrency=100, cool_down_seconds=1, outage_seconds=10)
    fleet.update([A, B])

    picked = [fleet.pick_room(16, 120) for _ in range(2)]
    a, b = (server for server, _ in picked if server)  # type: ignore[misc]

    assert [(a.url, a.num_samples), (b.url, b.num_samples)] == [(A, 60), (B, 60)]
    fleet.pick_room(16, 25)
    fleet.pick_room(16, 25)
    assert (a.num_samples, b.num_samples) == (76, 76)
    fleet.release(a, 1)
    assert fleet.pick_room(26, 200) is None
    assert fleet.pick_room(16, 200) == (a, 25)


def test_a_failed_server_is_tried_with_few_samples() -> None:
    now = 0.0
    fleet = Fleet(concurrency=100, cool_down_seconds=1, outage_seconds=60, clock=lambda: now)
    fleet.update([A])
    server, num = fleet.pick_room(16, 200) or pytest.fail("no room")
    assert num == 100

    fleet.record_failure(server, "refused")
    fleet.release(server, num)
    assert fleet.pick_room(16, 200) is None
    now = 1.0
    assert fleet.pick_room(16, 200) == (server, 16)
    assert fleet.pick_room(16, 200) is None


def test_an_outage_is_not_final_while_a_server_is_being_tried() -> None:
    now = 0.0
    fleet = Fleet(concurrency=100, cool_down_seconds=1, outage_seconds=60, clock=lambda: now)
    fleet.update([A])
    fleet.record_failure(fleet.pick_room(1, 1)[0], "refused")
    fleet.release(fleet.worst() or pytest.fail("no server"), 1)
    now = 1.0
    server, num = fleet.pick_room(16, 16) or pytest.fail("no room")

    now = 100.0  # a long response
    fleet.seconds_to_wait()
    fleet.record_failure(server, "ReadTimeout")
    fleet.release(server, num)

    with pytest.raises(RolloutError, match=r"sampling has been waiting for a rollout server for 100 s .*ReadTimeout"):
        fleet.seconds_to_wait()


def test_a_call_for_one_server_goes_there_although_another_has_more_room() -> None:
    fleet = Fleet(concurrency=64, cool_down_seconds=1, outage_seconds=10)
    fleet.update([A, B])

    picked = [fleet.pick_room(8, 8, url=url)[0].url for url in (A, A, None)]

    assert picked == [A, A, B]


def test_failed_server_cools_down_then_gets_one_request_at_a_time() -> None:
    now = 0.0
    fleet = Fleet(concurrency=64, cool_down_seconds=1, outage_seconds=60, clock=lambda: now)
    fleet.update([A])
    server, _ = fleet.pick_room(8, 8)

    fleet.record_failure(server, "refused")
    fleet.record_failure(server, "refused")  # in flight when it broke: the same failure
    fleet.release(server, 8)

    assert fleet.pick_room(8, 8) is None
    assert fleet.seconds_to_wait() == 1.0
    now = 1.0
    assert fleet.pick_room(8, 8) == (server, 8)
    assert fleet.pick_room(8, 8) is None
    fleet.record_failure(server, "refused")
    assert fleet.seconds_to_wait() == 2.0
    fleet.record_success(server)
    assert fleet.pick_room(8, 8) == (server, 8)
