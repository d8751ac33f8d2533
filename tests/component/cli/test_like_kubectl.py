"""gvm, its Python client and the operator beside kubectl, against HTTPS servers and proxies on the loopback interface.

context       several files · empty ones · a change in mid-command · a job of the Python client
certificates  a CA without keyUsage · another CA · another host · tls-server-name
user          impersonation · a token file · a plug-in that is kept, expires, is refused, fails, hangs or is missing
proxies       SOCKS and HTTP, to a name that only they know
"""

import asyncio
import base64
import json
import logging
import select
import shutil
import socket
import ssl
import subprocess
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from socketserver import StreamRequestHandler, ThreadingTCPServer
from types import SimpleNamespace

import aiohttp
import pytest
from kopf._cogs.clients.auth import APIContext
from typer.testing import CliRunner

import gvm_client
from gvm_cli.cluster_choice import ClusterChoice
from gvm_cli.cluster_job import ClusterJob
from gvm_cli.main import app
from gvm_cli.records.cluster_session import ClusterFilesError, ClusterSession
from gvm_operator.clients.cluster import Cluster, ClusterError, connect
from gvm_operator.runtime import handlers

pytestmark = pytest.mark.skipif(
    not (shutil.which("kubectl") and shutil.which("openssl")), reason="no kubectl or openssl"
)

HIDDEN = "api.invalid"
"""A name of the servers that only the proxies resolve."""
TOKEN = {"token": "t"}


@pytest.fixture(scope="module")
def certificates(tmp_path_factory):
    """Two CAs without keyUsage, as MicroK8s made them, and what the first has signed."""
    folder = tmp_path_factory.mktemp("certificates")

    def make(name, *options):
        key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", f"{name}.key"]
        command = ["openssl", "req", "-x509", "-days", "1", "-subj", f"/CN={name}", "-out", f"{name}.crt"]
        subprocess.run([*command, *key, *options], cwd=folder, check=True, capture_output=True)

    signed = ["-CA", "ca.crt", "-CAkey", "ca.key", "-addext", "basicConstraints=CA:FALSE"]
    make("ca")
    make("other-ca")
    make("alice", *signed)
    make("api", *signed, "-addext", f"subjectAltName=IP:127.0.0.1,DNS:{HIDDEN}")
    make("elsewhere", *signed, "-addext", f"subjectAltName=DNS:{HIDDEN}")
    return folder


class Api(BaseHTTPRequestHandler):
    """Notes who asks, and answers with a job that is also an empty list."""

    def answer(self):
        self.rfile.read(int(self.headers.get("Content-Length") or 0))
        asked = [(name.lower(), value) for name, value in self.headers.items()]
        who = {(name, value) for name, value in asked if name.startswith(("authorization", "impersonate"))}
        if certificate := self.connection.getpeercert():
            who.add(certificate["subject"][0][0])
        self.server.callers.append(who)
        body = {"apiVersion": "v1", "items": [], "metadata": {"resourceVersion": "1"}, "spec": {}}
        data = json.dumps(body).encode()
        self.send_response(200 if who and not who & self.server.refused else 401)
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)

    do_GET = do_DELETE = do_PATCH = answer  # noqa: N815

    def log_message(self, *_):
        pass


@pytest.fixture
def cluster(serve, certificates):
    def start(certificate="api"):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(certificates / f"{certificate}.crt", certificates / f"{certificate}.key")
        context.load_verify_locations(certificates / "ca.crt")
        context.verify_mode = ssl.CERT_OPTIONAL
        server = ThreadingHTTPServer(("127.0.0.1", 0), Api)
        server.socket = context.wrap_socket(server.socket, server_side=True)
        server.callers, server.refused = [], set()
        url = f"https://127.0.0.1:{server.server_port}"
        server.entry = {"server": url, "certificate-authority": str(certificates / "ca.crt")}
        return serve(server)

    return start


