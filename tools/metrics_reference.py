"""Generates docs/metrics.md, the page with every metric: `python -m tools.metrics_reference`.

The descriptions come from `gvm_metrics.catalogue`. Only vLLM's own metrics are described here.
"""

from collections.abc import Sequence

from gvm_metrics.catalogue import BY_PROCESS
from gvm_metrics.family import DIFFICULTIES, STAGES, Family
from tools.markdown import code_list, table

VLLM = {
    "vllm:num_requests_running": "Requests being processed.",
    "vllm:num_requests_waiting": "Requests waiting for a free place.",
    "vllm:num_preemptions_total": "Requests interrupted because the KV cache was full, to be recomputed later.",
    "vllm:kv_cache_usage_perc": "Share of the KV cache in use, 0 to 1.",
    "vllm:generation_tokens_total": "Tokens generated.",
    "vllm:prompt_tokens_total": "Prompt tokens processed, once per request.",
    "vllm:prefix_cache_queries_total": "Prompt tokens looked up in the prefix cache.",
    "vllm:prefix_cache_hits_total": "Prompt tokens found there.",
    "vllm:time_to_first_token_seconds": "Histogram: from a request's arrival to its first token.",
    "vllm:e2e_request_latency_seconds": "Histogram: from a request's arrival to its last token.",
}
"""The metrics of vLLM that the dashboards use."""

_SERVED = {
    "learner": "Exported by the first pod of a job's learner, on port 8000 (`http`).",
    "allocator": "Exported by a job's allocator, on port 8000 (`http`).",
    "operator": "Exported by the operator, on port 9090 (`metrics`, `settings.metricsPort`). Series of a job disappear "
    "when it is deleted.",
}

_HEAD = """\
# Metrics

`make generate` writes this page from `gvm_metrics.catalogue`. The [dashboards](monitoring.md#grafana-and-prometheus)
and [alerts](alerts.md) use these names.

All processes serve Prometheus' text format at `/metrics`, without authentication. Names begin with `gvm_`, times are in
seconds, and shares range from 0 to 1. `namespace` and `job` identify the training job. A job has fewer than 500 series,
whatever its size, not counting vLLM's own and the learning curve, which has up to five for each of its points.

- Gauges that describe an iteration, such as loss or accuracy, keep their value until the next one. A value that
  was not measured has no series, and NaN is one that is not finite.
- Most of the learner's counters change once per iteration, so `rate()` is only correct over many iterations. See
  [rates in your own queries](monitoring.md#rates-in-your-own-queries). Counters start at 0 when a process restarts.
- The learner exits after its last iteration, often before Prometheus has seen it. `metrics.jsonl` has all iterations,
  and the job's status the final score.
- A reward with other values than 0 and 1 and no `acceptThreshold` is graded. Its score is the mean reward, and the
  gauges of accuracy and of accepted samples are absent."""

_KEYS = """\
These gauges show a [key of `metrics.jsonl`](metrics-jsonl.md) for the last iteration. If the key was not measured, the
gauge has no series."""

_SCRAPING = """\
## A run on one machine

While `gvm run` is running, `RUN_DIR/targets.json` lists the addresses of its processes in the format of Prometheus'
file-based discovery, with the labels `namespace`, `job`, `role` and `process`. Save this as `prometheus.yml` in the
directory that contains `runs/`, and list the runs that you want to see:

```yaml
global:
  scrape_interval: 5s
scrape_configs:
- job_name: gvm
  honor_labels: true                     # keep the training job's namespace and job
  file_sd_configs:
  - files: [runs/arithmetic/targets.json]
    refresh_interval: 5s                 # finds a run that starts later
```

    prometheus --config.file prometheus.yml

Then add http://127.0.0.1:9090 to Grafana and import `training.json` and `convergence.json` from
`charts/gvm-operator/dashboards/`. To watch several runs, list the `targets.json` of each, and name the jobs
differently.

For a cluster, see [Monitoring](monitoring.md#grafana-and-prometheus)."""

_VLLM = """\
## vLLM

The servers export vLLM's own metrics, which begin with `vllm:` and have the labels `model_name` and `engine`. The
dashboards use these:"""


def text() -> str:
    """The whole page as Markdown."""
    sections = (_section(process, families) for process, families in BY_PROCESS.items())
    return "\n\n".join((_HEAD, *sections, _vllm(), _SCRAPING)) + "\n"


def _section(process: str, families: Sequence[Family]) -> str:
    words = {
        "learner": f" For samples and tokens, `stage` is one of {code_list(STAGES)}.",
        "allocator": f" `accept_rate` is a range of estimated shares of high rewards: {code_list(DIFFICULTIES)}.",
    }
    head = f"## {process.capitalize()}\n\n{_SERVED[process]}{words.get(process, '')}\n\n"
    shared = [label for label in families[0].labels if all(label in family.labels for family in families)]
    if shared:
        head += f"All have the labels {code_list(shared)}. Further ones are in braces.\n\n"
    rows = [_row(family, shared) for family in families if not family.key]
    return head + table(("metric", "type", "description"), rows) + _keys(families)


def _keys(families: Sequence[Family]) -> str:
    rows = [(f"`{family.name}`", f"`{family.key}`", family.meaning) for family in families if family.key]
    return f"\n\n{_KEYS}\n\n" + table(("metric", "key", "description"), rows) if rows else ""


def _row(family: Family, shared: Sequence[str]) -> tuple[str, ...]:
    labels = ",".join(label for label in family.labels if label not in shared)
    return f"`{family.name}{{{labels}}}`" if labels else f"`{family.name}`", family.kind, family.meaning


def _vllm() -> str:
    return f"{_VLLM}\n\n" + table(("metric", "description"), [(f"`{name}`", meaning) for name, meaning in VLLM.items()])


if __name__ == "__main__":
    print(text(), end="")
