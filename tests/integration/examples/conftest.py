"""The scripts of the example that a test module names as EXAMPLE."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from admission import ApiServer
from example_scripts import run_example

ROOT = Path(__file__).parents[3]


@pytest.fixture(scope="module")
def generate(request: pytest.FixtureRequest) -> Iterator[dict[str, Any]]:
    with run_example(f"{request.module.EXAMPLE}/generate.py") as defined:
        yield defined


@pytest.fixture(scope="module")
def train_policy(request: pytest.FixtureRequest) -> Iterator[dict[str, Any]]:
    with run_example(f"{request.module.EXAMPLE}/train_policy.py") as defined:
        yield defined


@pytest.fixture(scope="module")
def verify(train_policy: dict[str, Any]) -> Any:
    return train_policy["verify"]


@pytest.fixture(scope="session")
def api_server() -> ApiServer:
    """The API server after `kubectl apply -f crds/`."""
    return ApiServer(yaml.safe_load((ROOT / "crds/gvmtrainingjobs.yaml").read_text()))
