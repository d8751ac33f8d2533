---
# NOTES.txt
The GVM operator VERSION is installed and runs the GVMTrainingJobs of research.

1. Wait until it is ready:

     kubectl rollout status -n gvm-system deployment/gvm-operator

2. Start a job and watch it:

     kubectl apply -n research -f job.yaml
     kubectl get gvmjobs -A --watch
     kubectl explain gvmjob.spec          # describes every field

3. If a job is stuck or has failed, its conditions say why:

     kubectl describe gvmjob -n NAMESPACE NAME
     kubectl logs -n gvm-system deployment/gvm-operator

images.registry is empty, so the nodes must be able to pull gvm-operator:VERSION and the other images by these names.
---
# clusterroles.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: gvm-system:gvm-operator:view
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: gvm-operator
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: gvm-operator
    app.kubernetes.io/version: VERSION
    helm.sh/chart: gvm-operator-VERSION
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
- apiGroups: [gvm.rlhflow.dev]
  resources: [gvmtrainingjobs, gvmtrainingjobs/status, gvmtrainingjobs/scale]
  verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: gvm-system:gvm-operator:edit
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: gvm-operator
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: gvm-operator
    app.kubernetes.io/version: VERSION
    helm.sh/chart: gvm-operator-VERSION
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
- apiGroups: [gvm.rlhflow.dev]
  resources: [gvmtrainingjobs]
  verbs: [create, update, patch, delete, deletecollection]
- apiGroups: [gvm.rlhflow.dev]
  resources: [gvmtrainingjobs/scale]
  verbs: [update, patch]
---
# With this, the administrator of a namespace can install an operator into it: nobody may grant more than they have.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: gvm-system:gvm-operator:admin
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: gvm-operator
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: gvm-operator
    app.kubernetes.io/version: VERSION
    helm.sh/chart: gvm-operator-VERSION
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
- apiGroups: [gvm.rlhflow.dev]
  resources: [gvmtrainingjobs/status]
  verbs: [get, patch]
- apiGroups: [gvm.rlhflow.dev]
  resources: [gvmtrainingjobs/finalizers]
  verbs: [update]
- apiGroups: [""]
  resources: [events]
  verbs: [create, patch]
---
# deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: gvm-operator
  namespace: gvm-system
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: gvm-operator
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: gvm-operator
    app.kubernetes.io/version: VERSION
    helm.sh/chart: gvm-operator-VERSION
