"""Points an agent's clients at the endpoint, whatever keys and addresses the user has exported.

Clients take their URL from variables such as `OPENAI_BASE_URL`. In an episode's process, these hold the episode's own
URL. But the agent's module is imported only once, before any episode, so a client at its top level gets a URL that all
episodes share. The endpoint still knows whose request it is, because each episode's process connects from a loopback
address of its own.

The user's keys stay in their variables, for clients that name a service's URL themselves.
"""

import os
import socket
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from gvm_api.spec.environment import EnvironmentSpec

NO_KEY = "unused"
"""Clients refuse to work without a key, although the endpoint needs none: its URLs are secret."""
GIVEN = "given/"
"""Marks the `base_url` that an agent gets as an argument, as opposed to the URL in the variables."""


class Provider(NamedTuple):
    """How the clients of a provider's interface find their service."""

    url_variables: tuple[str, ...]
    """The provider's own variable, and then those that LangChain and LiteLLM also read."""
    default_url: str
    version: str
    """What these URLs end with. Anthropic's clients add `/v1` themselves."""
    key_variable: str


OPENAI = Provider(
    url_variables=("OPENAI_BASE_URL", "OPENAI_API_BASE"),
    default_url="https://api.openai.com/v1",
    version="/v1",
    key_variable="OPENAI_API_KEY",
)
ANTHROPIC = Provider(
    url_variables=("ANTHROPIC_BASE_URL", "ANTHROPIC_API_URL", "ANTHROPIC_API_BASE"),
    default_url="https://api.anthropic.com",
    version="",
    key_variable="ANTHROPIC_API_KEY",
)


def has_own_service(variables: Mapping[str, str]) -> bool:
    """Whether default clients would reach a service with these variables."""
    names = [name for provider in (OPENAI, ANTHROPIC) for name in (provider.key_variable, *provider.url_variables)]
    return any(variables.get(name) for name in names)


def with_endpoint(variables: Mapping[str, str], shared_url: str) -> dict[str, str]:
    """The variables with which an agent is imported, given those of the learner."""
    routed = {**variables, **_url_variables(shared_url)}
    for provider in (OPENAI, ANTHROPIC):
        routed[provider.key_variable] = variables.get(provider.key_variable) or NO_KEY
    # With any key, openai-agents sends prompts and responses to OpenAI.
    if not variables.get(OPENAI.key_variable) or "OPENAI_AGENTS_DISABLE_TRACING" not in variables:
        routed["OPENAI_AGENTS_DISABLE_TRACING"] = "1"
    for name in ("no_proxy", "NO_PROXY"):  # requests for turns must not leave the machine
        hosts = variables.get(name) or variables.get(name.swapcase())
        routed[name] = f"{hosts},127.0.0.1" if hosts else "127.0.0.1"
    return routed


@contextmanager
def importing(spec: EnvironmentSpec) -> Iterator[None]:
    """The block that imports the user's modules. Afterwards it makes the imports that a first client would make."""
    yield
    if spec.agent:
        for package in sys.modules.keys() & {"openai", "anthropic"}:
            __import__(f"{package}.resources")


def enter_episode(url: str, address: str) -> dict[str, Any]:
    """Send this process's requests to the episode with this URL and address. Returns the agent's keyword arguments."""
    os.environ.update(_url_variables(url))
    endpoint = urlsplit(url)
    _connect_from(address, to=(endpoint.hostname, endpoint.port))
    return {"base_url": f"{url}/{GIVEN}v1", "api_key": NO_KEY, "http_client": None}


def _url_variables(url: str) -> dict[str, str]:
    return {name: url + provider.version for provider in (OPENAI, ANTHROPIC) for name in provider.url_variables}


def _connect_from(address: str, *, to: tuple[str | None, int | None]) -> None:
    """Give this process's connections to one server a source address. All others stay as they are."""
    connect = socket.socket.connect

    def connect_from_address(connection: socket.socket, target: Any) -> None:
        if target == to and connection.getsockname()[1] == 0:
            connection.bind((address, 0))
        connect(connection, target)

    socket.socket.connect = connect_from_address  # type: ignore[method-assign, assignment]  # no client has a hook
