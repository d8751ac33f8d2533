"""The allocator's metrics."""

from gvm_metrics.family import of_job, of_process

_SECONDS = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0)

ALLOCATOR = (
    of_job(
        "gvm_allocation_budget_samples_total",
        "counter",
        "samples",
        "Planned samples, without the pilot of gvm_paper.",
    ),
    of_job(
        "gvm_allocation_floor_hits_total",
        "counter",
        "prompts",
        "Prompts that were given minSamples; 0 under schedule sequential.",
    ),
    of_job(
        "gvm_allocation_cap_hits_total",
        "counter",
        "prompts",
        "Prompts that were given maxSamples; 0 under schedule sequential.",
    ),
    of_job("gvm_allocation_known_prompts", "gauge", "prompts", "Prompts with recorded results."),
    of_job(
        "gvm_ledger_samples_total", "counter", "samples", "Samples recorded in the ledger, each counted once.", "stage"
    ),
    of_job(
        "gvm_plan_seconds",
        "histogram",
        "seconds",
        "Time needed to compute an iteration's allocation.",
        buckets=_SECONDS,
    ),
    of_process(
        "gvm_allocator_request_seconds",
        "histogram",
        "seconds",
        "Duration of requests to the allocator, by route and status code.",
        "namespace",
        "method",
        "route",
        "code",
        buckets=_SECONDS,
    ),
)
"""Exported by a job's allocator."""