spec:
  # Two operators at a time would work on the same jobs.
  replicas: 1
  strategy:
    type: Recreate
  selector:
    matchLabels:
      app.kubernetes.io/name: gvm-operator
      app.kubernetes.io/instance: gvm-operator
      app.kubernetes.io/component: operator
  template:
    metadata:
      labels:
        app.kubernetes.io/component: operator
        app.kubernetes.io/instance: gvm-operator
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: gvm-operator
        app.kubernetes.io/version: VERSION
        helm.sh/chart: gvm-operator-VERSION
      annotations:
        checksum/token-key: e5a546c3ce0e740cff61b77c5554fd31da35db2b5e4c9c8e665e94769ce5125c
        kubectl.kubernetes.io/default-container: operator
    spec:
      serviceAccountName: gvm-operator
      automountServiceAccountToken: true
      # The variables of a Service named gvm-operator-… would look like settings.
      enableServiceLinks: false
      securityContext:
        fsGroup: 1000
        runAsGroup: 1000
        runAsNonRoot: true
        runAsUser: 1000
        seccompProfile:
          type: RuntimeDefault
      containers:
      - name: operator
        image: gvm-operator:VERSION
        env:
        - name: GVM_OPERATOR_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        - name: GVM_OPERATOR_WATCH_NAMESPACES
          value: "research"
        - name: GVM_OPERATOR_ROLLOUT_IMAGE
          value: gvm-rollout:VERSION
        - name: GVM_OPERATOR_ALLOCATOR_IMAGE
          value: gvm-allocator:VERSION
        - name: GVM_OPERATOR_LEARNER_IMAGE
          value: gvm-trainer:VERSION
        - name: GVM_OPERATOR_ROLLOUT_CUDA_IMAGE
          value: gvm-cuda:VERSION
        - name: GVM_OPERATOR_LEARNER_CUDA_IMAGE
          value: gvm-cuda:VERSION
        - name: GVM_OPERATOR_IMAGE_PULL_SECRETS
          value: ""
        - name: GVM_OPERATOR_IMAGE_PULL_POLICY
          value: ""
        - name: GVM_OPERATOR_JOB_DEFAULTS
          value: ""
        - name: GVM_OPERATOR_TOKEN_KEY_FILE
          value: /var/run/gvm-operator/token-key
        - name: GVM_OPERATOR_ALLOCATOR_URL
          value: "http://{name}-allocator.{namespace}.svc:8000"
        - name: GVM_OPERATOR_HEALTH_PORT
          value: "8080"
        - name: GVM_OPERATOR_KUEUE
          value: "false"
        - name: GVM_OPERATOR_LOG_FORMAT
          value: "plain"
        - name: GVM_OPERATOR_LOG_LEVEL
          value: "INFO"
        - name: GVM_OPERATOR_LOST_NODE_SECONDS
          value: "300"
        - name: GVM_OPERATOR_METRICS_PORT
          value: "9090"
        - name: GVM_OPERATOR_MONITORING_NAMESPACE
          value: "monitoring"
        - name: GVM_OPERATOR_NETWORK_POLICIES
          value: "true"
        - name: GVM_OPERATOR_PROGRESS_SECONDS
          value: "10"
        - name: GVM_OPERATOR_REQUIRE_QUEUE
          value: "false"
        - name: GVM_OPERATOR_RESYNC_SECONDS
          value: "60"
        - name: GVM_OPERATOR_SERVE_OWN_NAMESPACE
          value: "false"
        - name: GVM_OPERATOR_SET_USER_ID
          value: "true"
        - name: GVM_OPERATOR_WORKERS
          value: "8"
        ports:
        - name: health
          containerPort: 8080
        - name: metrics
          containerPort: 9090
        startupProbe:
          httpGet:
            path: /healthz
            port: health
          periodSeconds: 5
          timeoutSeconds: 5
          failureThreshold: 24
        livenessProbe:
          httpGet:
            path: /healthz
            port: health
          periodSeconds: 20
          timeoutSeconds: 5
          failureThreshold: 3
        readinessProbe:
          httpGet:
            path: /healthz
            port: health
          periodSeconds: 10
          timeoutSeconds: 5
        terminationMessagePolicy: FallbackToLogsOnError
        resources:
          limits:
            memory: 1Gi
          requests:
            cpu: 100m
            memory: 128Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        volumeMounts:
        - name: token-key
          mountPath: /var/run/gvm-operator
          readOnly: true
        - name: tmp
          mountPath: /tmp
      volumes:
      - name: token-key
        secret:
          secretName: gvm-operator-token-key
          defaultMode: 0440
          items:
          - key: token-key
            path: token-key
      - name: tmp
        emptyDir: {}
      tolerations:
        - effect: NoExecute
          key: node.kubernetes.io/not-ready
          operator: Exists
          tolerationSeconds: 30
        - effect: NoExecute
          key: node.kubernetes.io/unreachable
          operator: Exists
          tolerationSeconds: 30
---
# podmonitor.yaml
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: gvm-operator
  namespace: gvm-system
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: gvm-operator
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: gvm-operator
    app.kubernetes.io/version: VERSION
    helm.sh/chart: gvm-operator-VERSION
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: gvm-operator
      app.kubernetes.io/instance: gvm-operator
      app.kubernetes.io/component: operator
  podMetricsEndpoints:
  - port: metrics
    path: /metrics
    # The labels namespace and job of our metrics name the training job; Prometheus' own would push them aside.
    honorLabels: true
    interval: 30s
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: gvm-operator-jobs
  namespace: gvm-system
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: gvm-operator
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: gvm-operator
    app.kubernetes.io/version: VERSION
    helm.sh/chart: gvm-operator-VERSION
