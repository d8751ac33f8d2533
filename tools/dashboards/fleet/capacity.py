"""Panels on GPUs, pods and the operator's queue."""

from functools import partial

from tools.dashboards import panels
from tools.dashboards.panels import NO_OPERATOR, Frame, Query, bars, lines, number, stacked
from tools.dashboards.promql import CHOSEN_NAMESPACES as JOBS
from tools.dashboards.promql import EACH_JOB, JOB_NAME, hours, over_jobs

_GPUS = JOBS.newest("gvm_job_gpus", *EACH_JOB, "role")
_GPUS_IN_USE = JOBS.newest("gvm_job_active_gpus", *EACH_JOB, "role")
"""Without the zeros of finished jobs, because Prometheus limits the samples that a query may hold in memory."""


def gpu_counts() -> tuple[panels.Number, ...]:
    """Requested GPUs, now and over time."""
    small = partial(Frame, width=4, height=4, none=NO_OPERATOR)
    return (
        number(
            small(
                "GPUs requested",
                "By all desired pods, whether they have a node or not.",
                panels.GPUS,
            ),
            Query(over_jobs(_GPUS)),
        ),
        number(
            small("GPU-hours", "Requested GPUs × time over the selected range, to the minute.", panels.GPU_HOURS),
            Query(over_jobs(hours(_GPUS_IN_USE))),
        ),
    )


def gpus() -> tuple[panels.Lines | panels.Bars, ...]:
    """Which jobs hold the GPUs, and which pods are not ready."""
    says = "GPUs requested by the jobs' pods, whether they have a node or not."
    ready, desired = (JOBS.newest(f"gvm_job_pods_{which}", *EACH_JOB, "role") for which in ("ready", "desired"))
    return (
        stacked(
            Frame("GPUs by namespace", says, panels.GPUS, width=6, none=NO_OPERATOR),
            Query(f"sum by (namespace) ({_GPUS})", "{{namespace}}"),
        ),
        stacked(
            Frame("GPUs by job", says, panels.GPUS, width=6, none=NO_OPERATOR),
            Query(f"sum by (namespace, job) ({_GPUS})", JOB_NAME),
        ),
        bars(
            Frame(
                "GPU-hours by job",
                "Requested GPUs × time over the selected range, including deleted jobs.",
                panels.GPU_HOURS,
                width=6,
                none="no GPUs requested",
            ),
            Query(hours(_GPUS_IN_USE, *EACH_JOB), JOB_NAME),
        ),
        lines(
            Frame(
                "Pods not ready",
                "Desired pods minus ready ones, by role. Normal: 0, except while jobs start or restart.",
                panels.COUNT,
                width=6,
                none=NO_OPERATOR,
            ),
            Query(f"sum by (role) (clamp_min({desired} - {ready}, 0))", "{{role}}"),
            low=0,
        ),
    )


def operator() -> tuple[panels.Lines, ...]:
    """Whether the operator keeps up."""
    return (
        lines(
            Frame(
                "Jobs waiting for the operator",
                "Jobs waiting to be reconciled. Normal: near 0. It grows if settings.workers is too low or the API "
                "server is slow.",
                panels.COUNT,
                width=12,
                none=NO_OPERATOR,
            ),
            Query("sum(gvm_operator_queue_length)", "due"),
            low=0,
        ),
        lines(
            Frame(
                "Failed reconciliations",
                "Failed reconciliations per second, by cause. Normal: 0. An occasional Conflict is "
                "harmless. See also the operator's dashboard.",
                panels.PER_SECOND,
                width=12,
                none="no errors",
            ),
            Query("sum by (reason) (rate(gvm_operator_reconcile_errors_total[$__rate_interval]))", "{{reason}}"),
            low=0,
        ),
    )
