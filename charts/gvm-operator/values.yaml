# values.schema.json describes every value, and Helm rejects names that are not listed there.

nameOverride: ""
fullnameOverride: ""
# Labels for every object of this chart and for the operator's pod.
commonLabels: {}

crds:
  # Install and upgrade the CustomResourceDefinition with the release. Set to false if it is managed elsewhere, for
  # example by another release in the same cluster.
  enabled: true
  # Keep the CustomResourceDefinition, and with it all jobs, when the release is uninstalled.
  keep: true

# Secrets for pulling container images: [{name: registry}]. The operator's pod and the jobs' pods use them, so they
# must exist in all of these namespaces.
imagePullSecrets: []

images:
  # Prefix for all repositories below, such as registry.example.com/team.
  registry: ""
  # Pull policy of the operator, and the default for jobs. Empty: Kubernetes' default.
  pullPolicy: ""
  operator:
    repository: gvm-operator
    # Empty: the chart's appVersion.
    tag: ""
    # sha256:…, used instead of the tag.
    digest: ""
    # Empty: images.pullPolicy.
    pullPolicy: ""
  # Default container images of jobs. A job can choose others in spec.allocator.image, spec.learner.image and
  # spec.rollout.image.
  allocator:
    repository: gvm-allocator
    tag: ""
    digest: ""
  trainer:
    repository: gvm-trainer
    tag: ""
    digest: ""
  rollout:
    repository: gvm-rollout
    tag: ""
    digest: ""
  # Default of servers and learners that request GPUs. If you have chosen a trainer or rollout image above, and none
  # here, yours is used with GPUs too.
  cuda:
    repository: gvm-cuda
    tag: ""
    digest: ""

# Settings for all pods of all jobs, written as in a job. A job's own settings win. A running job keeps the defaults
# with which it started until it is suspended. Preview them with: gvm render job.yaml --values THIS_FILE
jobDefaults:
  tolerations: []
  nodeSelector: {}
  # The account, and Secrets, ConfigMaps and claims named below, must exist in the jobs' namespaces.
  serviceAccountName: ""
  env: []
  envFrom: []
  volumes: []
  volumeMounts: []
  # For the claims of the run directory and of gvm upload. Empty: the cluster's default.
  storageClassName: ""
  # For the same claims, e.g. [ReadWriteMany]. Empty: ReadWriteOnce, unless a job needs ReadWriteMany.
  accessModes: []

# Namespaces whose jobs the operator runs. They must exist. Empty: the release's own, unless rbac.clusterWide is set.
# Prefer another: in the release's own, jobs that could reach the operator's account or token key are rejected.
watchNamespaces: []

rbac:
  create: true
  # Run the jobs of all namespaces, with a ClusterRole. Cannot be combined with watchNamespaces.
  clusterWide: false
  # Add GVMTrainingJobs to the built-in roles view, edit and admin, and let the operator read Nodes. Needs permission
  # to create ClusterRoles.
  aggregate: true

serviceAccount:
  create: true
  # Empty: the release's full name, or "default" if create is false.
  name: ""
  annotations: {}

# The key from which the jobs' bearer tokens are derived. By default it is random, and kept across upgrades and
# uninstalls. If the chart is rendered without a cluster (GitOps), use a Secret of your own.
tokenKey:
  # An existing Secret in the release's namespace.
  existingSecret: ""
  # The entry of the Secret that contains the key.
  secretKey: token-key
  # The key itself, at least 32 characters.
  value: ""

