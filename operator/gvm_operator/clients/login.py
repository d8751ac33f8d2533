"""Logs in to a context's cluster like kubectl: its credentials, impersonation, proxy and check of certificates.

The official client reads the credentials. What it does otherwise than kubectl is done here: for example, it would wait
for a credential plug-in for ever.
"""

import base64
import ipaddress
import json
import ssl
import subprocess
import sys
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any
from urllib.parse import quote, unquote, urlsplit
from urllib.request import getproxies

import urllib3
from kubernetes import client, config
from kubernetes.client.rest import should_bypass_proxies
from kubernetes.config.exec_provider import ExecProvider
from kubernetes.config.kube_config import KubeConfigLoader

from gvm_api.load import one_line
from gvm_operator.clients.kubeconfig import Context, Entries, as_invalid

_STORED = ("token", "tokenFile", "username", "client-certificate", "client-certificate-data")
"""With any of these, kubectl does not run the user's plug-in."""
_MARGIN = timedelta(seconds=10)
DEADLINE_SECONDS = 300.0
"""For a plug-in. Enough to log in with a browser."""
_SETTINGS = "client.authentication.k8s.io/exec"
"""The extension of a cluster that is meant for plug-ins."""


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
    user, status = entries.user.value, _ask_plugin(entries)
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


class PluginError(OSError):
    """A credential plug-in failed, as it does while the network is down."""


def _ask_plugin(entries: Entries) -> dict[str, Any]:
    """The `status` of the ExecCredential that the user's plug-in gives, with a token or a certificate.

    Raises:
        ValueError: it is not installed.
        PluginError: it failed, or did not end in time.
    """
    plugin = ExecProvider(entries.user["exec"], Path(entries.user.path).parent, entries.cluster)
    name, is_interactive = f"credential plug-in {plugin.args[0]}", sys.stdout is not None and sys.stdout.isatty()
    try:
        done = subprocess.run(
            plugin.args,
            stdout=subprocess.PIPE,
            stderr=None if is_interactive else subprocess.PIPE,
            cwd=plugin.cwd,
            env=plugin.env | {"KUBERNETES_EXEC_INFO": _request(plugin, is_interactive=is_interactive)},
            shell=plugin.shell,
            text=True,
            errors="replace",
            timeout=DEADLINE_SECONDS,
            check=False,
        )
    except FileNotFoundError as error:
        raise ValueError(f"its {name} was not found; install it") from error
    except subprocess.TimeoutExpired:  # which would show the arguments, and they may have a key
        raise PluginError(f"the {name} did not end within {DEADLINE_SECONDS:g} s") from None
    if done.returncode:
        cause = ": ".join(filter(None, (f"exit code {done.returncode}", (done.stderr or "").strip())))
        raise PluginError(one_line(f"the {name} failed ({cause})", 500))
    try:
        answer = json.loads(done.stdout)
    except ValueError as error:
        raise PluginError(f"the {name} did not answer with JSON ({error})") from error
    match answer:
        case {"apiVersion": plugin.api_version, "status": dict(status)}:
            if status.get("token") or status.get("clientCertificateData"):
                return status
    raise PluginError(f"the {name} gave neither a token nor a certificate in a {plugin.api_version} ExecCredential")


def _request(plugin: ExecProvider, *, is_interactive: bool) -> str:
    spec: dict[str, Any] = {"interactive": is_interactive}
    if plugin.cluster:  # with provideClusterInfo
        cluster = spec["cluster"] = dict(plugin.cluster.value)
        for each in cluster.get("extensions") or ():
            if each["name"] == _SETTINGS:
                cluster["config"] = each["extension"]
    return json.dumps({"apiVersion": plugin.api_version, "kind": "ExecCredential", "spec": spec})
