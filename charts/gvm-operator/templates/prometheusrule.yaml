{{- /* Labels of an alert; takes the root and the severity. */}}
{{- define "gvm-operator.alertLabels" -}}
{{- toYaml (merge dict (index . 0).Values.monitoring.prometheusRule.alertLabels (dict "severity" (index . 1))) }}
{{- end }}
{{- /* The address of what to do about an alert, where there is one; takes the root and the alert's name. */}}
{{- define "gvm-operator.runbook" -}}
{{- $alert := index . 1 }}
{{- with (index . 0).Values.monitoring.prometheusRule.runbookUrl }}
{{- printf "runbook_url: %q" (printf "%s#%s" . (lower $alert)) | nindent 8 }}
{{- end }}
{{- end }}
{{- with .Values.monitoring.prometheusRule }}
{{- if .enabled }}
{{- $job := "{{ $labels.namespace }}/{{ $labels.job }}" }}
{{- $at := .thresholds }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "gvm-operator.fullname" $ }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "gvm-operator.labelsAnd" (list $ .labels) | nindent 4 }}
spec:
  groups:
  - name: gvm-operator
    rules:
    - alert: GVMOperatorAbsent
      expr: absent(gvm_operator_last_resync_timestamp_seconds{namespace={{ $.Release.Namespace | quote }}})
      for: 10m
      labels:
        {{- include "gvm-operator.alertLabels" (list $ "critical") | nindent 8 }}
      annotations:
        {{- include "gvm-operator.runbook" (list $ "GVMOperatorAbsent") }}
        summary: The GVM operator is not running.
        description: >-
          The operator in namespace {{ $.Release.Namespace }} has had no metrics for 10 minutes. Running pods continue, but
          jobs neither start nor recover. Check the Deployment {{ include "gvm-operator.fullname" $ }}.
    - alert: GVMOperatorResyncStale
      expr: time() - gvm_operator_last_resync_timestamp_seconds > {{ mulf 5 $.Values.settings.resyncSeconds }}
      for: 5m
      labels:
        {{- include "gvm-operator.alertLabels" (list $ "critical") | nindent 8 }}
      annotations:
        {{- include "gvm-operator.runbook" (list $ "GVMOperatorResyncStale") }}
        summary: The GVM operator cannot list its jobs.
        description: >-
          The last complete listing by {{ `{{ $labels.namespace }}/{{ $labels.pod }}` }} was
          {{ `{{ $value | humanizeDuration }}` }} ago; one is due every {{ $.Values.settings.resyncSeconds }} s. Its log
          says what it is waiting for, usually the API server.
    - alert: GVMOperatorReconcileErrors
      expr: sum by (namespace, reason) (rate(gvm_operator_reconcile_errors_total[10m])) > 0
      for: 15m
      labels:
        {{- include "gvm-operator.alertLabels" (list $ "warning") | nindent 8 }}
      annotations:
        {{- include "gvm-operator.runbook" (list $ "GVMOperatorReconcileErrors") }}
        summary: The GVM operator cannot reconcile jobs.
        description: >-
          Reconciliations have failed with {{ `{{ $labels.reason }}` }} for 15 minutes. The operator's log names the jobs.
  - name: gvm-jobs
    rules:
    - alert: GVMJobFailed
      # For an hour after the failure: a failed job stays until somebody has looked at it.
      expr: |-
        max by (namespace, job) (gvm_job_phase{phase="Failed"}) == 1
        and time() - max by (namespace, job) (gvm_job_completion_time_seconds) < 3600
      labels:
        {{- include "gvm-operator.alertLabels" (list $ "warning") | nindent 8 }}
      annotations:
        {{- include "gvm-operator.runbook" (list $ "GVMJobFailed") }}
        summary: A GVMTrainingJob has failed.
        description: >-
          kubectl describe gvmjob -n {{ `{{ $labels.namespace }} {{ $labels.job }}` }} shows the reason in the condition Failed.
    - alert: GVMJobCollapsed
      expr: |-
        max by (namespace, job) (gvm_job_collapsed) == 1
        unless time() - max by (namespace, job) (gvm_job_completion_time_seconds) >= 3600
      labels:
        {{- include "gvm-operator.alertLabels" (list $ "critical") | nindent 8 }}
      annotations:
        {{- include "gvm-operator.runbook" (list $ "GVMJobCollapsed") }}
        summary: The model of a GVMTrainingJob has collapsed.
        description: >-
          The reward or the held-out score of {{ $job }} is far below its best. gvm status shows how to go back.
    - alert: GVMJobWaiting
      expr: |-
        time() - max by (namespace, job) (gvm_job_waiting_since_timestamp_seconds) > {{ $at.waitingSeconds }}
      labels:
        {{- include "gvm-operator.alertLabels" (list $ "warning") | nindent 8 }}
      annotations:
        {{- include "gvm-operator.runbook" (list $ "GVMJobWaiting") }}
        summary: A GVMTrainingJob is waiting to run.
        description: >-
          {{ $job }} has been Pending or Starting for {{ `{{ $value | humanizeDuration }}` }}, and fails after
          startupDeadlineSeconds. gvm status {{ `{{ $labels.job }} -n {{ $labels.namespace }}` }} shows the reason.
    - alert: GVMLearnerRestarting
      expr: |-
        max by (namespace, job) (gvm_job_restarts)
        - min by (namespace, job) (min_over_time(gvm_job_restarts[1h])) >= {{ $at.restarts }}
      labels:
        {{- include "gvm-operator.alertLabels" (list $ "warning") | nindent 8 }}
      annotations:
        {{- include "gvm-operator.runbook" (list $ "GVMLearnerRestarting") }}
        summary: A learner keeps restarting.
        description: >-
          The learner of {{ $job }} restarted {{ `{{ $value }}` }} times within an hour. The job fails after
          runPolicy.backoffLimit restarts. The condition LearnerRunning has the last lines of the log.
    - alert: GVMLearnerSilent
      # From the operator, because a frozen learner serves no metrics.
      expr: max by (namespace, job) (gvm_job_learner_silent) == 1
      for: 3m
      labels:
        {{- include "gvm-operator.alertLabels" (list $ "warning") | nindent 8 }}
      annotations:
        {{- include "gvm-operator.runbook" (list $ "GVMLearnerSilent") }}
        summary: A learner has stopped reporting.
        description: >-
          The learner of {{ $job }} has not reported for five minutes, although its pods run and hold their GPUs.
          Delete its pods to restart it, or wait for runPolicy.restartAfterSilenceSeconds.
    - alert: GVMJobWithoutServers
      expr: max by (namespace, job) (gvm_job_without_servers) == 1
      for: 5m
      labels:
        {{- include "gvm-operator.alertLabels" (list $ "warning") | nindent 8 }}
      annotations:
        {{- include "gvm-operator.runbook" (list $ "GVMJobWithoutServers") }}
        summary: A learner has no rollout server.
        description: >-
          No server of {{ $job }} has been ready for five minutes, so its learner holds its GPUs for nothing.
          gvm status {{ `{{ $labels.job }} -n {{ $labels.namespace }}` }} names the pod, and says what it is doing.
    - alert: GVMJobStalled
      # A first iteration has nothing to be compared with.
      expr: |-
        time() - max by (namespace, job) (gvm_last_iteration_timestamp_seconds)
        > clamp_min(
          {{ $at.stalledIterations }} * (
            max by (namespace, job) (gvm_iteration_seconds)
            or 0 * max by (namespace, job) (gvm_last_iteration_timestamp_seconds)
          ),
          {{ $at.stalledSeconds }}
        )
      for: 5m
      labels:
        {{- include "gvm-operator.alertLabels" (list $ "warning") | nindent 8 }}
      annotations:
        {{- include "gvm-operator.runbook" (list $ "GVMJobStalled") }}
        summary: A learner is running but finishes no iteration.
        description: >-
          {{ $job }} has not finished an iteration for {{ `{{ $value | humanizeDuration }}` }}, more than
          {{ $at.stalledIterations }} times as long as the last one took. The training dashboard shows in which stage it
          hangs, and the logs of learner and servers why.
    - alert: GVMJobDiverging
      expr: max by (namespace, job) (gvm_updates_skipped) > 0
      labels:
        sign: not finite
        {{- include "gvm-operator.alertLabels" (list $ "critical") | nindent 8 }}
      annotations:
        {{- include "gvm-operator.runbook" (list $ "GVMJobDiverging") }}
        summary: The loss or gradient is NaN or infinite.
        description: >-
          The last iteration of {{ $job }} skipped {{ `{{ printf "%.0f" $value }}` }} updates whose loss or gradient was NaN
          or infinite. Three in a row end the run. Start a new run with a lower learning rate, or in float32.
    - alert: GVMJobDiverging
      expr: max by (namespace, job) (gvm_policy_kl_nats) > {{ $at.klNats }}
      for: 5m
      labels:
        sign: KL divergence
        {{- include "gvm-operator.alertLabels" (list $ "warning") | nindent 8 }}
      annotations:
        {{- include "gvm-operator.runbook" (list $ "GVMJobDiverging") }}
        summary: The updates move the policy too far.
        description: >-
          The last updates of {{ $job }} moved the policy by {{ `{{ printf "%.3g" $value }}` }} nats per token (threshold
          {{ $at.klNats }}), too far from the one that drew the samples. Lower the learning rate,
          updatesPerIteration or maxStaleness.
    - alert: GVMJobDiverging
      expr: |-
        max by (namespace, job, set) (max_over_time(gvm_accuracy[3d]))
        - max by (namespace, job, set) (gvm_accuracy) > {{ $at.accuracyDrop }}
      for: 15m
      labels:
        sign: accuracy
        {{- include "gvm-operator.alertLabels" (list $ "warning") | nindent 8 }}
      annotations:
        {{- include "gvm-operator.runbook" (list $ "GVMJobDiverging") }}
        summary: Held-out accuracy is falling.
        description: >-
          The accuracy of {{ $job }} on {{ `{{ $labels.set }}` }} is {{ `{{ $value | humanizePercentage }}` }} (points)
          below its best value of three days. Look at KL, entropy and response length in the training dashboard. The best
          checkpoint is kept.
    - alert: GVMJobDiverging
      # A model may be sure of its answers if it solves its prompts, or has kept what it has learned. The reward is
      # that of all prompts where the run estimates it, because the chosen ones are harder.
      expr: |-
        max by (namespace, job) (gvm_entropy_nats)
        / max by (namespace, job) (max_over_time(gvm_entropy_nats[3d])) < {{ $at.entropyShare }}
        and max by (namespace, job) (gvm_accept_rate) < 0.9
        and max by (namespace, job) (gvm_reward_mean_uniform or gvm_reward_mean) <= 1e-9
        + 0.6 * min by (namespace, job) (min_over_time(gvm_reward_mean_uniform[3d]) or min_over_time(gvm_reward_mean[3d]))
        + 0.4 * max by (namespace, job) (max_over_time(gvm_reward_mean_uniform[3d]) or max_over_time(gvm_reward_mean[3d]))
      for: 15m
      labels:
        sign: entropy
        {{- include "gvm-operator.alertLabels" (list $ "warning") | nindent 8 }}
      annotations:
        {{- include "gvm-operator.runbook" (list $ "GVMJobDiverging") }}
        summary: The model's entropy has collapsed.
        description: >-
          The entropy of {{ $job }} is {{ `{{ $value | humanizePercentage }}` }} of its highest value of three days, but many prompts
          are unsolved, and its reward is near its lowest. The model repeats the same wrong answers, from which it learns nothing.
    - alert: GVMJobDiverging
      expr: max by (namespace, job) (gvm_truncated_fraction) > {{ $at.truncatedShare }}
      for: 15m
      labels:
        sign: length
        {{- include "gvm-operator.alertLabels" (list $ "warning") | nindent 8 }}
      annotations:
        {{- include "gvm-operator.runbook" (list $ "GVMJobDiverging") }}
        summary: Responses do not end.
        description: >-
          {{ `{{ $value | humanizePercentage }}` }} of the last samples of {{ $job }} reached rollout.maxResponseTokens. They cost the
          most and are rarely accepted. Read some of them: the model either repeats itself or needs more tokens.
    - alert: GVMParityLost
      expr: |-
        max by (namespace, job) (gvm_parity_mean_abs_nats)
        / max by (namespace, job) (gvm_parity_tolerance_nats) > {{ $at.parityShare }}
      labels:
        {{- include "gvm-operator.alertLabels" (list $ "warning") | nindent 8 }}
      annotations:
        {{- include "gvm-operator.runbook" (list $ "GVMParityLost") }}
        summary: Servers and learner compute different probabilities.
        description: >-
          After the last weight sync the servers of {{ $job }} differed from the learner by
          {{ `{{ $value | humanizePercentage }}` }} of weightSync.parityTolerance. Above 100% the run fails. Look for a server
          with other weights, another dtype or another version of vLLM.
    - alert: GVMVerifierFailing
      # Both counters move once per iteration. If none ended within the hour, a running learner's last one counts.
      expr: |-
        (
          sum by (namespace, job) (increase(gvm_verifier_failures_total[1h]))
          / (sum by (namespace, job) (increase(gvm_samples_total[1h])) > 0)
          or last_over_time(
            (
              sum by (namespace, job) (increase(gvm_verifier_failures_total[1h]))
              / (sum by (namespace, job) (increase(gvm_samples_total[1h])) > 0)
            )[1d:15m]
          )
          and sum by (namespace, job) (gvm_samples_total) > 0
        ) > {{ $at.unjudgedShare }}
      for: 10m
      labels:
        {{- include "gvm-operator.alertLabels" (list $ "warning") | nindent 8 }}
      annotations:
        {{- include "gvm-operator.runbook" (list $ "GVMVerifierFailing") }}
        summary: Many samples cannot be judged.
        description: >-
          The reward of {{ $job }} could not judge {{ `{{ $value | humanizePercentage }}` }} of its latest samples. They
          cost tokens but are not trained on. gvm_verifier_failures_total has the causes.
    - alert: GVMRequestRetries
      expr: sum by (namespace, job, target) (increase(gvm_retries_total[30m])) > {{ $at.retries }}
      for: 30m
      labels:
        {{- include "gvm-operator.alertLabels" (list $ "warning") | nindent 8 }}
      annotations:
        {{- include "gvm-operator.runbook" (list $ "GVMRequestRetries") }}
        summary: A learner keeps repeating requests.
        description: >-
          The learner of {{ $job }} repeated {{ `{{ $value | humanize }}` }} requests to the {{ `{{ $labels.target }}` }}
          within 30 minutes, and has been doing so for half an hour. The logs of those pods show why they fail.
    - alert: GVMVarianceNotSaved
      # The median: single iterations are noisy. An iteration without an estimate has NaN, which the comparison drops.
      # Three hours may hold only one iteration, so the ratio over the last ten must agree.
      expr: |-
        quantile_over_time(
          0.5, (max by (namespace, job) (gvm_variance_ratio{kind="realised"}) >= 0)[3h:1m]
        ) > {{ $at.varianceRatio }}
        and max by (namespace, job) (gvm_variance_ratio{kind="realised"})
        unless 1 - max by (namespace, job) (gvm_variance_saved{kind="realised"}) <= {{ $at.varianceRatio }}
        unless max by (namespace, job) (gvm_iteration) < 10
      for: 1h
      labels:
        {{- include "gvm-operator.alertLabels" (list $ "info") | nindent 8 }}
      annotations:
        {{- include "gvm-operator.runbook" (list $ "GVMVarianceNotSaved") }}
        summary: The allocation does worse than uniform sampling.
        description: >-
          The variance of the gradient of {{ $job }} is {{ `{{ $value | humanizePercentage }}` }} of what uniform sampling would
          give at the same cost, as the median of three hours. Look at the sample budgets in the training dashboard, or
          try the policy uniform.
{{- end }}
{{- end }}
