{{- with .Values.monitoring.dashboards }}
{{- if .enabled }}
{{- range $path, $content := $.Files.Glob "dashboards/*.json" }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ printf "%s-%s" (include "gvm-operator.fullname" $) (base $path | trimSuffix ".json") | trunc 63 }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "gvm-operator.labelsAnd" (list $ $.Values.monitoring.dashboards.labels) | nindent 4 }}
  {{- with $.Values.monitoring.dashboards.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
data:
  gvm-{{ base $path }}: |
    {{- $.Files.Get $path | trim | nindent 4 }}
{{- end }}
{{- end }}
{{- end }}
