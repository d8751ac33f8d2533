{{- with .Values.monitoring.podMonitor }}
{{- if .enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "gvm-operator.fullname" $ }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "gvm-operator.labelsAnd" (list $ .labels) | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "gvm-operator.selectorLabels" $ | nindent 6 }}
  podMetricsEndpoints:
  - port: metrics
    path: /metrics
    # The labels namespace and job of our metrics name the training job; Prometheus' own would push them aside.
    honorLabels: true
    interval: {{ .interval }}
    {{- with .scrapeTimeout }}
    scrapeTimeout: {{ . }}
    {{- end }}
{{- if .jobs }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "gvm-operator.fullname" $ }}-jobs
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "gvm-operator.labelsAnd" (list $ .labels) | nindent 4 }}
spec:
  namespaceSelector:
    {{- if $.Values.rbac.clusterWide }}
    any: true
    {{- else }}
    matchNames:
      {{- include "gvm-operator.watchNamespaces" $ | splitList "," | toYaml | nindent 4 }}
    {{- end }}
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
    interval: {{ .interval }}
    {{- with .scrapeTimeout }}
    scrapeTimeout: {{ . }}
    {{- end }}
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
{{- end }}
{{- end }}
{{- end }}
