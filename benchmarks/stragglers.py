"""Whether a server runs dry while a few very long responses finish: real vLLM, learner and weight sync, on CPUs.

    python -m benchmarks.stragglers [--leads 1 2] [--iterations 10] [--json]

An iteration has 512 responses. One prompt in 64 is answered with 256 tokens, and the others with about 16. The server
takes 64 at a time, and is dry if it has at most 16, by its own metrics. The first and last iterations are left out.
"""

import argparse
import re
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from statistics import fmean
from unittest import mock

import httpx2
import torch
from benchmarks.figures import tell
from benchmarks.servers import rollout_server
from benchmarks.studies.records import write_rows
from benchmarks.studies.runner import in_new_process
from tests.support.lab import run as lab
from transformers import AutoConfig, AutoModelForCausalLM, AutoTokenizer

from gvm_api import yaml_format
from gvm_api.load import load_job
from gvm_api.spec import API_VERSION, KIND
from gvm_runs.directory import RunDirectory
from gvm_trainer.factory.engine import build_engine
from gvm_trainer.weight_sync.staged import HttpWeightSync

_TOKENIZER = Path(__file__).parents[1] / "examples/arithmetic/policy"
_CONCURRENCY, _DRY, _ENDLESS = 64, 16, "="
_REQUESTS = re.compile(r"^vllm:num_requests_(?:running|waiting)\{.*\} (\S+)$", re.MULTILINE)


def _write_task(folder: Path) -> None:
    """The policy's next token only depends on the last one. It is random, except that `_ENDLESS` repeats itself."""
    tokenizer = AutoTokenizer.from_pretrained(_TOKENIZER)
    (endless,) = tokenizer.encode(_ENDLESS, add_special_tokens=False)
    sizes = {"hidden_size": 64, "intermediate_size": 64, "num_hidden_layers": 1, "num_attention_heads": 2}
    tokens = {"vocab_size": len(tokenizer), "eos_token_id": tokenizer.eos_token_id, "bos_token_id": None}
    torch.manual_seed(0)
    config = AutoConfig.for_model("llama", **sizes, **tokens)
    model = AutoModelForCausalLM.from_config(config)  # type: ignore[no-untyped-call]  # transformers leaves it untyped
    with torch.no_grad():
        model.model.embed_tokens.weight[:, 0], model.model.embed_tokens.weight[endless, 0] = -10.0, 10.0
        model.lm_head.weight[:, 0], model.lm_head.weight[endless, 0] = 0.0, 2.0
    model.save_pretrained(folder / "policy")
    tokenizer.save_pretrained(folder / "policy")
    rows = ({"prompt": f"{n}{'+' if n % 64 else _ENDLESS}", "answer": "7"} for n in range(4096))
    write_rows(folder / "prompts.jsonl", rows)


def _write_job(folder: Path, lead: int, iterations: int) -> Path:
    spec = {
        "model": {"path": str(folder / "policy"), "dtype": "float32"},
        "dataset": {"path": str(folder / "prompts.jsonl"), "useChatTemplate": False, "maxPromptTokens": 8},
        "reward": {"type": "regex", "pattern": "7", "workers": 1},
        "algorithm": {"name": "grpo", "maxStaleness": lead, "maxIterations": iterations, "promptsPerIteration": 256},
        "allocation": {"policy": "uniform", "samplesPerPrompt": 2},
        "rollout": {"maxResponseTokens": 256, "concurrency": _CONCURRENCY},
        "learner": {"zeroStage": 0, "stopOnCollapse": False},
        "evaluation": {"datasets": []},
    }
    job = {"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": "stragglers"}, "spec": spec}
    (file := folder / f"lead-{lead}.yaml").write_text(yaml_format.dump(job))
    return file


def _train(file: Path, url: str) -> None:
    torch.set_num_threads(1)
    spec = load_job(file).spec
    sync = HttpWeightSync(
        [url],
        directory=file.with_suffix(".weights"),
        advertise_host="127.0.0.1",
        bind_host="127.0.0.1",
        port=0,
        timeout_seconds=300,
        mid_response=spec.algorithm.max_staleness > 1,
    )
    with closing(sync), closing(lab.one_rank(spec)) as gang, mock.patch.object(lab, "InProcessSync", return_value=sync):
        lab.run_around(gang, build_engine(spec, gang), mock.sentinel.sampler, file, file.with_suffix(""), urls=[url])


@contextmanager
def _watching(url: str) -> Iterator[list[tuple[float, float]]]:
    """The server's number of requests, with the time of each reading."""
    readings, has_ended = list[tuple[float, float]](), threading.Event()

    def watch() -> None:
        with httpx2.Client(timeout=60, trust_env=False) as http:
            while not has_ended.wait(0.1):
                readings.append((time.time(), sum(map(float, _REQUESTS.findall(http.get(f"{url}/metrics").text)))))

    (thread := threading.Thread(target=watch)).start()
    try:
        yield readings
    finally:
        has_ended.set()
        thread.join()


def measure(file: Path, url: str, left_out: int) -> dict[str, float]:
    """The figures of one run, without its first iteration and its last `left_out`."""
    with _watching(url) as readings:
        in_new_process(_train, file, url)
    first, *records = RunDirectory(file.with_suffix("")).read_metrics().records[1:-left_out]
    began, ended = first.time or 0.0, records[-1].time or 0.0
    loads = [num for at, num in readings if began <= at <= ended]
    return {
        "dry_percent": round(100 * fmean(num <= _DRY for num in loads), 1),
        "mean_requests": round(fmean(loads), 1),
        "unused_percent": round(100 * fmean(record.unused_rollout or 0.0 for record in records), 1),
        "long_percent": round(100 * fmean(record.truncated_fraction or 0.0 for record in records), 1),
        "token_age": round(fmean(record.token_age_mean or 0.0 for record in records), 2),
        "seconds_per_iteration": round((ended - began) / len(records), 2),
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--leads", type=int, nargs="+", default=[1, 2], help="values of maxStaleness")
    parser.add_argument("--iterations", type=int, default=10)
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    left_out = max(options.leads) + 1
    if options.iterations < left_out + 2:
        parser.error(f"--iterations {options.iterations} leaves none to measure; give at least {left_out + 2}")
    with tempfile.TemporaryDirectory() as scratch:
        _write_task(folder := Path(scratch))
        files = {lead: _write_job(folder, lead, options.iterations) for lead in options.leads}
        with rollout_server(load_job(files[options.leads[0]]), folder / "server.log") as url:
            for lead, file in files.items():
                tell({"maxStaleness": lead} | measure(file, url, left_out), as_json=options.json)


if __name__ == "__main__":
    main()
