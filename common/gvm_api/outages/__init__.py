"""The one policy for outages of judges, tools, object stores and the model hub."""

from gvm_api.outages.errors import Transient, as_transient, of_response
from gvm_api.outages.policy import DEADLINE_SECONDS, Outage, OutageError, backoff_seconds

__all__ = ["DEADLINE_SECONDS", "Outage", "OutageError", "Transient", "as_transient", "backoff_seconds", "of_response"]