@pytest.fixture
def kubeconfig(tmp_path, monkeypatch):
    """Writes a file with one context of its name. KUBECONFIG lists the files in the order of their first writing."""
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setattr("urllib3.util.retry.Retry.sleep", lambda *_: None)
    files = {}

    def write(name, cluster_entry, user=TOKEN, *, current=None):
        content = {
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": name if current is None else current,
            "clusters": [{"name": name, "cluster": cluster_entry}],
            "users": [{"name": name, "user": user}],
            "contexts": [{"name": name, "context": {"cluster": name, "user": name, "namespace": name}}],
        }
        files[name] = tmp_path / name
        files[name].write_text(json.dumps(content) if cluster_entry else "")
        monkeypatch.setenv("KUBECONFIG", ":".join(map(str, files.values())))

    return write


def kubectl():
    return subprocess.run(["kubectl", "get", "--raw", "/api"], capture_output=True, timeout=120).returncode == 0


def command():
    result = CliRunner().invoke(app, ["status", "-A"], catch_exceptions=False)
    assert len(result.stderr.splitlines()) <= 1
    return result.exit_code == 0


def python_client():
    with suppress(gvm_client.JobError):
        gvm_client.attach("a", cluster=True).stop()
        return True
    return False


def operator():
    with connect() as connection, suppress(ClusterError):
        return Cluster(connection).list("Pod").items == []
    return False


def watch_login(connection):
    registry = handlers.registry(SimpleNamespace(), connection)
    return next(each.fn for each in registry._activities.get_all_handlers() if each.id.endswith("login"))


def operator_s_watches():
    async def get(login):
        context = APIContext(login)
        async with context.session, context.session.get(f"{context.server}/api") as response:
            return response.ok

    with connect() as connection, suppress(aiohttp.ClientError):
        return asyncio.run(get(watch_login(connection)()))
    return False


REQUESTS = (command, python_client, operator)
ALL = (*REQUESTS, operator_s_watches)


def like_kubectl(*servers, programs=ALL):
    """Whether kubectl succeeds, and as whom it asks each server. Fails if any of our programs differs."""

    def outcome(program):
        for server in servers:
            server.callers.clear()
        return program(), [{frozenset(who) for who in server.callers} for server in servers]

    expected = outcome(kubectl)
    assert {each.__name__: outcome(each) for each in programs} == {each.__name__: expected for each in programs}
    return expected[0], *(set().union(*callers) for callers in expected[1])


def bearer(token):
    return {("authorization", f"Bearer {token}")}


# --- context ----------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(("current", "reached"), [("staging", 0), ("", 1), ("production", 1)])
def test_the_first_file_with_a_current_context_decides(cluster, kubeconfig, current, reached):
    servers = cluster(), cluster()
    kubeconfig("empty", None)
    kubeconfig("staging", servers[0].entry, current=current)
    kubeconfig("production", servers[1].entry)
    assert like_kubectl(*servers) == (True, *(bearer("t") if at == reached else set() for at in (0, 1)))


@pytest.mark.parametrize(("listed", "reached"), [("~/staging:{home}/production", 1), ("", 0)])
def test_a_tilde_only_means_home_in_the_default_path(cluster, kubeconfig, tmp_path, monkeypatch, listed, reached):
    servers = cluster(), cluster()
    kubeconfig("staging", servers[0].entry)
    kubeconfig("production", servers[1].entry)
    (tmp_path / ".kube").mkdir()
    (tmp_path / ".kube/config").write_text((tmp_path / "staging").read_text())
    monkeypatch.setenv("KUBECONFIG", listed.format(home=tmp_path))
    assert like_kubectl(*servers) == (True, *(bearer("t") if at == reached else set() for at in (0, 1)))


def get_with(session):
    with session.kubectl("get", "--raw", "/api", stdout=subprocess.DEVNULL) as process:
        assert process.wait(120) == 0


def test_a_command_stays_in_its_cluster_when_the_context_changes(cluster, kubeconfig, monkeypatch):
    staging, production = cluster(), cluster()
    kubeconfig("staging", staging.entry)
    kubeconfig("production", production.entry)

    def switch_and_go_on(*_):
        kubeconfig("staging", staging.entry, current="production")
        ClusterJob.named("a").delete()
        assert staging.callers.pop()
        get_with(ClusterSession())  # Google's kubectl first asks for the server's version
        assert staging.callers.pop()
        raise ValueError("done")

    monkeypatch.setattr("gvm_cli.status.command._table_view", switch_and_go_on)
    assert CliRunner().invoke(app, ["status"]).stderr == "gvm: done\n"
    assert production.callers == []


