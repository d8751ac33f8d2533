"""Keeps a command, or a job of the Python client, in one cluster, even if the current context changes meanwhile."""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from functools import cached_property
from typing import TYPE_CHECKING, Annotated

import typer

if TYPE_CHECKING:
    from gvm_operator.clients.connection import Connection

Namespace = Annotated[
    str | None, typer.Option("--namespace", "-n", help="Namespace. Default: that of the kubeconfig's context.")
]
_KEPT: ContextVar[ClusterChoice] = ContextVar("cluster_choice")


class ClusterChoice:
    """The context that is current when a cluster is first needed."""

    @staticmethod
    def current() -> ClusterChoice:
        """The one that is being `kept`, or else a new one."""
        return _KEPT.get(None) or ClusterChoice()

    @cached_property
    def connection(self) -> Connection:
        """Raises ValueError without a usable kubeconfig."""
        # Imported here, so that commands on local runs do not have to wait for the Kubernetes client.
        from gvm_operator.clients.cluster import connect_as_user

        return connect_as_user()

    @contextmanager
    def kept(self) -> Iterator[None]:
        """Make it the `current` one inside the block."""
        with _KEPT.set(self):
            yield
