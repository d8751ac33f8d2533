"""What `make test-newest` says about the bounds in pyproject.toml."""

from tools.newest_versions import excluded


def test_only_releases_beyond_the_extras_bounds_are_named():
    pins = ["transformers==5.19.0", "trl==99.0.0", "vllm==99.0.0", "kernels==99.0.0"]
    assert excluded(pins) == ["trl==99.0.0", "vllm==99.0.0"]
