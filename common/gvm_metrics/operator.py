"""The operator's metrics."""

from gvm_metrics.family import PROCESS, counter, gauge, histogram

_RECONCILE_SECONDS = (0.001, 0.003, 0.01, 0.03, 0.1, 0.3, 1, 3, 10, 30)

OPERATOR = (
    counter("gvm_operator_reconcile_total", "1", "Reconciliations, by result.", "result", of=PROCESS),
    counter("gvm_operator_reconcile_errors_total", "1", "Failed reconciliations, by cause.", "reason", of=PROCESS),
    histogram(
        "gvm_operator_reconcile_duration_seconds",
        "seconds",
        "Duration of a reconciliation.",
        buckets=_RECONCILE_SECONDS,
        of=PROCESS,
    ),
    counter(
        "gvm_operator_api_requests_total",
        "1",
        "Requests to the Kubernetes API, except watches. Code 0 means no answer.",
        "verb",
        "resource",
        "code",
        of=PROCESS,
    ),
    gauge(
        "gvm_operator_last_resync_timestamp_seconds", "seconds", "Unix time of the last complete listing.", of=PROCESS
    ),
    gauge("gvm_operator_queue_length", "jobs", "Jobs waiting to be reconciled.", of=PROCESS),
    gauge("gvm_job_info", "1", "Always 1; the labels describe the job.", "policy", "algorithm", "model"),
    gauge("gvm_job_phase", "1", "1 for the job's phase, 0 for the others.", "phase"),
    gauge("gvm_job_iteration", "iterations", "Completed iterations according to the job's status."),
    gauge("gvm_job_max_iterations", "iterations", "Iterations in the whole run."),
    gauge(
        "gvm_job_accuracy",
        "1",
        "Held-out accuracy according to the job's status; absent before the first evaluation, and for graded rewards.",
    ),
    gauge("gvm_job_eval_reward", "1", "Held-out mean reward according to the job's status."),
    gauge("gvm_job_restarts", "1", "How often the learner has been restarted."),
    gauge("gvm_job_learner_silent", "1", "1 if the learner runs but has not reported for two minutes, else 0."),
    gauge("gvm_job_without_servers", "1", "1 if the learner trains but none of its servers is ready, else 0."),
    gauge("gvm_job_collapsed", "1", "1 if the job has the finding Collapsed, else 0."),
    gauge("gvm_job_start_time_seconds", "seconds", "Unix time at which the job started; absent before."),
    gauge("gvm_job_completion_time_seconds", "seconds", "Unix time at which the job finished; absent before."),
    gauge(
        "gvm_job_waiting_since_timestamp_seconds",
        "seconds",
        "Unix time since which the job has been waiting to run (phase Pending or Starting); absent otherwise.",
    ),
    gauge("gvm_job_pods_desired", "pods", "Pods that should be running, by role.", "role"),
    gauge("gvm_job_pods_ready", "pods", "Pods that are ready, by role.", "role"),
    gauge("gvm_job_gpus", "GPUs", "GPUs requested by the desired pods, by role; 0 after the job has finished.", "role"),
    gauge(
        "gvm_job_active_gpus",
        "GPUs",
        "The same as gvm_job_gpus, but absent instead of 0, so that queries over long ranges skip finished jobs.",
        "role",
    ),
)
"""Exported by the operator. Series of a job disappear when the job is deleted."""
