"""A judging service on the loopback, whose behaviour a response chooses."""

import json
import threading
import time
from collections import Counter
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from gvm_api.spec import RewardSpec
from gvm_tasks.rewards.context import Response
from gvm_tasks.rewards.python import PythonReward


def part_of(**fields):
    return RewardSpec.model_validate(fields).deciding


def python_reward(function, field="reward", **fields):
    return PythonReward(part_of(type="python", function=function, **fields), field)


def submit(verifier, *response):
    """Queue a group of one: a completion, its answer, and perhaps a context."""
    return verifier.submit_group([Response(*response)])


def score_texts(verifier, pairs):
    """The verdicts of (completion, answer) pairs, which are judged concurrently."""
    futures = [submit(verifier, completion, answer) for completion, answer in pairs]
    return [future.result()[0] for future in futures]


class _Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        order, service = request["response"], self.server
        service.requests.append((request, self.headers))
        service.attempts[order] += 1
        with suppress(OSError):  # the client has given up
            if order == "hang up" or (order == "hang up once" and service.attempts[order] == 1):
                return
            if order == "meet":
                service.meeting.wait(60)
            if service.is_down:
                self._reply(503, "restarting")
            elif order == "busy twice" and service.attempts[order] <= 2:
                self._reply(429 if service.attempts[order] == 1 else 503, "wait")
            elif order.startswith("status "):
                self._reply(int(order.split()[1]), f"refused {self.headers['Authorization']}")
            else:
                self._reply(200, order.removeprefix("say ") if order.startswith("say ") else "1")
            while order in ("flood", "drip"):
                self.wfile.write(b"0" * 65536 if order == "flood" else b"0")
                time.sleep(0.05 * (order == "drip"))

    def _reply(self, status, text):
        self.send_response(status)
        self.end_headers()
        self.wfile.write(text.encode())

    def log_message(self, *_):
        pass


class _Service(ThreadingHTTPServer):
    request_queue_size = 1024
    is_down = False


@contextmanager
def judging_service(meeting_size=1):
    """`meeting_size` requests for "meet" are answered only when all of them have arrived."""
    with _Service(("127.0.0.1", 0), _Handler) as service:
        service.requests, service.attempts, service.meeting = [], Counter(), threading.Barrier(meeting_size)
        service.url = f"http://127.0.0.1:{service.server_port}/score"
        threading.Thread(target=service.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield service
        finally:
            service.shutdown()
