"""The real client on a simulated clock, at a quarter of the size that the benchmark reports."""

from functools import cache

import pytest
from benchmarks.scale import idle

from gvm_api.iteration import IterationRecord
from gvm_api.spec import JobSpec
from gvm_cli.report.balance import Size, seconds_with

pytestmark = pytest.mark.slow


def test_with_a_thousand_samples_each_servers_stay_busy_through_long_responses() -> None:
    measurement = idle.measure(num_prompts=256, num_servers=2, seed=0)
    assert 0 <= measurement["idle_percent"] < measurement["unused_percent"] < 10


@cache
def with_512_samples(num_servers: int, **server: int) -> dict[str, float]:
    return idle.measure(num_prompts=64, num_servers=num_servers, seed=0, **server)


@pytest.mark.parametrize("server", [{}, {"cache_blocks": 10**6}], ids=["a cache that fills", "an oversized cache"])
def test_the_recorded_unused_time_counts_stragglers(server: dict[str, int]) -> None:
    measurement = with_512_samples(4, **server)
    assert measurement["unused_percent"] > measurement["idle_percent"] + 10
    assert measurement["unused_percent"] <= measurement["shown_percent"] < measurement["unused_percent"] + 4


@pytest.mark.parametrize(("now", "then"), [(2, 4), (4, 2)])
def test_report_predicts_the_time_with_another_number_of_servers(now: int, then: int) -> None:
    measurement = with_512_samples(now)
    seconds = dict.fromkeys(("main", "total"), measurement["seconds"])
    line = IterationRecord(
        iteration=1, seconds=seconds, idle_rollout=0, unused_rollout=measurement["shown_percent"] / 100
    )
    spec = JobSpec.model_validate({"model": {"path": "m"}, "dataset": {"path": "d"}})
    foretold = seconds_with(line, spec, Size(now, 1, 1), Size(then, 1, 1))
    assert foretold == pytest.approx(with_512_samples(then)["seconds"], rel=0.1)