def test_a_job_in_python_stays_in_its_cluster_and_the_next_follows_kubectl(cluster, kubeconfig, monkeypatch, tmp_path):
    staging, production = cluster(), cluster()
    kubeconfig("staging", staging.entry)
    kubeconfig("production", production.entry)
    job = gvm_client.attach("a", cluster=True)
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "production"))
    job.stop()
    get_with(job._files()._session)
    assert (job.namespace, production.callers) == ("staging", [])
    assert gvm_client.attach("a", cluster=True).namespace == "production"


def test_a_context_that_now_names_another_server_is_refused(cluster, kubeconfig):
    first, second = cluster(), cluster()
    kubeconfig("default", first.entry)
    with ClusterChoice().kept():
        job = ClusterJob.named("a")
        job.read()
        kubeconfig("default", second.entry)
        with pytest.raises(ClusterFilesError, match=f"has changed from {first.entry['server']} to"):
            get_with(ClusterSession())
    first.refused = bearer("t")
    with pytest.raises(ValueError, match="has changed from"):
        job.delete()
    assert second.callers == []


# --- certificates -----------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("certificate", "authority", "succeeds"),
    [("api", "ca", True), ("api", "other-ca", False), ("elsewhere", "ca", False)],
)
def test_chain_and_host_name_are_verified_but_not_the_key_usage_of_the_ca(
    cluster, kubeconfig, certificates, certificate, authority, succeeds
):
    server = cluster(certificate)
    data = base64.b64encode((certificates / f"{authority}.crt").read_bytes()).decode()
    kubeconfig("a", {"server": server.entry["server"], "certificate-authority-data": data})
    assert like_kubectl(server) == (succeeds, bearer("t") if succeeds else set())


def test_the_kubeconfig_may_name_the_host_or_switch_the_check_off(cluster, kubeconfig):
    server = cluster("elsewhere")
    kubeconfig("a", server.entry | {"tls-server-name": HIDDEN})
    assert like_kubectl(server) == (True, bearer("t"))
    kubeconfig("a", server.entry | {"tls-server-name": "other.invalid"})
    assert like_kubectl(server) == (False, set())
    kubeconfig("a", {"server": server.entry["server"], "insecure-skip-tls-verify": True})
    assert like_kubectl(server, programs=(command,)) == (True, bearer("t"))


# --- user -------------------------------------------------------------------------------------------------------


def test_a_user_impersonates_another(cluster, kubeconfig):
    server = cluster()
    other = {"as": "zoë", "as-uid": "7", "as-groups": ["a", "b"], "as-user-extra": {"example.com/team": ["x", "y"]}}
    kubeconfig("a", server.entry, TOKEN | other)
    succeeds, who = like_kubectl(server)
    assert (succeeds, len(who), ("impersonate-group", "b") in who) == (True, 7, True)


def test_a_token_file_may_end_with_a_newline_and_is_read_again_once_refused(cluster, kubeconfig, tmp_path):
    server = cluster()
    (tmp_path / "token").write_text("old\n")
    kubeconfig("a", server.entry, {"tokenFile": "token"})
    assert like_kubectl(server) == (True, bearer("old"))
    job = ClusterJob.named("a")
    job.read()
    (tmp_path / "token").write_text("new\n")
    server.refused = bearer("old")
    assert job.poll() is not None
    server.refused |= bearer("new")
    with pytest.raises(ClusterError) as caught:
        job.poll()
    assert caught.value.code == 401


class Plugin:
    """A credential plug-in that answers with a file's content, and fails without it."""

    VERSION = "client.authentication.k8s.io/v1beta1"

    def __init__(self, folder):
        self.answer, self._calls = folder / "answer", folder / "calls"
        script = f"echo >> {self._calls}; cat {self.answer}"
        self.user = {"exec": {"apiVersion": self.VERSION, "command": "sh", "args": ["-c", script]}}

    def gives(self, *, year=2099, **status):
        status["expirationTimestamp"] = f"{year}-01-01T00:00:00Z"
        self.answer.write_text(json.dumps({"apiVersion": self.VERSION, "kind": "ExecCredential", "status": status}))

    @property
    def num_calls(self):
        return len(self._calls.read_text())