spec:
  namespaceSelector:
    matchNames:
    - research
  selector:
    matchLabels:
      app.kubernetes.io/name: gvm
    matchExpressions:
    - key: app.kubernetes.io/component
      operator: In
      values: [allocator, learner, rollout]
  podMetricsEndpoints:
  - port: http
    path: /metrics
    honorLabels: true
    interval: 30s
    relabelings:
    # Of a learner's pods the first one alone serves metrics; the others' numbers begin with another digit.
    - sourceLabels:
      - __meta_kubernetes_pod_label_app_kubernetes_io_component
      - __meta_kubernetes_pod_annotation_batch_kubernetes_io_job_completion_index
      regex: learner;[1-9].*
      action: drop
    # vLLM's metrics know no training job: its label is the pod's.
    - sourceLabels: [__meta_kubernetes_pod_label_gvm_rlhflow_dev_job]
      targetLabel: job
    - sourceLabels: [__meta_kubernetes_pod_label_app_kubernetes_io_component]
      targetLabel: role
---
# prometheusrule.yaml
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: gvm-operator
  namespace: gvm-system
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: gvm-operator
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: gvm-operator
    app.kubernetes.io/version: VERSION
    helm.sh/chart: gvm-operator-VERSION
spec:
  groups:
  - name: gvm-operator
    rules:
    - alert: GVMOperatorAbsent
      expr: absent(gvm_operator_last_resync_timestamp_seconds{namespace="gvm-system"})
      for: 10m
      labels:
        severity: critical
      annotations:
        summary: The GVM operator is not running.
        description: >-
          The operator in namespace gvm-system has had no metrics for 10 minutes. Running pods continue, but
          jobs neither start nor recover. Check the Deployment gvm-operator.
    - alert: GVMOperatorResyncStale
      expr: time() - gvm_operator_last_resync_timestamp_seconds > 300
      for: 5m
      labels:
        severity: critical
      annotations:
        summary: The GVM operator cannot list its jobs.
        description: >-
          The last complete listing by {{ $labels.namespace }}/{{ $labels.pod }} was
          {{ $value | humanizeDuration }} ago; one is due every 60 s. Its log
          says what it is waiting for, usually the API server.
    - alert: GVMOperatorReconcileErrors
      expr: sum by (namespace, reason) (rate(gvm_operator_reconcile_errors_total[10m])) > 0
      for: 15m
      labels:
        severity: warning
      annotations:
        summary: The GVM operator cannot reconcile jobs.
        description: >-
          Reconciliations have failed with {{ $labels.reason }} for 15 minutes. The operator's log names the jobs.
  - name: gvm-jobs
    rules:
    - alert: GVMJobFailed
      # For an hour after the failure: a failed job stays until somebody has looked at it.
      expr: |-
        max by (namespace, job) (gvm_job_phase{phase="Failed"}) == 1
        and time() - max by (namespace, job) (gvm_job_completion_time_seconds) < 3600
      labels:
        severity: warning
      annotations:
        summary: A GVMTrainingJob has failed.
        description: >-
          kubectl describe gvmjob -n {{ $labels.namespace }} {{ $labels.job }} shows the reason in the condition Failed.
    - alert: GVMJobCollapsed
      expr: |-
        max by (namespace, job) (gvm_job_collapsed) == 1
        unless time() - max by (namespace, job) (gvm_job_completion_time_seconds) >= 3600
      labels:
        severity: critical
      annotations:
        summary: The model of a GVMTrainingJob has collapsed.
        description: >-
          The reward or the held-out score of {{ $labels.namespace }}/{{ $labels.job }} is far below its best. gvm status shows how to go back.
    - alert: GVMJobWaiting
      expr: |-
        time() - max by (namespace, job) (gvm_job_waiting_since_timestamp_seconds) > 900
      labels:
        severity: warning
      annotations:
        summary: A GVMTrainingJob is waiting to run.
        description: >-
          {{ $labels.namespace }}/{{ $labels.job }} has been Pending or Starting for {{ $value | humanizeDuration }}, and fails after
          startupDeadlineSeconds. gvm status {{ $labels.job }} -n {{ $labels.namespace }} shows the reason.
    - alert: GVMLearnerRestarting
      expr: |-
        max by (namespace, job) (gvm_job_restarts)
        - min by (namespace, job) (min_over_time(gvm_job_restarts[1h])) >= 2
      labels:
        severity: warning
      annotations:
        summary: A learner keeps restarting.
        description: >-
          The learner of {{ $labels.namespace }}/{{ $labels.job }} restarted {{ $value }} times within an hour. The job fails after
          runPolicy.backoffLimit restarts. The condition LearnerRunning has the last lines of the log.
    - alert: GVMLearnerSilent
      # From the operator, because a frozen learner serves no metrics.
      expr: max by (namespace, job) (gvm_job_learner_silent) == 1
      for: 3m
      labels:
        severity: warning
      annotations:
        summary: A learner has stopped reporting.
        description: >-
          The learner of {{ $labels.namespace }}/{{ $labels.job }} has not reported for five minutes, although its pods run and hold their GPUs.
          Delete its pods to restart it, or wait for runPolicy.restartAfterSilenceSeconds.
    - alert: GVMJobWithoutServers
      expr: max by (namespace, job) (gvm_job_without_servers) == 1
      for: 5m
      labels:
        severity: warning
      annotations:
        summary: A learner has no rollout server.
        description: >-
          No server of {{ $labels.namespace }}/{{ $labels.job }} has been ready for five minutes, so its learner holds its GPUs for nothing.
          gvm status {{ $labels.job }} -n {{ $labels.namespace }} names the pod, and says what it is doing.
    - alert: GVMJobStalled
      # A first iteration has nothing to be compared with.
      expr: |-
        time() - max by (namespace, job) (gvm_last_iteration_timestamp_seconds)
        > clamp_min(
          5 * (
            max by (namespace, job) (gvm_iteration_seconds)
            or 0 * max by (namespace, job) (gvm_last_iteration_timestamp_seconds)
          ),
          3600
        )
      for: 5m
      labels:
        severity: warning
      annotations:
        summary: A learner is running but finishes no iteration.
        description: >-
          {{ $labels.namespace }}/{{ $labels.job }} has not finished an iteration for {{ $value | humanizeDuration }}, more than
          5 times as long as the last one took. The training dashboard shows in which stage it
          hangs, and the logs of learner and servers why.
    - alert: GVMJobDiverging
      expr: max by (namespace, job) (gvm_updates_skipped) > 0
      labels:
        sign: not finite
        severity: critical
      annotations:
        summary: The loss or gradient is NaN or infinite.
        description: >-
          The last iteration of {{ $labels.namespace }}/{{ $labels.job }} skipped {{ printf "%.0f" $value }} updates whose loss or gradient was NaN
          or infinite. Three in a row end the run. Start a new run with a lower learning rate, or in float32.
    - alert: GVMJobDiverging
      expr: max by (namespace, job) (gvm_policy_kl_nats) > 0.5
      for: 5m
      labels:
        sign: KL divergence
        severity: warning
      annotations:
        summary: The updates move the policy too far.
        description: >-
          The last updates of {{ $labels.namespace }}/{{ $labels.job }} moved the policy by {{ printf "%.3g" $value }} nats per token (threshold
          0.5), too far from the one that drew the samples. Lower the learning rate,
          updatesPerIteration or maxStaleness.
    - alert: GVMJobDiverging
      expr: |-
        max by (namespace, job, set) (max_over_time(gvm_accuracy[3d]))
        - max by (namespace, job, set) (gvm_accuracy) > 0.1
      for: 15m
      labels:
        sign: accuracy
        severity: warning
      annotations:
        summary: Held-out accuracy is falling.
        description: >-
          The accuracy of {{ $labels.namespace }}/{{ $labels.job }} on {{ $labels.set }} is {{ $value | humanizePercentage }} (points)
          below its best value of three days. Look at KL, entropy and response length in the training dashboard. The best
          checkpoint is kept.
    - alert: GVMJobDiverging
      # A model may be sure of its answers if it solves its prompts, or has kept what it has learned. The reward is
      # that of all prompts where the run estimates it, because the chosen ones are harder.
      expr: |-
        max by (namespace, job) (gvm_entropy_nats)
        / max by (namespace, job) (max_over_time(gvm_entropy_nats[3d])) < 0.1
        and max by (namespace, job) (gvm_accept_rate) < 0.9
        and max by (namespace, job) (gvm_reward_mean_uniform or gvm_reward_mean) <= 1e-9
        + 0.6 * min by (namespace, job) (min_over_time(gvm_reward_mean_uniform[3d]) or min_over_time(gvm_reward_mean[3d]))
        + 0.4 * max by (namespace, job) (max_over_time(gvm_reward_mean_uniform[3d]) or max_over_time(gvm_reward_mean[3d]))
      for: 15m
      labels:
        sign: entropy
        severity: warning
      annotations:
        summary: The model's entropy has collapsed.
        description: >-
          The entropy of {{ $labels.namespace }}/{{ $labels.job }} is {{ $value | humanizePercentage }} of its highest value of three days, but many prompts
          are unsolved, and its reward is near its lowest. The model repeats the same wrong answers, from which it learns nothing.
    - alert: GVMJobDiverging
      expr: max by (namespace, job) (gvm_truncated_fraction) > 0.5
      for: 15m
      labels:
        sign: length
        severity: warning
      annotations:
        summary: Responses do not end.
        description: >-
          {{ $value | humanizePercentage }} of the last samples of {{ $labels.namespace }}/{{ $labels.job }} reached rollout.maxResponseTokens. They cost the
          most and are rarely accepted. Read some of them: the model either repeats itself or needs more tokens.
    - alert: GVMParityLost
      expr: |-
        max by (namespace, job) (gvm_parity_mean_abs_nats)
        / max by (namespace, job) (gvm_parity_tolerance_nats) > 0.8
      labels:
        severity: warning
      annotations:
        summary: Servers and learner compute different probabilities.
        description: >-
          After the last weight sync the servers of {{ $labels.namespace }}/{{ $labels.job }} differed from the learner by
          {{ $value | humanizePercentage }} of weightSync.parityTolerance. Above 100% the run fails. Look for a server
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
        ) > 0.05
      for: 10m
      labels:
        severity: warning
      annotations:
        summary: Many samples cannot be judged.
        description: >-
          The reward of {{ $labels.namespace }}/{{ $labels.job }} could not judge {{ $value | humanizePercentage }} of its latest samples. They
          cost tokens but are not trained on. gvm_verifier_failures_total has the causes.
    - alert: GVMRequestRetries
      expr: sum by (namespace, job, target) (increase(gvm_retries_total[30m])) > 20
      for: 30m
      labels:
        severity: warning
      annotations:
        summary: A learner keeps repeating requests.
        description: >-
          The learner of {{ $labels.namespace }}/{{ $labels.job }} repeated {{ $value | humanize }} requests to the {{ $labels.target }}
          within 30 minutes, and has been doing so for half an hour. The logs of those pods show why they fail.
    - alert: GVMVarianceNotSaved
      # The median: single iterations are noisy. An iteration without an estimate has NaN, which the comparison drops.
      # Three hours may hold only one iteration, so the ratio over the last ten must agree.
      expr: |-
        quantile_over_time(
          0.5, (max by (namespace, job) (gvm_variance_ratio{kind="realised"}) >= 0)[3h:1m]
        ) > 1.1
        and max by (namespace, job) (gvm_variance_ratio{kind="realised"})
        unless 1 - max by (namespace, job) (gvm_variance_saved{kind="realised"}) <= 1.1
        unless max by (namespace, job) (gvm_iteration) < 10
      for: 1h
      labels:
        severity: info
      annotations:
        summary: The allocation does worse than uniform sampling.
        description: >-
          The variance of the gradient of {{ $labels.namespace }}/{{ $labels.job }} is {{ $value | humanizePercentage }} of what uniform sampling would
          give at the same cost, as the median of three hours. Look at the sample budgets in the training dashboard, or
          try the policy uniform.
