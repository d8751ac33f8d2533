"""Points an agent's clients at the endpoint. It runs in the worker processes."""

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

from gvm_api.spec.environment import EnvironmentSpec


def with_endpoint(variables: dict[str, str], _: str) -> dict[str, str]:
    """The variables of an agent's processes."""
    return variables


@contextmanager
def importing(spec: EnvironmentSpec) -> Iterator[None]:
    """The block that imports the user's modules."""
    # With any key, also that of an episode, openai-agents sends prompts and responses to OpenAI.
    if spec.agent and (_sets_variables() or "OPENAI_AGENTS_DISABLE_TRACING" not in os.environ):
        os.environ["OPENAI_AGENTS_DISABLE_TRACING"] = "1"
    yield
    if (openai := sys.modules.get("openai")) is not None:
        with suppress(Exception):  # it only saves each worker the imports that a first client makes
            openai.OpenAI(base_url="http://127.0.0.1", api_key="unset").chat.completions  # noqa: B018
    for name in ("no_proxy", "NO_PROXY"):  # requests for turns must not leave the machine
        hosts = os.environ.get(name) or os.environ.get(name.swapcase())
        os.environ[name] = f"{hosts},127.0.0.1" if hosts else "127.0.0.1"


def enter_episode(url: str, key: str) -> dict[str, Any]:
    """Send this process's requests to its episode. Returns the keyword arguments for the agent."""
    if _sets_variables():
        os.environ.update(OPENAI_BASE_URL=url, OPENAI_API_KEY=key)
    return {"base_url": url, "api_key": key, "http_client": None}


def _sets_variables() -> bool:
    """Whether the OpenAI client's environment variables are unset, so they can point to the episode's endpoint."""
    return not {"OPENAI_BASE_URL", "OPENAI_API_KEY"} & os.environ.keys()
