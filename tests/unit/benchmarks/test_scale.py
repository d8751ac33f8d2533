"""The order of sampling on a simulated clock, at a quarter of the size that docs/results.md reports."""

from benchmarks.scale import idle


def test_putting_off_prompts_with_short_responses_keeps_servers_busy_and_draws_the_same() -> None:
    plain, ordered = (idle.measure(design, 256, 8, seed=0) for design in ("uniform-in-order", "uniform"))
    assert plain["samples"] == ordered["samples"] == 2048
    assert ordered["idle_percent"] < min(10, plain["idle_percent"])
    assert ordered["unused_percent"] < 0.8 * plain["unused_percent"]
