{{- /* Secrets are made and deleted, never read: tokens are derived from the key that is mounted. */ -}}
{{- define "gvm-operator.rules" -}}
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
  verbs: [get, list, watch{{ if ne (toString .Values.settings.lostNodeSeconds) "0" }}, delete{{ end }}]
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
{{- if .Values.settings.kueue }}
- apiGroups: [kueue.x-k8s.io]
  resources: [workloads]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [kueue.x-k8s.io]
  resources: [workloads/status]
  verbs: [patch]
{{- end }}
{{- end -}}

{{- define "gvm-operator.subjects" -}}
- kind: ServiceAccount
  name: {{ include "gvm-operator.serviceAccountName" . }}
  namespace: {{ .Release.Namespace }}
{{- end -}}

{{- if .Values.rbac.create }}
{{- include "gvm-operator.refuseSecond" . }}
{{- if .Values.rbac.clusterWide }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "gvm-operator.clusterName" . }}
  labels:
    {{- include "gvm-operator.labels" . | nindent 4 }}
rules:
{{ include "gvm-operator.rules" . }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "gvm-operator.clusterName" . }}
  labels:
    {{- include "gvm-operator.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ include "gvm-operator.clusterName" . }}
subjects:
{{ include "gvm-operator.subjects" . }}
{{- else }}
{{- range $namespace := include "gvm-operator.watchNamespaces" . | splitList "," }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "gvm-operator.fullname" $ }}
  namespace: {{ $namespace }}
  labels:
    {{- include "gvm-operator.labels" $ | nindent 4 }}
rules:
{{ include "gvm-operator.rules" $ }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "gvm-operator.fullname" $ }}
  namespace: {{ $namespace }}
  labels:
    {{- include "gvm-operator.labels" $ | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "gvm-operator.fullname" $ }}
subjects:
{{ include "gvm-operator.subjects" $ }}
{{- end }}
{{- end }}
{{- if or .Values.rbac.clusterWide .Values.rbac.aggregate }}{{/* Others may not create ClusterRoles. */}}
---
# A pod that is still starting does not show that its node has stopped responding.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "gvm-operator.clusterName" . }}:nodes
  labels:
    {{- include "gvm-operator.labels" . | nindent 4 }}
rules:
- apiGroups: [""]
  resources: [nodes]
  verbs: [get]
---
# Its label differs, because other releases take a binding with the usual one for a cluster-wide operator.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "gvm-operator.clusterName" . }}:nodes
  labels:
    {{- include "gvm-operator.labels" . | replace "/name: gvm-operator" "/name: gvm-operator-nodes" | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ include "gvm-operator.clusterName" . }}:nodes
subjects:
{{ include "gvm-operator.subjects" . }}
{{- end }}
{{- if .Values.settings.kueue }}
---
# Where Kueue admits a job, and which one first: objects of the whole cluster.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "gvm-operator.clusterName" . }}:queues
  labels:
    {{- include "gvm-operator.labels" . | nindent 4 }}
rules:
- apiGroups: [kueue.x-k8s.io]
  resources: [resourceflavors, workloadpriorityclasses]
  verbs: [get]
- apiGroups: [scheduling.k8s.io]
  resources: [priorityclasses]
  verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "gvm-operator.clusterName" . }}:queues
  labels:
    {{- include "gvm-operator.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ include "gvm-operator.clusterName" . }}:queues
subjects:
{{ include "gvm-operator.subjects" . }}
{{- if (.Values.kueue | default dict).serviceAccount }}
---
# Kueue reads the owner of every Job and pod, and refuses them if it may not.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "gvm-operator.clusterName" . }}:kueue
  labels:
    {{- include "gvm-operator.labels" . | nindent 4 }}
rules:
- apiGroups: [gvm.rlhflow.dev]
  resources: [gvmtrainingjobs]
  verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "gvm-operator.clusterName" . }}:kueue
  labels:
    {{- include "gvm-operator.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ include "gvm-operator.clusterName" . }}:kueue
subjects:
- kind: ServiceAccount
  name: {{ .Values.kueue.serviceAccount }}
  namespace: {{ .Values.kueue.namespace }}
{{- end }}
{{- end }}
{{- end }}
