"""Samples a group of responses to each of some problems on vLLM. Run it again to continue."""

import argparse
import random
import tempfile
import zlib
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path

import httpx2
from benchmarks.prediction.record import GROUP_SIZE, MODEL, RECORD, Problem, Sample, SampledProblem, read_record
from benchmarks.servers import rollout_server
from tests.support.job_files import read_job

from gvm_api.spec import GVMTrainingJob

_MAX_RESPONSE_TOKENS = 256
_CONCURRENT_PROBLEMS = 96
_REQUEST_SECONDS = 3600.0
_SPEC = {
    "model": {"path": MODEL, "dtype": "float32"},
    "dataset": {"path": "unused.jsonl", "maxPromptTokens": 256},
    "rollout": {
        "maxResponseTokens": _MAX_RESPONSE_TOKENS,
        "engineArgs": {"block-size": 32, "max-num-seqs": GROUP_SIZE * _CONCURRENT_PROBLEMS},
        "env": [{"name": "VLLM_CPU_KVCACHE_SPACE", "value": "4"}],
    },
}


def _sample_group(client: httpx2.Client, model: str, problem: Problem) -> SampledProblem:
    request = {
        "model": model,
        "messages": problem.messages,
        "n": GROUP_SIZE,
        "temperature": 1.0,
        "max_tokens": _MAX_RESPONSE_TOKENS,
        "seed": zlib.crc32(problem.id.encode()),
        "return_token_ids": True,
    }
    reply = client.post("/v1/chat/completions", json=request).raise_for_status().json()
    samples = [
        Sample(
            text=choice["message"]["content"],
            num_tokens=len(choice["token_ids"]),
            is_truncated=choice["finish_reason"] == "length",
        )
        for choice in reply["choices"]
    ]
    return SampledProblem(problem=problem, prompt_token_ids=reply["prompt_token_ids"], samples=samples)


def sample(problems: Sequence[Problem], record: Path) -> None:
    """Append each problem to the record as soon as its group is complete."""
    job = GVMTrainingJob.model_validate(read_job(Path("examples/first.yaml")) | {"spec": _SPEC})
    with (
        tempfile.TemporaryDirectory() as scratch,
        ThreadPoolExecutor(_CONCURRENT_PROBLEMS) as pool,
        rollout_server(job, Path(scratch) / "server.log") as url,
        httpx2.Client(base_url=url, timeout=_REQUEST_SECONDS, trust_env=False) as client,
        record.open("a", encoding="utf-8") as file,
    ):
        model = client.get("/v1/models").raise_for_status().json()["data"][0]["id"]
        requests = [pool.submit(_sample_group, client, model, problem) for problem in problems]
        for request in as_completed(requests):
            print(request.result().model_dump_json(), file=file, flush=True)


def main() -> None:
    """The command."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("data", type=Path, help="a folder with train.jsonl, with id, source, prompt and answer")
    parser.add_argument("--record", type=Path, default=RECORD)
    parser.add_argument("--problems", type=int, default=1000)
    options = parser.parse_args()
    problems = [Problem.model_validate_json(line) for line in (options.data / "train.jsonl").read_bytes().splitlines()]
    random.Random(0).shuffle(problems)
    done = {sampled.problem.id for sampled in read_record(options.record)}
    missing = [problem for problem in problems[: options.problems] if problem.id not in done]
    options.record.parent.mkdir(parents=True, exist_ok=True)
    if missing:
        sample(missing, options.record)
    print(f"{options.record} has {len(done) + len(missing)} problems")


if __name__ == "__main__":
    main()
