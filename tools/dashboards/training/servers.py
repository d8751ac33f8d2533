"""Panels on weight sync, health and the vLLM servers."""

from functools import partial

from tools.dashboards import panels
from tools.dashboards.boards import Row
from tools.dashboards.panels import Frame, Query, lines, number, stacked
from tools.dashboards.promql import ONE_JOB as JOB

_QUANTILES = ((0.5, "p50"), (0.95, "p95"), (0.99, "p99"))


def rows() -> tuple[Row, Row, Row]:
    """All three rows."""
    return (
        Row("Weight sync", _sync()),
        Row("Health", (*_trouble(), *_allocator())),
        Row("vLLM servers", (*_load(), *_latency())),
    )


def _sync() -> tuple[panels.Lines, ...]:
    return (
        lines(
            Frame(
                "Parity of servers and learner",
                "Difference in nats between the log-probabilities of servers and learner for sampled tokens, "
                "at its worst "
                "since the previous point. Normal: the mean is far below the tolerance. Above it the run fails, "
                "because it would train on samples from another model.",
                "sci",
                width=12,
            ),
            Query(JOB.peak("gvm_parity_mean_abs_nats"), "mean"),
            Query(JOB.peak("gvm_parity_max_abs_nats"), "largest"),
            Query(JOB.newest("gvm_parity_tolerance_nats"), "tolerance of the mean"),
            is_log=True,
        ),
        lines(
            Frame(
                "Weight sync time",
                "Time until all servers have the new weights. Normal: seconds, without a trend.",
                panels.SECONDS,
                width=6,
            ),
            Query(JOB.iteration_mean("gvm_weight_sync_seconds"), "mean"),
            Query(JOB.iteration_quantile(0.95, "gvm_weight_sync_seconds"), "p95"),
            low=0,
        ),
        lines(
            Frame(
                "Weights sent",
                "Bytes per second during a sync. The weights count once, however many servers there are.",
                "Bps",
                width=6,
            ),
            Query(JOB.ratio("gvm_weight_sync_bytes_total", per="gvm_weight_sync_seconds_sum"), "while syncing"),
            low=0,
        ),
    )


def _trouble() -> tuple[panels.Lines | panels.Number, ...]:
    quarter = partial(Frame, width=6, none=panels.UNSCRAPED)
    return (
        lines(
            quarter(
                "Retries",
                "Repeated requests since the learner started, by target. Normal: flat, with a small step after a "
                "server has restarted. A steady rise fires an alert.",
                panels.COUNT,
            ),
            Query(JOB.peak("gvm_retries_total", "target"), "{{target}}"),
            low=0,
            high=5,
        ),
        lines(
            quarter(
                "Samples not judged",
                "Share of the samples that could not be judged, because the reward took too long or failed. They are "
                "not trained on. Normal: 0.",
                panels.SHARE,
                none="available after the first iteration",
            ),
            Query(JOB.ratio("gvm_verifier_failures_total", "cause", per="gvm_samples_total"), "{{cause}}"),
            low=0,
            high=0.01,
        ),
        lines(
            quarter(
                "Samples in flight",
                "Samples waiting or in progress at the servers and at the verifier, averaged since the previous "
                "point. Normal: the verifier is near 0. If it grows, raise reward.workers.",
                panels.SAMPLES,
            ),
            Query(JOB.mean_total("gvm_queue_depth", "queue"), "{{queue}}"),
            low=0,
        ),
        stacked(
            quarter(
                "Scraped processes",
                "Number of processes by role. Normal: as many as the job has, but only the first pod of a learner. If "
                "a role is missing, its panels are empty; docs/metrics.md explains how to scrape it.",
                panels.COUNT,
            ),
            Query(JOB.total("up", "role"), "{{role}}"),
        ),
    )


