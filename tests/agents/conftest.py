"""The tests of real agent frameworks. `make test-agents` installs them apart, and names that folder in a variable."""

import os
import socket
from pathlib import Path

import pytest

from gvm_tasks.environments.routing import ANTHROPIC, OPENAI

TELEMETRY_OFF = {
    "LANGSMITH_TRACING": "false",
    "LITELLM_LOCAL_MODEL_COST_MAP": "True",
    "LITELLM_LOCAL_ANTHROPIC_BETA_HEADERS": "True",
    "HF_HUB_DISABLE_TELEMETRY": "1",
    "OTEL_SDK_DISABLED": "true",
}


@pytest.fixture(scope="module", autouse=True)
def frameworks():
    """The variables of a user who has exported keys. Their services' URLs lead to a port of ours that refuses all."""
    if "GVM_TEST_FRAMEWORKS" not in os.environ:
        pytest.skip("the frameworks are not installed; run make test-agents")
    with pytest.MonkeyPatch.context() as patch, socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        for name, value in TELEMETRY_OFF.items():
            patch.setenv(name, value)
        for provider in (OPENAI, ANTHROPIC):
            patch.setenv(provider.key_variable, "a-made-up-key")
            patch.setenv(provider.url_variables[0], f"http://127.0.0.1:{closed.getsockname()[1]}")
        patch.syspath_prepend(Path(__file__).parent)
        patch.setenv("PYTHONPATH", str(Path(__file__).parent), prepend=os.pathsep)
        yield
