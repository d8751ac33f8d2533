"""The allocator under load: many learners and open pages at once, and whether every sample counts exactly once.

    python -m benchmarks.allocator_load [--json] [--clients 200] [--prompts 1000000] [--seconds 600]

Starts a real allocator with two jobs that know all their prompts, one with rules and one with plans. Each
client goes through iterations as a learner does: it asks for rules or a plan, and reports results. The next
request follows each answer at once. Some requests are sent twice, at the same time or after an answer that was
lost. Meanwhile pages are open, which ask every 2 s, and so do the probes of a cluster.

A model in memory counts the same samples. In the end the allocator is killed, and the job's totals and every prompt's
count must be the same in its database. Exits with 1 if they are not.
"""

import argparse
import asyncio
import json
import os
import random
import signal
import sqlite3
import subprocess
import sys
import tempfile
import time
from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable, Iterator
from contextlib import AsyncExitStack, closing, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import httpx2
import numpy as np
import psutil

from gvm_api import env
from gvm_cli.run.ports import free_ports

Body = dict[str, Any]
TOKEN = "benchmark"
JOBS: dict[str, Body] = {
    "rules": {"policy": "gvm_auto", "samplesPerPrompt": 0.5},
    "plans": {"policy": "gvm_paper", "samplesPerPrompt": 4, "pilotSamples": 2},
}
"""Allocation settings of each job."""
_RECORD = Path(__file__).parents[1] / "tests/golden/metrics.jsonl"
_MOST_AT_ONCE = 100_000
"""Number of prompts in a request that makes prompts known."""
_POLL_SECONDS = 2.0
_MOST_AHEAD = 2
"""Number of iterations that a client may be ahead of the slowest one. The allocator closes older ones."""


class Book:
    """What a job's ledger should contain."""

    def __init__(self, num_prompts: int) -> None:
        self.judged = np.zeros(num_prompts, dtype=np.int64)
        """Number of judged samples of each prompt."""
        self.totals = Counter[str]()

    def count(self, body: Body) -> None:
        """Count the samples of an observation."""
        for outcome in body["outcomes"]:
            self.judged[int(outcome["id"])] += outcome["numSamples"] - outcome["numUnjudged"]
            for name in ("numAccepted", "numUnjudged", "numTokens"):
                self.totals[name] += outcome[name]
            self.totals["numPilot" if body["stage"] == "pilot" else "numMain"] += outcome["numSamples"]


