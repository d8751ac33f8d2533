"""A real allocator with several clients at once: every sample counts once, also if requests are repeated or lost."""

from pathlib import Path

from benchmarks.allocator_load import measure


def test_no_sample_is_lost_or_counted_twice_with_several_clients(tmp_path: Path) -> None:
    measurement = measure(tmp_path, num_clients=8, num_prompts=200, prompts_per_request=16, num_pages=2, seconds=4.0)
    assert measurement["faults"] == []
    assert measurement["repeated"] > 0
    asked = {route: each["requests"] for route, each in measurement["routes"].items()}
    for what in ("observations", "rules", "plans", "posterior"):
        assert asked[f"POST /v1/jobs/JOB/{what}"] > 0
