"""The dashboard of the operator: does it reconcile its jobs, and does the API server respond?"""

from functools import partial

from tools.dashboards import panels
from tools.dashboards.boards import OPERATOR, Board, Row, any_of, datasource, label_values
from tools.dashboards.fleet.jobs import OPEN, by_phase, counts
from tools.dashboards.panels import NO_OPERATOR, Frame, Query, column, lines, number, rows
from tools.dashboards.promql import CHOSEN_NAMESPACES as JOBS
from tools.dashboards.promql import SCRAPES


def board() -> Board:
    """The whole dashboard."""
    return Board(
        uid=OPERATOR,
        says="The GVM operator: reconciliations, API requests, and the phases of its jobs.",
        variables=(
            datasource(),
            any_of(label_values("namespace", "Namespace", "label_values(gvm_job_phase, namespace)")),
        ),
        rows=(
            Row("At a glance", (*counts(), *_heart())),
            Row("Reconciliations", _looks()),
            Row("API server and jobs", (_requests(), by_phase(12), _jobs())),
        ),
        annotations=(),
    )


def _heart() -> tuple[panels.Number, ...]:
    small = partial(Frame, width=4, height=4, none=NO_OPERATOR)
    return (
        number(
            small(
                "Time since the last resync",
                "Time since the last complete listing. Normal: below settings.resyncSeconds. The health check fails "
                "if it gets too old.",
                panels.SECONDS,
            ),
            Query("time() - max(gvm_operator_last_resync_timestamp_seconds)"),
            steps=((None, "green"), (120, "orange"), (300, "red")),
        ),
        number(
            small("Jobs waiting", "Jobs waiting to be reconciled. Normal: near 0.", panels.COUNT),
            Query("sum(gvm_operator_queue_length)"),
            steps=((None, "green"), (50, "orange")),
        ),
    )


def _looks() -> tuple[panels.Lines, ...]:
    seconds = "gvm_operator_reconcile_duration_seconds_bucket"
    quarter = partial(Frame, width=6, none=NO_OPERATOR)
    return (
        lines(
            quarter(
                "Reconciliations",
                "Reconciliations per second, by result. Normal: no errors.",
                panels.PER_SECOND,
            ),
            Query(f"sum by (result) (rate(gvm_operator_reconcile_total[{SCRAPES}]))", "{{result}}"),
            low=0,
        ),
        lines(
            Frame(
                "Reconciliation errors",
                "Failed reconciliations per second, by cause. Normal: none. An occasional Conflict is harmless. Bug "
                "is not; see the operator's log.",
                panels.PER_SECOND,
                width=6,
                none="no errors",
            ),
            Query(f"sum by (reason) (rate(gvm_operator_reconcile_errors_total[{SCRAPES}]))", "{{reason}}"),
            low=0,
        ),
        lines(
            quarter(
                "Reconciliation time",
                "Quantiles over all jobs. Normal: below a second, most of it waiting for the API server.",
                panels.SECONDS,
            ),
            *(
                Query(f"histogram_quantile({q}, sum by (le) (rate({seconds}[{SCRAPES}])))", name)
                for q, name in ((0.5, "p50"), (0.95, "p95"), (0.99, "p99"))
            ),
            low=0,
        ),
        lines(
            quarter(
                "Jobs waiting over time",
                "Jobs waiting to be reconciled. Normal: near 0. If it grows, raise settings.workers.",
                panels.COUNT,
            ),
            Query("sum(gvm_operator_queue_length)", "due"),
            low=0,
        ),
    )


def _requests() -> panels.Lines:
    return lines(
        Frame(
            "API requests",
            "Requests to the API server per second, by verb, resource and status; 0 means no answer. Normal: 2xx, and "
            "an occasional 409.",
            "reqps",
            width=12,
            none=NO_OPERATOR,
        ),
        Query(
            f"sum by (verb, resource, code) (rate(gvm_operator_api_requests_total[{SCRAPES}]))",
            "{{verb}} {{resource}} {{code}}",
        ),
        low=0,
    )


def _jobs() -> panels.Table:
    kind = f"max by (namespace, job, policy, algorithm, model) ({JOBS.of('gvm_job_info')})"
    frame = Frame(
        "Jobs",
        "All jobs with their phase. A job's name opens its training dashboard.",
        "none",
        width=24,
        height=10,
        none="no jobs",
    )
    names = ("namespace", "job", "phase", "algorithm", "policy", "model")
    table = rows(
        frame,
        Query(f"{JOBS.headings()} * on (namespace, job) group_left (policy, algorithm, model) {kind}"),
        columns={name: name for name in names},
        drop=("Value",),
    )
    return column(table, "job", link=OPEN)