@dataclass(kw_only=True)
class Load:
    """Clients and pages of one allocator."""

    url: str
    run_dir: Path
    num_clients: int
    num_prompts: int
    prompts_per_request: int
    num_pages: int
    seconds: float
    latencies: dict[str, list[float]] = field(default_factory=lambda: defaultdict(list))
    """Seconds of each answer, by route."""
    faults: list[str] = field(default_factory=list)
    num_repeated: int = 0
    _ends: float = 0.0

    def __post_init__(self) -> None:
        self.books = {job: Book(self.num_prompts) for job in JOBS}
        self._iterations = [1] * self.num_clients
        self._moved = asyncio.Condition()

    async def run(self, memory_mib: Callable[[], float]) -> list[float]:
        """Run to the end. Returns the allocator's resident memory at the beginning, in the middle and at the end."""
        async with AsyncExitStack() as stack:
            num = self.num_clients + self.num_pages + 2
            clients = [await stack.enter_async_context(self._connection()) for _ in range(num)]
            for job, allocation in JOBS.items():
                await self._ask(clients[0], "PUT", f"/v1/jobs/{job}", {"allocation": allocation})
                await self._introduce(clients[0], job)
            self.latencies.clear()
            self._ends, memory = time.monotonic() + self.seconds, [memory_mib()]
            learners, pages = clients[: self.num_clients], clients[self.num_clients : -2]
            work: list[Awaitable[None]] = [self._learn(number, http) for number, http in enumerate(learners)]
            work += [self._watch(http) for http in pages]
            work += [self._probe(clients[-2], path) for path in ("/healthz", "/readyz")] + [self._write_records()]
            done = asyncio.gather(*work)
            await asyncio.sleep(self.seconds / 2)
            memory.append(memory_mib())
            await done
            return [*memory, memory_mib()]

    def _connection(self) -> httpx2.AsyncClient:
        headers = {"Authorization": f"Bearer {TOKEN}"}
        return httpx2.AsyncClient(base_url=self.url, headers=headers, timeout=120.0, trust_env=False, verify=False)

    @property
    def _is_over(self) -> bool:
        return time.monotonic() > self._ends

    async def _introduce(self, http: httpx2.AsyncClient, job: str) -> None:
        """Report a sample of every prompt."""
        for block, first in enumerate(range(0, self.num_prompts, _MOST_AT_ONCE)):
            ids = range(first, min(first + _MOST_AT_ONCE, self.num_prompts))
            body = _observation(ids, random.Random(block), stage="main", iteration=0, block=block, key="first")
            await self._ask(http, "POST", f"/v1/jobs/{job}/observations", body)
            self.books[job].count(body)

    async def _learn(self, number: int, http: httpx2.AsyncClient) -> None:
        """Go through iterations, with `number` as the block."""
        job, chance = list(JOBS)[number % len(JOBS)], random.Random(number)
        while not self._is_over:
            place = {"iteration": self._iterations[number], "block": number}
            ids = chance.sample(range(self.num_prompts), min(self.prompts_per_request, self.num_prompts))
            names = {"promptIds": [str(i) for i in ids], "policyVersion": place["iteration"] - 1}
            if job == "plans":
                pilot = _observation(ids, chance, stage="pilot", key="pilot", **place)
                await self._observe(http, job, pilot, chance)
                budget = {"key": "plan", "budget": 4 * len(ids)}
                await self._change(http, job, "plans", {**place, **names, **budget}, chance)
            else:
                budget = {"key": "rules", "budget": len(ids) / 2, "seed": 0}
                await self._change(http, job, "rules", {**place, **names, **budget}, chance)
            seen = _observation(ids, chance, stage="main", key="main", **place)
            await self._observe(http, job, seen, chance)
            await self._ask(http, "POST", f"/v1/jobs/{job}/posterior", {"promptIds": names["promptIds"]})
            await self._go_on(number)

    async def _go_on(self, number: int) -> None:
        async with self._moved:
            self._iterations[number] += 1
            self._moved.notify_all()
            await self._moved.wait_for(
                lambda: self._iterations[number] <= min(self._iterations) + _MOST_AHEAD or self._is_over
            )

    async def _observe(self, http: httpx2.AsyncClient, job: str, body: Body, chance: random.Random) -> None:
        await self._change(http, job, "observations", body, chance)
        self.books[job].count(body)

    async def _change(self, http: httpx2.AsyncClient, job: str, route: str, body: Body, chance: random.Random) -> None:
        """Send a change: usually once, sometimes again at the same time, after the answer, or because it was lost."""
        path, fate = f"/v1/jobs/{job}/{route}", chance.random()
        if fate < 0.05:
            with suppress(httpx2.TimeoutException):
                await http.post(path, json=body, timeout=0.01)
        answers = [self._ask(http, "POST", path, body) for _ in range(2 if fate > 0.95 else 1)]
        first, *others = await asyncio.gather(*answers)
        if 0.9 < fate <= 0.95:
            others.append(await self._ask(http, "POST", path, body))
        self.num_repeated += len(others) + (fate < 0.05)
        new = [answer.pop("isRepeat", None) for answer in (first, *others)].count(False)
        if others != [first] * len(others) or new > 1:
            self.faults.append(f"{path}: a repeated request had another answer")

    async def _ask(self, http: httpx2.AsyncClient, method: str, path: str, body: Body | None = None) -> Any:
        began = time.perf_counter()
        answer = await http.request(method, path, json=body)
        route = f"{method} {path.partition('?')[0]}"
        for job in JOBS:
            route = route.replace(f"/jobs/{job}", "/jobs/JOB")
        self.latencies[route].append(time.perf_counter() - began)
        if answer.status_code != 200:
            self.faults.append(f"{route}: {answer.status_code} {answer.text[:200]}")
            return {}
        return answer.json() if answer.headers["content-type"] == "application/json" else {}

    async def _watch(self, http: httpx2.AsyncClient) -> None:
        """An open page of the first job."""
        after, revision = -1, ""
        await asyncio.sleep(_POLL_SECONDS * random.random())
        while not self._is_over:
            view = await self._ask(http, "GET", f"/v1/jobs/{next(iter(JOBS))}/run?after={after}&revision={revision}")
            if lines := view.get("lines"):
                after, revision = lines[-1]["iteration"], view["revision"]
            await asyncio.sleep(_POLL_SECONDS)

    async def _probe(self, http: httpx2.AsyncClient, path: str) -> None:
        while not self._is_over:
            await self._ask(http, "GET", path)
            await asyncio.sleep(_POLL_SECONDS)

    async def _write_records(self) -> None:
        """Write an iteration's record every second, as a learner does."""
        record, iteration = json.loads(_RECORD.read_text().splitlines()[-1]), 0
        with (self.run_dir / "metrics.jsonl").open("a") as file:
            while not self._is_over:
                iteration += 1
                file.write(json.dumps({**record, "iteration": iteration}) + "\n")
                file.flush()
                await asyncio.sleep(1.0)


def _observation(ids: Any, chance: random.Random, **place: Any) -> Body:
    outcomes = []
    for prompt in ids:
        num = chance.randint(1, 4)
        unjudged = int(chance.random() < 0.02)
        accepted = chance.randint(0, num - unjudged)
        counts = {"numSamples": num, "numAccepted": accepted, "numUnjudged": unjudged, "numTokens": 100 * num}
        outcomes.append({"id": str(prompt), **counts})
    return {**place, "policyVersion": max(place["iteration"] - 1, 0), "outcomes": outcomes}


