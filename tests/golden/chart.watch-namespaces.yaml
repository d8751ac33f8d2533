---
# NOTES.txt
The GVM operator VERSION is installed and runs the GVMTrainingJobs of red, blue.

1. Wait until it is ready:

     kubectl rollout status -n gvm-system deployment/gvm-operator

2. Start a job and watch it:

     kubectl apply -n red -f job.yaml
     kubectl get gvmjobs -A --watch
     kubectl explain gvmjob.spec          # describes every field

3. If a job is stuck or has failed, its conditions say why:

     kubectl describe gvmjob -n NAMESPACE NAME
     kubectl logs -n gvm-system deployment/gvm-operator

images.registry is empty, so the nodes must be able to pull gvm-operator:VERSION and the other images by these names.

Prometheus cannot scrape the jobs' pods. Set settings.monitoringNamespace to its namespace.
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
          value: "red,blue"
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
          value: ""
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
    - red
    - blue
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
# rbac.yaml
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: gvm-operator
  namespace: red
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
  namespace: red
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
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: gvm-operator
  namespace: blue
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
  namespace: blue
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
