"""The real allocator and client on a simulated clock, at a quarter of the size that the benchmark reports."""

from benchmarks.scale import idle


def test_with_a_thousand_samples_each_servers_stay_busy_through_long_responses_and_later_rounds() -> None:
    found = idle.measure("gvm", num_prompts=256, num_servers=2, seed=0)
    assert found["samples"] > 4 * 256, "there were rounds after the first"
    assert 0 <= found["idle_percent"] < found["unused_percent"] < 10