# The operator's settings. Each is also an environment variable: resyncSeconds is GVM_OPERATOR_RESYNC_SECONDS.
settings:
  # Address of a job's allocator.
  allocatorUrl: http://{name}-allocator.{namespace}.svc:8000
  # Run every job in the operator's own namespace, even one that uses its service account or mounts the token key. Do
  # this only if everybody who may create jobs there administers the operator anyway.
  serveOwnNamespace: false
  # Let jobs with the label kueue.x-k8s.io/queue-name wait until Kueue (0.15 or later) admits them.
  kueue: false
  # Refuse jobs without that label, which would otherwise run outside of Kueue's quotas.
  requireQueue: false
  # Run the operator and the jobs' pods as user and group 1000. Set to false on OpenShift, which assigns them.
  setUserId: true
  # Create NetworkPolicies for each job. They let only its own pods, the operator and Prometheus connect.
  networkPolicies: true
  # Namespace whose pods may scrape metrics from the jobs and, with networkPolicy.enabled, from the operator.
  monitoringNamespace: ""
  # Seconds after which the pods of a node that does not respond are force-deleted, so that their jobs go on elsewhere.
  # 0: never, and the operator may not delete pods.
  lostNodeSeconds: 300
  # Seconds between complete listings, which catch changes that no event reported.
  resyncSeconds: 60
  # Seconds between reading the progress of a running job.
  progressSeconds: 10
  # Number of jobs reconciled at the same time.
  workers: 8
  healthPort: 8080
  metricsPort: 9090
  # plain | json
  logFormat: plain
  # DEBUG | INFO | WARNING | ERROR
  logLevel: INFO

# With settings.kueue: Kueue's service account, which gets to read GVMTrainingJobs to see who owns a Job or a pod.
kueue:
  serviceAccount: kueue-controller-manager
  namespace: kueue-system

# Additional environment variables for the operator, as in a pod's spec.
extraEnv: []

# The operator uses about 170 MiB with 40 jobs, and 600 MiB with 500.
resources:
  requests:
    cpu: 100m
    memory: 128Mi
  limits:
    memory: 1Gi

# Both meet the Pod Security Standard "restricted".
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  seccompProfile:
    type: RuntimeDefault
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

podAnnotations: {}
podLabels: {}
nodeSelector: {}
# Unless these say otherwise, the operator leaves a node that does not respond after 30 s.
tolerations: []
affinity: {}
topologySpreadConstraints: []
priorityClassName: ""

# The Service for the operator's metrics.
service:
  port: 9090
  annotations: {}

monitoring:
  # PodMonitors and PrometheusRules need the Prometheus operator's CustomResourceDefinitions.
  podMonitor:
    enabled: false
    # Also create a PodMonitor for the jobs' pods.
    jobs: true
    interval: 30s
    # Empty: Prometheus' default.
    scrapeTimeout: ""
    # Labels by which your Prometheus selects PodMonitors, such as {release: kube-prometheus-stack}.
    labels: {}
  prometheusRule:
    enabled: false
    labels: {}
    # Labels to add to every alert.
    alertLabels: {}
    # Address where your team reads docs/alerts.md. Every alert then links to its section.
    runbookUrl: ""
    thresholds:
      # Seconds that a job may be Pending or Starting.
      waitingSeconds: 900
      # Restarts of a learner within an hour.
      restarts: 2
      # An iteration is stalled if it takes this many times as long as the previous one, …
      stalledIterations: 5
      # … and at least this many seconds. Only this applies to a first iteration.
      stalledSeconds: 3600
      # KL(π_old, π) caused by the updates of one iteration, in nats per token.
      klNats: 0.5
      # Drop of the held-out accuracy below its best value of three days; 0.1 is 10 points.
      accuracyDrop: 0.1
      # Entropy of a model with unsolved prompts, as a share of its highest value of three days.
      entropyShare: 0.1
      # Share of the last iteration's samples that reached rollout.maxResponseTokens.
      truncatedShare: 0.5
      # Difference between servers and learner, as a share of weightSync.parityTolerance.
      parityShare: 0.8
      # Share of an hour's samples that could not be judged.
      unjudgedShare: 0.05
      # Repeated requests within 30 minutes.
      retries: 20
      # Variance of the gradient relative to equal sample sizes.
      varianceRatio: 1.1
  # ConfigMaps for Grafana's dashboard sidecar.
  dashboards:
    enabled: false
    labels:
      grafana_dashboard: "1"
    # Such as {grafana_folder: GVM}.
    annotations: {}

# NetworkPolicy for the operator's own pod. Those of jobs depend on settings.networkPolicies.
networkPolicy:
  enabled: false
  # Ports on which the operator may reach the API server, at any address.
  apiServerPorts: [443, 6443]