@pytest.fixture
def plugin(tmp_path):
    return Plugin(tmp_path)


def test_a_plugin_gives_a_token_or_a_certificate_unless_the_user_has_one(cluster, kubeconfig, certificates, plugin):
    server = cluster()
    kubeconfig("a", server.entry, plugin.user)
    plugin.gives(token="p")
    assert like_kubectl(server) == (True, bearer("p"))
    certificate, key = ((certificates / f"alice.{kind}").read_text() for kind in ("crt", "key"))
    plugin.gives(clientCertificateData=certificate, clientKeyData=key)
    assert like_kubectl(server) == (True, {("commonName", "alice")})
    kubeconfig("a", server.entry, plugin.user | TOKEN)
    assert like_kubectl(server) == (True, bearer("t"))


def test_a_plugin_s_token_is_kept_until_it_is_refused_or_expires(cluster, kubeconfig, plugin):
    server = cluster()
    kubeconfig("a", server.entry, plugin.user)
    plugin.gives(token="first")
    job = ClusterJob.named("a")
    assert all(job.poll() for _ in range(10))
    assert plugin.num_calls == 1
    server.refused = bearer("first")
    plugin.gives(token="second", year=2001)
    assert job.poll()
    plugin.gives(token="third")
    assert job.poll()
    assert (server.callers[-2:], plugin.num_calls) == ([bearer("second"), bearer("third")], 3)


def test_a_failed_plugin_is_an_outage_and_nothing_is_sent_without_credentials(cluster, kubeconfig, plugin, caplog):
    server = cluster()
    kubeconfig("a", server.entry, plugin.user)
    assert like_kubectl(server, programs=REQUESTS) == (False, set())
    assert CliRunner().invoke(app, ["status"]).stderr.startswith("gvm: the credential plug-in sh failed (")
    plugin.gives(token="p", year=2001)
    job = ClusterJob.named("a")
    assert job.poll()
    plugin.answer.unlink()
    assert [job.poll(), job.poll()] == [None, None]
    plugin.gives(token="p")
    assert job.poll()
    assert server.callers == [bearer("p")] * 2
    (warning,) = (record.message for record in caplog.records if record.levelno == logging.WARNING)
    assert "No such file" in warning


def test_the_operator_s_watches_wait_for_a_failed_plugin_and_renew_refused_credentials(cluster, kubeconfig, plugin):
    kubeconfig("a", cluster().entry, plugin.user)
    login = watch_login(connect())
    with pytest.raises(handlers.kopf.TemporaryError):
        login()
    plugin.gives(token="first")
    first = login()
    assert login() == first, "or kopf would try refused credentials for ever"
    plugin.gives(token="second")
    assert login().as_http_headers() == (("Authorization", "Bearer second"),)


@pytest.mark.parametrize(
    ("script", "seconds", "fault"),
    [
        ("exec sleep 600", 0.1, "did not end within 0.1 s"),
        ("echo Welcome", 300, "did not answer with JSON"),
        ("echo []", 300, "gave neither a token nor a certificate"),
        ("""echo '{"apiVersion": "v0", "status": {"token": "p"}}'""", 300, "gave neither a token nor a certificate"),
    ],
)
def test_a_plugin_that_hangs_or_gives_nothing_is_an_outage(
    cluster, kubeconfig, plugin, monkeypatch, script, seconds, fault
):
    monkeypatch.setattr("gvm_operator.clients.login.DEADLINE_SECONDS", seconds)
    server = cluster()
    kubeconfig("a", server.entry, {"exec": plugin.user["exec"] | {"args": ["-c", script]}})
    assert ClusterJob.named("a").poll() is None
    assert CliRunner().invoke(app, ["status"]).stderr.startswith(f"gvm: the credential plug-in sh {fault}")
    assert server.callers == []


