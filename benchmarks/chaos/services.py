"""The judge and the object store of runs with outages. The store is a real S3 server on the loopback.

This process makes no request to the store: learners are forked from it, and would lack the client's threads.
"""

import multiprocessing
import secrets
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from benchmarks.chaos.points import JUDGE, LONGEST_OUTAGE_SECONDS, STORE, Blow
from obstore.store import S3Store
from tests.support.s3_server import BUCKET, KEYS

from gvm_api.spec.running import SILENCE_SECONDS
from gvm_cli.run.ports import free_ports
from gvm_runs.directory import RunDirectory, replace_file


@dataclass(frozen=True, kw_only=True, slots=True)
class Services:
    """Both are reached through `benchmarks.chaos.gateway`, whose files are in `folder`."""

    folder: Path
    judge_port: int
    relay_port: int

    variables = KEYS

    def settings(self) -> dict[str, Any]:
        """What a new run's job needs, by section."""
        mirror = {"url": f"s3://{BUCKET}/{secrets.token_hex(8)}", "endpoint": f"http://127.0.0.1:{self.relay_port}"}
        judge = {"type": "http", "url": f"http://127.0.0.1:{self.judge_port}/", "pattern": None, "workers": 1}
        return {
            "reward": judge | {"timeoutSeconds": 4, "retries": 1, "concurrency": 16},
            "storage": {"mirror": mirror | {"timeoutSeconds": 4}},
            "runPolicy": {
                "outageDeadlineSeconds": 3 * LONGEST_OUTAGE_SECONDS,
                "restartAfterSilenceSeconds": SILENCE_SECONDS,
            },
        }

    def interrupt(self, blow: Blow) -> None:
        """Begin an outage, which ends by itself."""
        replace_file(self.folder / blow.victim, f"{blow.signal} {time.time() + blow.seconds}")

    def end_outages(self) -> None:
        """So that none reaches the next run."""
        for name in (JUDGE, STORE):
            (self.folder / name).unlink(missing_ok=True)

    def mirror_faults(self, run_dir: Path) -> list[str]:
        """The files of a finished run that its mirror lacks, or has in another version."""
        self.end_outages()
        with ProcessPoolExecutor(1, mp_context=multiprocessing.get_context("fork")) as child:
            return child.submit(self._mirror_faults, run_dir).result()

    def _mirror_faults(self, run_dir: Path) -> list[str]:
        run = RunDirectory(run_dir)
        mirror = run.read_job().spec.storage.mirror
        assert mirror is not None
        store = S3Store.from_url(
            mirror.url,
            endpoint=f"http://127.0.0.1:{self.relay_port}",
            access_key_id=KEYS["AWS_ACCESS_KEY_ID"],
            secret_access_key=KEYS["AWS_SECRET_ACCESS_KEY"],
            client_options={"allow_http": True},
        )
        keys = {stored["path"] for stored in store.list().collect()}
        newest = [*run.find_checkpoints().values()][-1]
        files = [run.metrics, *run.samples.iterdir(), *run.final_model.iterdir(), *newest.rglob("*.safetensors")]
        by_key = {file.relative_to(run_dir).as_posix(): file for file in files}
        wrong = (k for k, file in by_key.items() if k not in keys or bytes(store.get(k).bytes()) != file.read_bytes())
        return [f"the mirror does not have the run's {key}" for key in wrong]


@contextmanager
def running_services() -> Iterator[Services]:
    """Needs `weed` on the PATH."""
    with tempfile.TemporaryDirectory(prefix="chaos-services-") as name:
        judge_port, relay_port = free_ports(2)
        command = [sys.executable, "-m", "benchmarks.chaos.gateway", name, str(judge_port), str(relay_port)]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as gateway:
            try:
                if gateway.stdout is None or not gateway.stdout.readline():
                    raise RuntimeError("the judge and the store did not start; is weed on the PATH?")
                yield Services(folder=Path(name), judge_port=judge_port, relay_port=relay_port)
            finally:
                gateway.terminate()
