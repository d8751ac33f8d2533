"""What a slow judge adds to an iteration of 512 samples.

    python -m benchmarks.judge [--policy gvm] [--kind async|group] [--lab] [--json]

Runs the arithmetic example twice: with its built-in reward, and with a judge that gives the same verdicts after one
second, at default settings. Both runs draw the same samples, so their iterations are compared in pairs, without the
first. `slowdown` is (seconds with the judge - one call) / seconds without it: smallest, median, largest. Under gvm a
prompt's rounds follow one another, and each waits for its verdicts.

`--kind group` measures `scope: group` instead, with a function that answers at once, so nothing is subtracted.
"""

import argparse
import asyncio
import json
import re
import subprocess
import sys
import tempfile
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from benchmarks.figures import spread, tell
from benchmarks.job_files import read_job, set_fields

from gvm_api import yaml_format
from gvm_api.iteration import IterationRecord
from gvm_api.run_directory import RunDirectory

CALL_SECONDS = 1.0
NUM_SAMPLES = 512


def is_right(completion: str, answer: str) -> bool:
    """The example's reward."""
    return re.findall(r"#(\d+)$", completion)[-1:] == [answer]


async def async_judge(completion: str, answer: str) -> bool:
    """A judge as a function."""
    await asyncio.sleep(CALL_SECONDS)
    return is_right(completion, answer)


def group_judge(completions: list[str], answer: list[object]) -> list[bool]:
    """A judge of whole groups, which takes no time."""
    return [is_right(completion, str(right)) for completion, right in zip(completions, answer, strict=True)]


class Judge(BaseHTTPRequestHandler):
    """A judge as a service."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_POST(self) -> None:
        """Judge one response."""
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        time.sleep(CALL_SECONDS)
        self.send_response(200)
        self.send_header("Content-Length", "1")
        self.end_headers()
        self.wfile.write(b"%d" % is_right(request["response"], request["label"]))

    def log_message(self, *_: Any) -> None:
        """Be quiet."""


class Service(ThreadingHTTPServer):
    """Takes all requests of an iteration at once."""

    request_queue_size = 2 * NUM_SAMPLES


def iterations(job: dict[str, Any], run_dir: Path, *, is_lab: bool) -> list[IterationRecord]:
    """Run a job, and return its records from the second iteration on."""
    file = run_dir.with_suffix(".yaml")
    file.write_text(yaml_format.dump(job))
    command = ["benchmarks.lab"] if is_lab else ["gvm_cli.main", "run"]
    subprocess.run([sys.executable, "-m", *command, file, "--run-dir", run_dir], check=True, stdout=sys.stderr)
    return [line for line in RunDirectory(run_dir).read_metrics().records if line.iteration > 1]


def seconds_of(line: IterationRecord) -> float:
    """Duration of an iteration."""
    total = (line.seconds or {})["total"]
    assert total is not None
    return total


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--policy", choices=("uniform", "gvm"), default="uniform")
    parser.add_argument("--kind", choices=("http", "async", "group"), default="http")
    parser.add_argument("--repeats", type=int, default=5)
    parser.add_argument("--lab", action="store_true", help="sample with transformers instead of vLLM")
    parser.add_argument("--json", action="store_true", help="print one JSON object")
    options = parser.parse_args()
    if (options.kind, options.policy) == ("group", "gvm"):
        parser.error("--kind group needs --policy uniform, because gvm samples in rounds")
    call_seconds = 0.0 if options.kind == "group" else CALL_SECONDS
    job, width = read_job(Path("examples/arithmetic.yaml")), {"uniform": 4, "gvm": 0.5}[options.policy]
    job["spec"] |= {
        "evaluation": {},
        "storage": {},
        "allocation": {"policy": options.policy, "samplesPerPrompt": width},
    }
    size = {"algorithm.promptsPerIteration": round(NUM_SAMPLES / width), "algorithm.maxIterations": options.repeats + 1}
    set_fields(job["spec"], size)
    with tempfile.TemporaryDirectory() as scratch, Service(("127.0.0.1", 0), Judge) as service:
        threading.Thread(target=service.serve_forever, daemon=True).start()
        without = iterations(job, Path(scratch, "without"), is_lab=options.lab)
        job["spec"]["reward"] = {
            "http": {"type": "http", "url": f"http://127.0.0.1:{service.server_port}"},
            "async": {"type": "python", "function": "benchmarks.judge:async_judge"},
            "group": {"type": "python", "function": "benchmarks.judge:group_judge", "scope": "group"},
        }[options.kind]
        judged = iterations(job, Path(scratch, "judged"), is_lab=options.lab)
        service.shutdown()
    fast, slow = (list(map(seconds_of, lines)) for lines in (without, judged))
    result = {
        "benchmark": "judge",
        "policy": options.policy,
        "kind": options.kind,
        "samples": spread([line.num_samples for line in judged]),
        "same_verdicts": [line.accept_rate for line in without] == [line.accept_rate for line in judged],
        "seconds_without": spread(fast),
        "seconds_with": spread(slow),
        "slowdown": spread([(with_judge - call_seconds) / plain for with_judge, plain in zip(slow, fast, strict=True)]),
    }
    tell(result, as_json=options.json)


if __name__ == "__main__":
    main()