def _allocator() -> tuple[panels.Lines | panels.Number, ...]:
    return (
        lines(
            Frame(
                "Requests to the allocator",
                "Duration that 95 % of the requests stay below, by route. Normal: below a second; plans for many "
                "thousand prompts take longest.",
                panels.SECONDS,
                width=9,
                none=panels.UNSCRAPED,
            ),
            # A route without requests has NaN, which leaves Grafana without an axis.
            Query(f"{JOB.quantile(0.95, 'gvm_allocator_request_seconds', 'route')} >= 0", "{{route}}"),
            low=0,
        ),
        lines(
            Frame(
                "Answers from the allocator",
                "Requests per second, by status code. Normal: 200. A 404 at the start is a learner asking for state "
                "before there is any. 409 and 5xx are errors.",
                "reqps",
                width=6,
                none=panels.UNSCRAPED,
            ),
            Query(JOB.rate("gvm_allocator_request_seconds_count", "code"), "{{code}}"),
            low=0,
        ),
        lines(
            Frame(
                "Planning time",
                "Time the allocator needs to compute an allocation, without the request itself. Normal: milliseconds.",
                panels.SECONDS,
                width=6,
            ),
            Query(JOB.iteration_mean("gvm_plan_seconds"), "mean"),
            Query(JOB.iteration_quantile(0.95, "gvm_plan_seconds"), "p95"),
            low=0,
        ),
        number(
            Frame(
                "Dropped prompts",
                "Training prompts that are longer than maxPromptTokens and never sampled. Normal: 0, or as many as "
                "you expect.",
                panels.COUNT,
                width=3,
            ),
            Query(JOB.last_known("gvm_dropped_prompts")),
            steps=((None, "green"), (1, "yellow")),
        ),
    )


def _load() -> tuple[panels.Lines, ...]:
    hits = JOB.rate("vllm:prefix_cache_hits_total")
    asked = JOB.rate("vllm:prefix_cache_queries_total")
    return (
        lines(
            Frame(
                "Requests at the servers",
                "Running and waiting requests of all servers, averaged since the previous point. Normal while "
                "sampling: many running, few waiting. If many wait and the KV cache is full, lower "
                "rollout.concurrency or add servers.",
                panels.COUNT,
                none=panels.UNSCRAPED,
            ),
            Query(JOB.mean_total("vllm:num_requests_running"), "running"),
            Query(JOB.mean_total("vllm:num_requests_waiting"), "waiting"),
            Query(JOB.rate("vllm:num_preemptions_total"), "preempted per second"),
            low=0,
        ),
        lines(
            Frame(
                "KV cache in use",
                "Highest use since the previous point, by server. Normal: high but below 100 % while sampling. At "
                "100 % requests are interrupted and recomputed.",
                panels.SHARE,
                none=panels.UNSCRAPED,
            ),
            Query(JOB.peak("vllm:kv_cache_usage_perc", "instance"), "{{instance}}"),
            low=0,
            high=1,
        ),
        lines(
            Frame(
                "Tokens at the servers",
                "Tokens per second that the servers generate and read. Normal: steady while sampling. The long tail "
                "at the end of a stage comes from a few long responses.",
                panels.TOKENS_PER_SECOND,
                none=panels.UNSCRAPED,
            ),
            Query(JOB.rate("vllm:generation_tokens_total"), "generated"),
            Query(JOB.rate("vllm:prompt_tokens_total"), "read"),
            low=0,
        ),
        lines(
            Frame(
                "Prefix cache hits",
                "Share of prompt tokens found in the cache. Normal: high, because samples of one prompt share it. "
                "Short prompts have no hits, and a weight sync clears the cache. There is no line while no requests "
                "arrive.",
                panels.SHARE,
                none=panels.UNSCRAPED,
            ),
            Query(f"{hits} / {asked}", "hits"),
            low=0,
            high=1,
        ),
    )


def _latency() -> tuple[panels.Lines, ...]:
    def quantiles(metric: str) -> list[Query]:
        return [Query(JOB.quantile(q, metric), name) for q, name in _QUANTILES]

    return (
        lines(
            Frame(
                "Time to first token",
                "From a request's arrival. Normal: below a second; it grows with the number of waiting requests.",
                panels.SECONDS,
                none=panels.UNSCRAPED,
            ),
            *quantiles("vllm:time_to_first_token_seconds"),
            low=0,
        ),
        lines(
            Frame(
                "Request time",
                "From a request's arrival to its last token. A stage ends when the slowest requests (p99) do. Normal: "
                "far below rollout.requestTimeoutSeconds.",
                panels.SECONDS,
                none=panels.UNSCRAPED,
            ),
            *quantiles("vllm:e2e_request_latency_seconds"),
            low=0,
        ),
    )
