"""The operator's metrics."""

from gvm_metrics.family import of_job, of_process

_RECONCILE_SECONDS = (0.001, 0.003, 0.01, 0.03, 0.1, 0.3, 1, 3, 10, 30)

OPERATOR = (
    of_process("gvm_operator_reconcile_total", "counter", "1", "Reconciliations, by result.", "result"),
    of_process("gvm_operator_reconcile_errors_total", "counter", "1", "Failed reconciliations, by cause.", "reason"),
    of_process(
        "gvm_operator_reconcile_duration_seconds",
        "histogram",
        "seconds",
        "Duration of a reconciliation.",
        buckets=_RECONCILE_SECONDS,
    ),
    of_process(
        "gvm_operator_api_requests_total",
        "counter",
        "1",
        "Requests to the Kubernetes API, except watches. Code 0 means no answer.",
        "verb",
        "resource",
        "code",
    ),
    of_process(
        "gvm_operator_last_resync_timestamp_seconds", "gauge", "seconds", "Unix time of the last complete listing."
    ),
    of_process("gvm_operator_queue_length", "gauge", "jobs", "Jobs waiting to be reconciled."),
    of_job("gvm_job_info", "gauge", "1", "Always 1; the labels describe the job.", "policy", "algorithm", "model"),
    of_job("gvm_job_phase", "gauge", "1", "1 for the job's phase, 0 for the others.", "phase"),
    of_job("gvm_job_iteration", "gauge", "iterations", "Completed iterations according to the job's status."),
    of_job("gvm_job_max_iterations", "gauge", "iterations", "Iterations in the whole run."),
    of_job(
        "gvm_job_accuracy",
        "gauge",
        "1",
        "Held-out accuracy according to the job's status; absent before the first evaluation, and for graded rewards.",
    ),
    of_job("gvm_job_eval_reward", "gauge", "1", "Held-out mean reward according to the job's status."),
    of_job("gvm_job_restarts", "gauge", "1", "How often the learner has been restarted."),
    of_job(
        "gvm_job_learner_silent", "gauge", "1", "1 if the learner runs but has not reported for two minutes, else 0."
    ),
    of_job("gvm_job_collapsed", "gauge", "1", "1 if the job has the finding Collapsed, else 0."),
    of_job("gvm_job_start_time_seconds", "gauge", "seconds", "Unix time at which the job started; absent before."),
    of_job(
        "gvm_job_completion_time_seconds", "gauge", "seconds", "Unix time at which the job finished; absent before."
    ),
    of_job(
        "gvm_job_waiting_since_timestamp_seconds",
        "gauge",
        "seconds",
        "Unix time since which the job has been waiting to run (phase Pending or Starting); absent otherwise.",
    ),
    of_job("gvm_job_pods_desired", "gauge", "pods", "Pods that should be running, by role.", "role"),
    of_job("gvm_job_pods_ready", "gauge", "pods", "Pods that are ready, by role.", "role"),
    of_job(
        "gvm_job_gpus",
        "gauge",
        "GPUs",
        "GPUs requested by the desired pods, by role; 0 after the job has finished.",
        "role",
    ),
    of_job(
        "gvm_job_active_gpus",
        "gauge",
        "GPUs",
        "The same as gvm_job_gpus, but absent instead of 0, so that queries over long ranges skip finished jobs.",
        "role",
    ),
)
"""Exported by the operator. Series of a job disappear when the job is deleted."""