@contextmanager
def allocator(run_dir: Path) -> Iterator[tuple[str, psutil.Process]]:
    """An allocator process that is killed in the end. Yields its address."""
    (port,) = free_ports(1)
    variables = {env.HOST: "127.0.0.1", env.PORT: str(port), env.ALLOCATOR_TOKEN: TOKEN, env.RUN_DIR: str(run_dir)}
    process = subprocess.Popen([sys.executable, "-m", "gvm_allocator"], env={**os.environ, **variables})
    url = f"http://127.0.0.1:{port}"
    try:
        while process.poll() is None:
            with suppress(httpx2.TransportError):
                httpx2.get(f"{url}/readyz", trust_env=False)
                break
            time.sleep(0.1)
        yield url, psutil.Process(process.pid)
    finally:
        process.send_signal(signal.SIGKILL)
        process.wait()


def lost_or_doubled(run_dir: Path, books: dict[str, Book]) -> Iterator[str]:
    """Differences between the database of a killed allocator and what its clients counted."""
    with closing(sqlite3.connect(run_dir / "allocator.sqlite")) as database:
        for job, book in books.items():
            (text,) = database.execute("SELECT totals FROM jobs WHERE name = ?", [job]).fetchone()
            totals = {name: json.loads(text)[name] for name in book.totals}
            if totals != dict(book.totals):
                yield f"{job}: the ledger has {totals}, and the clients counted {dict(book.totals)}"
            stored_counts = np.zeros_like(book.judged)
            for prompt, judged in database.execute("SELECT id, num_judged FROM prompts WHERE job = ?", [job]):
                stored_counts[int(prompt)] = judged
            if wrong := int((stored_counts != book.judged).sum()):
                yield f"{job}: {wrong} prompts have other numbers of samples than the clients counted"


def measure(folder: Path, **size: Any) -> dict[str, Any]:
    """Run the load with an allocator in `folder`. `size` has the fields of `Load`."""
    run_dir = folder / next(iter(JOBS))  # named after the job whose pages are open
    run_dir.mkdir()
    with allocator(run_dir) as (url, process):
        load = Load(url=url, run_dir=run_dir, **size)
        memory = asyncio.run(load.run(lambda: process.memory_info().rss / 2**20))
        cpu = process.cpu_times()
    num = sum(map(len, load.latencies.values()))
    return {
        "requests_per_second": num / load.seconds,
        "repeated": load.num_repeated,
        "memory_mib": memory,
        "cpu_seconds": cpu.user + cpu.system,
        "database_mib": (run_dir / "allocator.sqlite").stat().st_size / 2**20,
        "routes": {
            route: {"requests": len(latencies), **_quantiles(latencies)}
            for route, latencies in sorted(load.latencies.items())
        },
        "faults": load.faults + list(lost_or_doubled(run_dir, load.books)),
    }


def _quantiles(seconds: list[float]) -> dict[str, float]:
    p50, p99 = np.quantile(seconds, [0.5, 0.99])
    return {"p50_ms": float(1000 * p50), "p99_ms": float(1000 * p99)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--json", action="store_true", help="print one JSON object")
    parser.add_argument("--clients", type=int, default=200)
    parser.add_argument("--prompts", type=int, default=1_000_000, help="prompts of each job")
    parser.add_argument("--prompts-per-request", type=int, default=64)
    parser.add_argument("--pages", type=int, default=50, help="open live pages")
    parser.add_argument("--seconds", type=float, default=600.0)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        result = measure(
            Path(folder),
            num_clients=options.clients,
            num_prompts=options.prompts,
            prompts_per_request=options.prompts_per_request,
            num_pages=options.pages,
            seconds=options.seconds,
        )
    if options.json:
        print(json.dumps(result))
    else:
        tell(result)
    sys.exit(bool(result["faults"]))


def tell(result: dict[str, Any]) -> None:
    """Print the result as a table."""
    print(f"{'':<36} {'requests':>9} {'p50 ms':>9} {'p99 ms':>9}")
    for route, timing in result["routes"].items():
        print(f"{route:<36} {timing['requests']:>9} {timing['p50_ms']:>9.1f} {timing['p99_ms']:>9.1f}")
    print(f"{result['requests_per_second']:.0f} requests/s, {result['repeated']} of them repeated")
    memory = ", ".join(f"{mib:.0f}" for mib in result["memory_mib"])
    print(f"memory at the beginning, in the middle and at the end: {memory} MiB")
    print(f"processor time {result['cpu_seconds']:.0f} s, database {result['database_mib']:.0f} MiB")
    for fault in result["faults"][:20]:
        print(f"FAULT: {fault}")
    print(f"faults: {len(result['faults'])}")


if __name__ == "__main__":
    main()
