"""W&B's own client gets a run's values to a server that refused it at the start."""

import gzip
import json
import os
import queue
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
import wandb
from cluster_in_memory import new_job

from gvm_api.iteration import IterationRecord
from gvm_api.spec import GVMTrainingJob
from gvm_trainer.records.trackers import open_trackers

RUN = {"id": "x", "name": "x", "project": {"id": "p", "name": "p", "entity": {"id": "e", "name": "me"}}}
ANSWER = {
    "viewer": {"id": "u", "entity": "me"},
    "model": None,
    "upsertBucket": {"bucket": RUN, "inserted": True},
    "createRunFiles": {"runID": "x", "uploadHeaders": [], "files": []},
}


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if self.server.accepts:
            self.server.received += gzip.decompress(body) if self.headers["Content-Encoding"] == "gzip" else body
        answer = json.dumps({"data": ANSWER} if self.server.accepts else {"errors": [{"message": "not logged in"}]})
        self.send_response(200 if self.server.accepts else 401)
        self.send_header("Content-Length", str(len(answer)))
        self.end_headers()
        self.wfile.write(answer.encode())

    def log_message(self, *_):
        pass


@pytest.fixture
def server(tmp_path, monkeypatch):
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.accepts, server.received = False, b""
        threading.Thread(target=server.serve_forever, daemon=True).start()
        for name in [name for name in os.environ if name.startswith("WANDB_")]:
            monkeypatch.delenv(name)
        monkeypatch.setenv("HOME", str(tmp_path))
        monkeypatch.setenv("WANDB_BASE_URL", f"http://127.0.0.1:{server.server_port}")
        monkeypatch.setenv("WANDB_API_KEY", "0" * 40)
        monkeypatch.setenv("WANDB_ERROR_REPORTING", "false")
        wandb.teardown()  # W&B reads its variables once
        yield server
        wandb.teardown()
        server.shutdown()


def test_a_resumed_run_trains_while_its_key_is_refused_and_sends_its_values_later(server, tmp_path):
    job, troubles = GVMTrainingJob.model_validate(new_job("math", learner={"reportTo": ["wandb"]})), queue.Queue()
    trackers = open_trackers(job, tmp_path, first_iteration=41, on_trouble=troubles.put)
    assert "not logged in" in troubles.get_nowait()

    server.accepts = True
    trackers.log(IterationRecord(iteration=41, loss=0.015625))

    assert troubles.get(timeout=120) == ""
    trackers.close()
    assert b"0.015625" in server.received
