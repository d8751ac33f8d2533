"""The official client's transport to one context, which keeps its credentials until they expire or are refused."""

import logging
import sys
import threading
from typing import Any

import urllib3
from kubernetes import client
from kubernetes.client.rest import RESTClientObject, RESTResponse

from gvm_operator.clients.kubeconfig import Context, as_invalid
from gvm_operator.clients.login import Login, PluginError, log_in

logger = logging.getLogger(__name__)

_DEEPEST_OBJECT = 10_000
"""Levels of nesting that the API server accepts in fields without a schema."""
_MOST_SOCKETS = 32


class Connection(client.ApiClient):  # type: ignore[misc]  # the client has no type hints
    """Logs in with its first request. Requests raise what `log_in` raises. `close` only closes the sockets."""

    rest_client: RESTClientObject

    def __init__(self, context: Context, retries: urllib3.Retry) -> None:
        super().__init__(client.Configuration(host=context.server, proxy=""))
        self.context, self._retries = context, retries
        self._login: Login | None = None
        self._lock, self._is_plugin_working = threading.Lock(), False
        # One deeply nested job must not make a whole listing or watch unreadable. Validation then refuses that job.
        sys.setrecursionlimit(max(sys.getrecursionlimit(), 3 * _DEEPEST_OBJECT))

    def login(self, *, refused: Login | None = None) -> Login:
        """The current credentials. They are renewed if they have expired, or are the `refused` ones."""
        with self._lock:
            if self._login is None or self._login is refused or self._login.has_expired:
                self._login = None
                login = self._log_in()
                self.rest_client.close()
                self.rest_client, self._login = self._transport(login), login
            return self._login

    def call_api(self, method: str, url: str, header_params: Any = None, *others: Any, **options: Any) -> RESTResponse:
        """Send a request. If its credentials are refused, renew them and send it once more."""

        def send(login: Login) -> RESTResponse:
            headers = urllib3.HTTPHeaderDict(header_params)
            headers.extend((name, value.encode().decode("latin-1")) for name, value in login.headers())  # as UTF-8
            return super(Connection, self).call_api(method, url, headers, *others, **options)

        response = send(login := self.login())
        if response.status == 401:
            response.read()
            return send(self.login(refused=login))
        return response

    def _log_in(self) -> Login:
        was_working, self._is_plugin_working = self._is_plugin_working, False
        try:
            login = log_in(self.context)
        except PluginError as error:
            if was_working:  # a wait goes on, but may need the user to log in again
                logger.warning("%s", error)
            raise
        self._is_plugin_working = True
        return login

    def _transport(self, login: Login) -> RESTClientObject:
        configuration = login.configuration
        configuration.retries, configuration.connection_pool_maxsize = self._retries, _MOST_SOCKETS
        if not configuration.verify_ssl:  # there would be a warning for every request
            urllib3.disable_warnings(urllib3.exceptions.InsecureRequestWarning)
        with as_invalid(self.context.files):
            tls = configuration.proxy_ssl_context = login.ssl_context()
            transport = RESTClientObject(configuration)
        # The certificates are in memory now. Their temporary files might not outlast a wait of days.
        files = dict.fromkeys(("ca_certs", "cert_file", "key_file"))
        transport.pool_manager.connection_pool_kw |= {"ssl_context": tls, **files}
        return transport
