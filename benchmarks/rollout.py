"""The E-step compared with a plain load of the same samples.

    python -m benchmarks.rollout [--two-stages] [--json]

Starts a real vLLM server with the arithmetic example's policy. Ours is the learner's client with its verifier. It draws
an iteration of the example as the allocator chooses it, from two earlier samples of each prompt. `--two-stages` draws
4 samples for each of 128 prompts twice, as gvm_paper would. The peer draws the same number of samples for each prompt,
all requested at once from vLLM's own /v1/completions in lists of 64 prompts with a bare HTTP client, and judges
nothing. Both are repeated in turn on the same server. Prints generated tokens per second, and the ratio ours/peer of
neighbouring repetitions: smallest, median, largest.
"""

import argparse
import asyncio
import tempfile
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import httpx2
from benchmarks.devices import add_device
from benchmarks.figures import spread, tell
from benchmarks.servers import rollout_server
from tests.support.in_memory_allocator import InMemoryAllocator
from tests.support.job_files import RAFT_JOB
from transformers import AutoTokenizer

from gvm_api.load import load_job
from gvm_api.spec import GVMTrainingJob
from gvm_api.spec.roles import USUAL_CONCURRENCY
from gvm_tasks.datatypes.samples import Group, Prompt, Stage
from gvm_tasks.environments.single_turn import SingleTurn
from gvm_tasks.prompts.loading import load_prompts
from gvm_tasks.rewards import Verifier
from gvm_tasks.rewards.response_text import ResponseText
from gvm_trainer.method.schedules.base import outcomes
from gvm_trainer.method.schedules.requests import Requests
from gvm_trainer.method.schedules.sampling import sample_groups
from gvm_trainer.rollouts.client import RolloutClient

PROMPTS_PER_CALL = 64
SEEN = 2
"""Number of earlier samples of each prompt, on which the allocator's choice is based."""


@dataclass(frozen=True, kw_only=True)
class Learner:
    """The learner's side of sampling."""

    job: GVMTrainingJob
    url: str
    environment: SingleTurn
    allocator: InMemoryAllocator

    def client(self) -> RolloutClient:
        """Connect to the server."""
        rollout = self.job.spec.rollout
        return RolloutClient(
            [self.url],
            max_tokens=rollout.max_response_tokens,
            concurrency=rollout.concurrency or USUAL_CONCURRENCY,
            timeout_seconds=300,
            retries=2,
        )

    async def visit(self, groups: Sequence[Group]) -> None:
        """Draw some samples of each prompt, and report them to the allocator."""
        _, seen = await self.draw(groups, {"main": [SEEN] * len(groups)}, seed=0)
        request = Requests(self.job.spec, iteration=0, policy_version=0).observe("main", outcomes(seen, "main"))
        self.allocator.observe(request)

    def chosen_sizes(self, groups: Sequence[Group], iteration: int) -> Sequence[int]:
        """The allocator's sample sizes after the earlier samples."""
        requests = Requests(self.job.spec, iteration, policy_version=1)
        return self.allocator.rules(requests.rules([group.prompt.id for group in groups], seed=0)).first_rounds

    async def draw(
        self, groups: Sequence[Group], stages: Mapping[Stage, Sequence[int]], *, seed: int
    ) -> tuple[float, Sequence[Group]]:
        """Seconds for stages with these sample sizes, and the samples."""
        async with self.client() as client:
            begun = time.perf_counter()
            for stage, sizes in stages.items():
                groups = await sample_groups(
                    client, self.environment, groups, sizes, stage=stage, seed=seed, on_progress=lambda _: None
                )
            return time.perf_counter() - begun, groups


