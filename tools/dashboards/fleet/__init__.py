"""The dashboard of all jobs: which are running, waiting or failed, and which GPUs they hold."""

from tools.dashboards.boards import FLEET, Annotation, Board, Row, any_of, datasource, label_values
from tools.dashboards.fleet import capacity, jobs
from tools.dashboards.promql import CHOSEN_NAMESPACES as JOBS


def board() -> Board:
    """The whole dashboard."""
    return Board(
        uid=FLEET,
        says="All jobs of the selected namespaces: phases, progress, waiting, failures, GPUs.",
        variables=(
            datasource(),
            any_of(label_values("namespace", "Namespace", "label_values(gvm_job_phase, namespace)")),
        ),
        rows=(
            Row("At a glance", (*jobs.counts(), *capacity.gpu_counts())),
            Row("Jobs", (jobs.every_job(), jobs.phases())),
            Row("Waiting and failing", (jobs.waiting(), jobs.troubled(), jobs.restarts(), jobs.by_phase(5))),
            Row("Progress", jobs.progress()),
            Row("GPUs and pods", capacity.gpus()),
            Row("Operator", capacity.operator()),
        ),
        annotations=(
            Annotation("Restarts", JOBS.rises("gvm_job_restarts"), "orange", "The learner restarted."),
            Annotation("Failures", JOBS.rises("gvm_job_phase", 'phase="Failed"'), "red", "The job failed."),
        ),
        span="now-24h",
        refresh="5m",
    )
