{{- if .Values.crds.enabled }}
{{- $crd := .Files.Get "files/gvmtrainingjobs.yaml" | fromYaml }}
{{- $_ := set $crd.metadata "labels" (include "gvm-operator.labels" . | fromYaml) }}
{{- if .Values.crds.keep }}
{{- $_ := set $crd.metadata "annotations" (include "gvm-operator.keep" . | fromYaml) }}
{{- end }}
{{- if semverCompare "<1.25.0-0" .Capabilities.KubeVersion.Version }}
{{- include "gvm-operator.removeRules" $crd.spec }}
{{- end }}
{{ toYaml $crd }}
{{- end }}