---
# rbac.yaml
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: gvm-operator
  namespace: research
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: gvm-operator
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: gvm-operator
    app.kubernetes.io/version: VERSION
    helm.sh/chart: gvm-operator-VERSION
rules:
- apiGroups: [gvm.rlhflow.dev]
  resources: [gvmtrainingjobs]
  verbs: [get, list, watch, delete]
- apiGroups: [gvm.rlhflow.dev]
  resources: [gvmtrainingjobs/status]
  verbs: [get, patch]
- apiGroups: [gvm.rlhflow.dev]
  resources: [gvmtrainingjobs/finalizers]
  verbs: [update]
- apiGroups: [""]
  resources: [configmaps, persistentvolumeclaims]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [""]
  resources: [services]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [""]
  resources: [secrets]
  verbs: [create, delete]
- apiGroups: [""]
  resources: [pods]
  verbs: [get, list, watch, delete]
- apiGroups: [""]
  resources: [events]
  verbs: [create, get, list, patch]
- apiGroups: [apps]
  resources: [deployments]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [batch]
  resources: [jobs]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [batch]
  resources: [jobs/finalizers]
  verbs: [update]
- apiGroups: [networking.k8s.io]
  resources: [networkpolicies]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [policy]
  resources: [poddisruptionbudgets]
  verbs: [get, list, watch, create, patch, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: gvm-operator
  namespace: research
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: gvm-operator
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: gvm-operator
    app.kubernetes.io/version: VERSION
    helm.sh/chart: gvm-operator-VERSION
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: gvm-operator
subjects:
- kind: ServiceAccount
  name: gvm-operator
  namespace: gvm-system
---
# A pod that is still starting does not show that its node has stopped responding.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: gvm-system:gvm-operator:nodes
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: gvm-operator
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: gvm-operator
    app.kubernetes.io/version: VERSION
    helm.sh/chart: gvm-operator-VERSION
rules:
- apiGroups: [""]
  resources: [nodes]
  verbs: [get]
---
# Its label differs, because other releases take a binding with the usual one for a cluster-wide operator.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: gvm-system:gvm-operator:nodes
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: gvm-operator
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: gvm-operator-nodes
    app.kubernetes.io/version: VERSION
    helm.sh/chart: gvm-operator-VERSION
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: gvm-system:gvm-operator:nodes
subjects:
- kind: ServiceAccount
  name: gvm-operator
  namespace: gvm-system
---
# secret.yaml
apiVersion: v1
kind: Secret
metadata:
  name: gvm-operator-token-key
  namespace: gvm-system
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: gvm-operator
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: gvm-operator
    app.kubernetes.io/version: VERSION
    helm.sh/chart: gvm-operator-VERSION
  annotations:
    # Another key would give running jobs' pods tokens that no longer fit.
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
type: Opaque
data:
  token-key: bm90LWEtc2VjcmV0LW5vdC1hLXNlY3JldC1ub3QtYS1zZWNyZXQtbm90LWEtc2Vj
---
# service.yaml
apiVersion: v1
kind: Service
metadata:
  name: gvm-operator-metrics
  namespace: gvm-system
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: gvm-operator
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: gvm-operator
    app.kubernetes.io/version: VERSION
    helm.sh/chart: gvm-operator-VERSION
spec:
  selector:
    app.kubernetes.io/name: gvm-operator
    app.kubernetes.io/instance: gvm-operator
    app.kubernetes.io/component: operator
  ports:
  - name: metrics
    port: 9090
    targetPort: metrics
    protocol: TCP
---
# serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: gvm-operator
  namespace: gvm-system
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: gvm-operator
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: gvm-operator
    app.kubernetes.io/version: VERSION
    helm.sh/chart: gvm-operator-VERSION