def test_a_plugin_gets_its_variables_and_what_it_asks_of_the_cluster(cluster, kubeconfig, plugin, tmp_path):
    server, extension = cluster(), {"name": "client.authentication.k8s.io/exec", "extension": {"audience": "x"}}
    script = f'echo "$KUBERNETES_EXEC_INFO" > "$FILE"; cat {plugin.answer}'
    more = {"args": ["-c", script], "provideClusterInfo": True, "env": [{"name": "FILE", "value": str(tmp_path / "f")}]}
    kubeconfig("a", server.entry | {"extensions": [extension]}, {"exec": plugin.user["exec"] | more})
    plugin.gives(token="p")
    for program in (kubectl, command):
        assert program()
        told = json.loads((tmp_path / "f").read_text())["spec"]["cluster"]
        assert (told["server"], told["config"]) == (server.entry["server"], {"audience": "x"})
        (tmp_path / "f").unlink()


def test_a_plugin_that_is_not_installed_is_invalid_input(cluster, kubeconfig, plugin):
    kubeconfig("a", cluster().entry, {"exec": plugin.user["exec"] | {"command": "no-such-plugin"}})
    result = CliRunner().invoke(app, ["status"])
    assert result.exit_code == 2
    assert result.stderr.endswith("its credential plug-in no-such-plugin was not found; install it\n")


# --- proxies ----------------------------------------------------------------------------------------------------


class Proxy(StreamRequestHandler):
    """Speaks SOCKS 5 or CONNECT, notes what it is asked for, and always connects to the test's server."""

    rbufsize = 0

    def handle(self):
        self.server.asked.add(self.socks() if self.rfile.read(1) == b"\5" else self.http())
        with socket.create_connection(self.server.target) as target, suppress(OSError):
            other = {target: self.connection, self.connection: target}
            while (ready := select.select(list(other), [], [], 60)[0]) and (data := ready[0].recv(2**16)):
                other[ready[0]].sendall(data)

    def socks(self):
        self.rfile.read(self.rfile.read(1)[0])
        self.wfile.write(b"\5\0")
        *_, length = self.rfile.read(5)
        host = self.rfile.read(length + 2)[:-2].decode()
        self.wfile.write(b"\5\0\0\1" + bytes(6))
        return host, ""

    def http(self):
        first, *headers = (line.decode().strip() for line in iter(self.rfile.readline, b"\r\n"))
        self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
        account = next((line.split()[-1] for line in headers if line.lower().startswith("proxy-authorization")), "")
        return first.split()[1].partition(":")[0], base64.b64decode(account).decode()


@pytest.mark.parametrize(
    ("scheme", "account", "programs"), [("socks5://", "", REQUESTS), ("http://bob:a%40b@", "bob:a@b", ALL)]
)
def test_a_proxy_resolves_the_server_s_name_regardless_of_no_proxy(
    cluster, kubeconfig, serve, monkeypatch, scheme, account, programs
):
    server, proxy = cluster(), ThreadingTCPServer(("127.0.0.1", 0), Proxy)
    proxy.target, proxy.asked, proxy.daemon_threads = server.server_address, set(), True
    url = f"{scheme}127.0.0.1:{serve(proxy).server_address[1]}"
    monkeypatch.setenv("no_proxy", HIDDEN)
    kubeconfig("a", server.entry | {"server": f"https://{HIDDEN}", "proxy-url": url})
    assert like_kubectl(server, programs=programs) == (True, bearer("t"))
    assert proxy.asked == {(HIDDEN, account)}


def test_the_environment_s_proxies_are_not_for_this_machine(cluster, kubeconfig, monkeypatch):
    server, not_a_proxy = cluster(), cluster()
    for name in ("no_proxy", "NO_PROXY"):
        monkeypatch.delenv(name, raising=False)
    for name in ("https_proxy", "HTTPS_PROXY", "all_proxy"):
        monkeypatch.setenv(name, f"http://127.0.0.1:{not_a_proxy.server_port}")
    kubeconfig("a", server.entry)
    assert like_kubectl(server) == (True, bearer("t"))
