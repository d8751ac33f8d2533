"""The allocator's metrics."""

from gvm_metrics.family import PROCESS, counter, gauge, histogram

_SECONDS = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0)

ALLOCATOR = (
    counter("gvm_allocation_budget_samples_total", "samples", "Planned samples, without the pilot of gvm_paper."),
    counter("gvm_allocation_floor_hits_total", "prompts", "Prompts that were given minSamples; only under gvm_paper."),
    counter("gvm_allocation_cap_hits_total", "prompts", "Prompts that were given maxSamples; only under gvm_paper."),
    gauge("gvm_allocation_known_prompts", "prompts", "Prompts with recorded results."),
    counter("gvm_ledger_samples_total", "samples", "Samples recorded in the ledger, each counted once.", "stage"),
    histogram("gvm_plan_seconds", "seconds", "Time needed to compute an iteration's allocation.", buckets=_SECONDS),
    histogram(
        "gvm_allocator_request_seconds",
        "seconds",
        "Duration of requests to the allocator, by route and status code.",
        "namespace",
        "method",
        "route",
        "code",
        buckets=_SECONDS,
        of=PROCESS,
    ),
)
"""Exported by a job's allocator."""
