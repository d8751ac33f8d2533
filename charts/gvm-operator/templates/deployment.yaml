apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "gvm-operator.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "gvm-operator.labels" . | nindent 4 }}
spec:
  # Two operators at a time would work on the same jobs.
  replicas: 1
  strategy:
    type: Recreate
  selector:
    matchLabels:
      {{- include "gvm-operator.selectorLabels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "gvm-operator.labelsAnd" (list . .Values.podLabels) | nindent 8 }}
      annotations:
        {{- $annotations := dict "kubectl.kubernetes.io/default-container" "operator" }}
        {{- with .Values.tokenKey.value }}
        {{- $_ := set $annotations "checksum/token-key" (sha256sum .) }}
        {{- end }}
        {{- toYaml (merge dict .Values.podAnnotations $annotations) | nindent 8 }}
    spec:
      serviceAccountName: {{ include "gvm-operator.serviceAccountName" . }}
      automountServiceAccountToken: true
      # The variables of a Service named gvm-operator-… would look like settings.
      enableServiceLinks: false
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      securityContext:
        {{- if eq (toString .Values.settings.setUserId) "false" }}
        {{- toYaml (omit .Values.podSecurityContext "runAsUser" "runAsGroup" "fsGroup") | nindent 8 }}
        {{- else }}
        {{- toYaml .Values.podSecurityContext | nindent 8 }}
        {{- end }}
      containers:
      - name: operator
        image: {{ include "gvm-operator.image" (list . "operator") }}
        {{- with default .Values.images.pullPolicy .Values.images.operator.pullPolicy }}
        imagePullPolicy: {{ . }}
        {{- end }}
        env:
        - name: GVM_OPERATOR_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        - name: GVM_OPERATOR_WATCH_NAMESPACES
          value: {{ include "gvm-operator.watchNamespaces" . | quote }}
        - name: GVM_OPERATOR_ROLLOUT_IMAGE
          value: {{ include "gvm-operator.image" (list . "rollout") }}
        - name: GVM_OPERATOR_ALLOCATOR_IMAGE
          value: {{ include "gvm-operator.image" (list . "allocator") }}
        - name: GVM_OPERATOR_LEARNER_IMAGE
          value: {{ include "gvm-operator.image" (list . "trainer") }}
        - name: GVM_OPERATOR_ROLLOUT_CUDA_IMAGE
          value: {{ include "gvm-operator.cudaImage" (list . "rollout") }}
        - name: GVM_OPERATOR_LEARNER_CUDA_IMAGE
          value: {{ include "gvm-operator.cudaImage" (list . "trainer") }}
        - name: GVM_OPERATOR_IMAGE_PULL_SECRETS
          value: "{{ range $i, $secret := .Values.imagePullSecrets }}{{ if $i }},{{ end }}{{ $secret.name }}{{ end }}"
        - name: GVM_OPERATOR_IMAGE_PULL_POLICY
          value: {{ .Values.images.pullPolicy | quote }}
        - name: GVM_OPERATOR_JOB_DEFAULTS
          value: {{ include "gvm-operator.jobDefaults" . | quote }}
        - name: GVM_OPERATOR_TOKEN_KEY_FILE
          value: /var/run/gvm-operator/token-key
        {{- if include "gvm-operator.guardsOwnNamespace" . }}
        - name: GVM_OPERATOR_SERVICE_ACCOUNT
          value: {{ include "gvm-operator.serviceAccountName" . | quote }}
        - name: GVM_OPERATOR_TOKEN_KEY_SECRET
          value: {{ include "gvm-operator.tokenSecretName" . | quote }}
        {{- end }}
        {{- if and .Values.settings.requireQueue (not .Values.settings.kueue) }}
        {{- fail "settings.requireQueue lets no job run without Kueue; set settings.kueue too" }}
        {{- end }}
        {{- range $name, $value := .Values.settings }}
        - name: GVM_OPERATOR_{{ snakecase $name | upper }}
          value: {{ $value | toString | quote }}
        {{- end }}
        {{- with .Values.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        ports:
        - name: health
          containerPort: {{ .Values.settings.healthPort }}
        - name: metrics
          containerPort: {{ .Values.settings.metricsPort }}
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
          {{- toYaml .Values.resources | nindent 10 }}
        securityContext:
          {{- toYaml .Values.securityContext | nindent 10 }}
        volumeMounts:
        - name: token-key
          mountPath: /var/run/gvm-operator
          readOnly: true
        - name: tmp
          mountPath: /tmp
      volumes:
      - name: token-key
        secret:
          secretName: {{ include "gvm-operator.tokenSecretName" . }}
          defaultMode: 0440
          items:
          - key: {{ .Values.tokenKey.secretKey }}
            path: token-key
      - name: tmp
        emptyDir: {}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- /* By default Kubernetes waits five minutes, in which no job would recover from the loss of the same node. */}}
      {{- $tolerations := .Values.tolerations | default list }}
      {{- range $key := list "node.kubernetes.io/not-ready" "node.kubernetes.io/unreachable" }}
      {{- $isGiven := false }}
      {{- range $.Values.tolerations }}
      {{- if and (has (.key | default "") (list $key "")) (has (.effect | default "") (list "NoExecute" "")) }}
      {{- $isGiven = true }}
      {{- end }}
      {{- end }}
      {{- if not $isGiven }}
      {{- $tolerations = append $tolerations (dict "key" $key "operator" "Exists" "effect" "NoExecute" "tolerationSeconds" 30) }}
      {{- end }}
      {{- end }}
      tolerations:
        {{- toYaml $tolerations | nindent 8 }}
      {{- with .Values.affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints:
        {{- toYaml . | nindent 8 }}
      {{- end }}
