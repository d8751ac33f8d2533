"""Logs in to a context's cluster like kubectl: its credentials, impersonation, proxy and check of certificates.

The official client reads the credentials. What it does otherwise than kubectl is done here.
"""

import base64
import ipaddress
import ssl
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any
from urllib.parse import quote, unquote, urlsplit
from urllib.request import getproxies

import urllib3
from kubernetes import client, config
from kubernetes.client.rest import should_bypass_proxies
from kubernetes.config.kube_config import KubeConfigLoader

from gvm_operator.clients.kubeconfig import Context, Entries, as_invalid
from gvm_operator.clients.plugin import ask_plugin

_STORED = ("token", "tokenFile", "username", "client-certificate", "client-certificate-data")
"""With any of these, kubectl does not run the user's plug-in."""
_MARGIN = timedelta(seconds=10)


@dataclass(frozen=True, slots=True)
class Login:
    """All that requests to one cluster need, until it expires."""

    configuration: client.Configuration
    impersonation: tuple[tuple[str, str], ...] = ()
    """Headers, of which several may have the same name."""
    expiry: datetime | None = None

    @property
    def has_expired(self) -> bool:
        """Whether a request might arrive too late."""
        return self.expiry is not None and self.expiry - _MARGIN <= datetime.now(UTC)

    def headers(self) -> tuple[tuple[str, str], ...]:
        """The headers of the next request. A service account's token is read again every minute."""
        token = self.configuration.get_api_key_with_prefix("BearerToken")
        return (("Authorization", token.strip()), *self.impersonation) if token else self.impersonation

    def ssl_context(self) -> ssl.SSLContext:
        """Verifies chain and host name, but not Python's strict rules, which the CAs of older clusters break."""
        configuration = self.configuration
        context = ssl.create_default_context(ssl.Purpose.SERVER_AUTH, cafile=configuration.ssl_ca_cert)
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        context.hostname_checks_common_name = False
        if not configuration.verify_ssl:
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        if configuration.cert_file:
            context.load_cert_chain(configuration.cert_file, configuration.key_file)
        return context


def log_in(context: Context) -> Login:
    """Read a context's credentials, or ask its plug-in for them.

    Raises:
        ValueError: the kubeconfig is invalid.
        PluginError: the plug-in failed.
    """
    configuration = client.Configuration()
    if not context.files:
        with as_invalid(()):
            config.load_incluster_config(client_configuration=configuration)
        _choose_proxy(configuration, None)
        return Login(configuration)
    entries = context.read()
    with as_invalid(context.files):
        user = entries.user.value
        expiry = _add_credentials(entries) if user.get("exec") and not any(map(user.get, _STORED)) else None
        # Left in place, the client would run the plug-in itself, and go on without credentials if it fails.
        plugin = user.pop("exec", None)
        save = None if plugin else entries.merged.save_changes  # an auth-provider stores its new tokens
        loader = KubeConfigLoader(entries.merged.config, context.name, config_base_path=None, config_persister=save)
        loader.load_and_set(configuration)
        _choose_proxy(configuration, entries.cluster.safe_get("proxy-url"))
        return Login(configuration, _impersonation(user), expiry)


def _add_credentials(entries: Entries) -> datetime | None:
    """Run the plug-in, and treat its answer as if the user's entry had it. Returns when it expires."""
    user, status = entries.user.value, ask_plugin(entries)
    if token := status.get("token"):
        user["token"] = token
    if certificate := status.get("clientCertificateData"):
        user["client-certificate-data"] = base64.b64encode(certificate.encode()).decode()
        user["client-key-data"] = base64.b64encode(status["clientKeyData"].encode()).decode()
    expiry = status.get("expirationTimestamp")
    return datetime.fromisoformat(expiry).astimezone(UTC) if expiry else None


def _impersonation(user: dict[str, Any]) -> tuple[tuple[str, str], ...]:
    values = {"User": [user.get("as")], "Uid": [user.get("as-uid")], "Group": user.get("as-groups")}
    values |= {f"Extra-{quote(key, safe='')}": each for key, each in (user.get("as-user-extra") or {}).items()}
    return tuple((f"Impersonate-{name}", str(value)) for name, each in values.items() for value in each or () if value)


def _choose_proxy(configuration: client.Configuration, proxy: str | None) -> None:
    """Take `proxy-url` regardless of NO_PROXY, or else HTTPS_PROXY, but not ALL_PROXY, and not for this machine."""
    server = urlsplit(configuration.host)
    if proxy:
        configuration.no_proxy = ""
    elif not (
        _is_loopback(server.hostname or "") or should_bypass_proxies(server.geturl(), configuration.no_proxy or "")
    ):
        proxy = getproxies().get(server.scheme)
    if proxy:
        address = urlsplit(proxy if "://" in proxy else f"http://{proxy}")
        if address.scheme == "socks5":  # the proxy resolves the server's name, which may only be known behind it
            address = address._replace(scheme="socks5h")
        elif address.username and address.scheme in ("http", "https"):
            account = unquote(f"{address.username}:{address.password or ''}")
            configuration.proxy_headers = urllib3.make_headers(proxy_basic_auth=account)
        proxy = address.geturl()
    configuration.proxy = proxy or None


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