async def plain_load(url: str, calls: Sequence[Sequence[Prompt]], max_tokens: int, seed: int) -> float:
    """Tokens per second for one sample of each prompt of each call, all requested at once."""
    async with httpx2.AsyncClient(timeout=300, limits=httpx2.Limits(max_connections=None), trust_env=False) as http:
        begun = time.perf_counter()
        posted = [
            http.post(
                f"{url}/v1/completions",
                json={
                    "model": "policy",
                    "prompt": [list(p.token_ids) for p in prompts],
                    "max_tokens": max_tokens,
                    "temperature": 1.0,
                    "seed": seed + number,
                    "logprobs": 0,
                    "return_token_ids": True,
                },
            )
            for number, prompts in enumerate(calls)
        ]
        answers = [response.raise_for_status().json() for response in await asyncio.gather(*posted)]
        num_tokens: int = sum(answer["usage"]["completion_tokens"] for answer in answers)
        return num_tokens / (time.perf_counter() - begun)


@dataclass(kw_only=True)
class Measurements:
    """Results of each repetition."""

    ours: list[float] = field(default_factory=list)
    peer: list[float] = field(default_factory=list)
    num_samples: list[int] = field(default_factory=list)

    def measure(self, learner: Learner, groups: Sequence[Group], repeat: int, *, two_stages: bool) -> None:
        """Measure both once, one after the other."""
        stages: dict[Stage, Sequence[int]] = (
            {"pilot": [4] * len(groups), "main": [4] * len(groups)}
            if two_stages
            else {"main": learner.chosen_sizes(groups, repeat)}
        )
        seconds, drawn = asyncio.run(learner.draw(groups, stages, seed=repeat))
        lengths = [[len(s.token_ids) for s in group.rollouts] for group in drawn]
        # All prompts of a call have the same seed, so the copies of a prompt go into different calls.
        most = max(len(group.rollouts) for group in drawn)
        copies = [[group.prompt for group in drawn if len(group.rollouts) > copy] for copy in range(most)]
        calls = [copy[at : at + PROMPTS_PER_CALL] for copy in copies for at in range(0, len(copy), PROMPTS_PER_CALL)]
        self.ours.append(sum(map(sum, lengths)) / seconds)
        self.num_samples.append(sum(map(len, calls)))
        longest = learner.job.spec.rollout.max_response_tokens
        self.peer.append(asyncio.run(plain_load(learner.url, calls, longest, 1000 * repeat)))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--json", action="store_true", help="print one JSON object")
    parser.add_argument("--repeats", type=int, default=7)
    parser.add_argument("--two-stages", action="store_true")
    add_device(parser)
    options = parser.parse_args()
    job = load_job(RAFT_JOB)
    num_prompts = 128 if options.two_stages else job.spec.algorithm.prompts_per_iteration
    tokenizer = AutoTokenizer.from_pretrained(job.spec.model.path)
    training, _ = load_prompts(job.spec, tokenizer)
    groups = [Group(prompt=prompt) for prompt in training.prompts[:num_prompts]]
    with (
        tempfile.TemporaryDirectory() as scratch,
        rollout_server(job, Path(scratch) / "server.log", options.device) as url,
        Verifier(job.spec.reward) as verifier,
    ):
        environment = SingleTurn(ResponseText(tokenizer, job.spec.reward), verifier)
        learner = Learner(job=job, url=url, environment=environment, allocator=InMemoryAllocator(job.spec.allocation))
        asyncio.run(learner.visit(groups))  # warms up server and verifier
        Measurements().measure(learner, groups, 0, two_stages=options.two_stages)  # and the peer's endpoint
        speeds = Measurements()
        for repeat in range(1, options.repeats + 1):
            speeds.measure(learner, groups, repeat, two_stages=options.two_stages)
    result = {
        "benchmark": "rollout",
        "two_stages": options.two_stages,
        "prompts": len(groups),
        "samples": spread(speeds.num_samples),
        "ours_tokens_per_second": spread(speeds.ours),
        "peer": f"vLLM /v1/completions, {PROMPTS_PER_CALL} prompts a call, all calls at once",
        "peer_tokens_per_second": spread(speeds.peer),
        "ratio": spread([our_rate / peer_rate for our_rate, peer_rate in zip(speeds.ours, speeds.peer, strict=True)]),
    }
    tell(result, as_json=options.json)


if __name__ == "__main__":
    main()
