"""The dashboard of one job: does it learn, what does the allocation gain, what does it cost, is it healthy?"""

from tools.dashboards.boards import TRAINING, Annotation, Board, datasource, label_values, window
from tools.dashboards.promql import ONE_JOB
from tools.dashboards.training import allocation, cost, learning, servers, spending, task

_KNOWN = '{__name__=~"gvm_iteration|gvm_job_phase"}'
"""Jobs that are training or waiting in the cluster."""


def board() -> Board:
    """The whole dashboard."""
    return Board(
        uid=TRAINING,
        says="One training job: learning, findings, choice of prompts, cost, health.",
        variables=(
            datasource(),
            label_values("namespace", "Namespace", f"label_values({_KNOWN}, namespace)"),
            label_values("job", "Job", f'label_values({_KNOWN[:-1]}, namespace="$namespace"}}, job)'),
            window(),
        ),
        rows=(
            learning.glance(),
            *learning.rows(),
            learning.objective_row(),
            task.row(),
            allocation.row(),
            allocation.unequal_sizes_row(),
            spending.row(),
            *cost.rows(),
            *servers.rows(),
        ),
        annotations=(Annotation("Learner restarts", _restarts(), "orange", "The learner restarted."),),
        span="now-1h",
    )


def _restarts() -> str:
    """Restarts as counted by the operator, or without one, resets of the learner's counters."""
    resets = f"{ONE_JOB.resets('gvm_weight_sync_bytes_total')} unless on () {ONE_JOB.of('gvm_job_restarts')}"
    return f"{ONE_JOB.rises('gvm_job_restarts')} or ({resets})"
