"""A real S3 server, SeaweedFS, on the loopback. Clients always get its endpoint and keys."""

import json
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path

from obstore.exceptions import BaseError
from obstore.store import S3Store

from gvm_cli.run.ports import free_ports

BUCKET = "runs"
KEYS = {"AWS_ACCESS_KEY_ID": "AKIDOFTHETESTS", "AWS_SECRET_ACCESS_KEY": "secret/of+the/tests"}
READ_ONLY_KEYS = {"AWS_ACCESS_KEY_ID": "AKIDTHATREADS", "AWS_SECRET_ACCESS_KEY": "secret-that-reads"}


@dataclass(frozen=True)
class S3Server:
    """A running server with an empty bucket."""

    endpoint: str
    process: subprocess.Popen[bytes]

    def store(self, folder: str) -> S3Store:
        """A client of the test's own for a folder of the bucket."""
        return S3Store(
            BUCKET,
            prefix=folder,
            endpoint=self.endpoint,
            access_key_id=KEYS["AWS_ACCESS_KEY_ID"],
            secret_access_key=KEYS["AWS_SECRET_ACCESS_KEY"],
            client_options={"allow_http": True, "timeout": timedelta(seconds=30)},
            retry_config={"max_retries": 0},
        )

    def keys(self, folder: str) -> set[str]:
        """The files in a folder."""
        return {each["path"] for each in self.store(folder).list().collect()}

    @contextmanager
    def hanging(self) -> Iterator[None]:
        """Accept connections during the block, and answer nothing."""
        self.process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self.process.send_signal(signal.SIGCONT)


@contextmanager
def s3_server(folder: Path, *, address: str = "127.0.0.1") -> Iterator[S3Server]:
    """Run a server whose files are in `folder`, on an address of this machine."""
    identities = [
        {"name": name, "credentials": [{"accessKey": key, "secretKey": secret}], "actions": actions}
        for name, (key, secret), actions in (
            ("writer", KEYS.values(), ["Admin", "Read", "Write", "List"]),
            ("reader", READ_ONLY_KEYS.values(), ["Read", "List"]),
        )
    ]
    (folder / "s3.json").write_text(json.dumps({"identities": identities}))
    options = [f"{part}.port{kind}" for part in ("master", "volume", "filer", "s3") for kind in ("", ".grpc")]
    ports = dict(zip(options, free_ports(len(options)), strict=True))
    command = [
        *("weed", "server", "-s3", f"-ip={address}", f"-ip.bind={address}", f"-dir={folder}"),
        *("-s3.config=s3.json", "-s3.port.iceberg=0", "-master.telemetry=false", "-master.raftHashicorp"),
        *("-master.volumeSizeLimitMB=1024", "-volume.max=64", "-volume.minFreeSpace=0"),
        *(f"-{name}={port}" for name, port in ports.items()),
    ]
    with (folder / "log").open("wb") as log, subprocess.Popen(command, cwd=folder, stdout=log, stderr=log) as process:
        try:
            server = S3Server(f"http://{address}:{ports['s3.port']}", process)
            _wait_for_bucket(server, folder / "log")
            yield server
        finally:
            process.kill()


def _wait_for_bucket(server: S3Server, log: Path) -> None:
    """An administrator's first upload creates the bucket."""
    deadline = time.monotonic() + 120
    while True:
        try:
            server.store("").put("ready", b"yes")
        except (BaseError, OSError) as error:
            if server.process.poll() is not None or time.monotonic() > deadline:
                raise RuntimeError(f"the S3 server did not start: {log.read_text()[-2000:]}") from error
            time.sleep(0.2)
        else:
            return
