apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata:
  name: sorting
  namespace: default
spec:
  model:
    path: examples/sorting/policy
    dtype: float32
    trustRemoteCode: false
  dataset:
    path: examples/sorting/train.jsonl
    split: train
    promptField: prompt
    answerField: answer
    idField: id
    promptTemplate: '{prompt}'
    useChatTemplate: true
    maxPromptTokens: 32
    shuffle: true
  reward:
    type: python
    function: examples.sorting.verifier:verify
    acceptThreshold: 1.0
    timeoutSeconds: 5.0
    workers: 2
    workerMemoryGib: 4.0
  algorithm:
    name: raftpp
    maxIterations: 12
    promptsPerIteration: 128
    updatesPerIteration: 4
    weights: prompt_mean
    maskTruncated: false
    clipLow: 0.2
    clipHigh: 0.2
    dualClip: 3.0
    klCoefficient: 0.0
    replay:
      responsesPerIteration: 0
      maxAge: 32
    oldLogprobs: rollout
    importanceCap: 2.0
    maxStaleness: 0
    seed: 94
  allocation:
    policy: uniform
    schedule: sequential
    samplesPerPrompt: 4.0
    groupSize: 8
    exploration: 0.1
    pilotSamples: 4
    revisitPilotSamples: 0
    pilotReuse: auto
    minSamples: 1
    maxSamples: 64
    alpha: 0.001
    beta: 2.0
    prior:
      source: predicted
      accepted: 1.0
      rejected: 1.0
    discount: 0.98
    memory: 2.0
    gradNorm:
      parameters: embeddings
      source: lagged
      smoothing: 0.5
    measureVariance: true
    parity: none
  rollout:
    imagePullSecrets: []
    resources:
      requests: {}
      limits: {}
      claims: []
    env:
    - name: OMP_NUM_THREADS
      value: '1'
    envFrom: []
    nodeSelector: {}
    tolerations: []
    affinity: {}
    volumes: []
    volumeMounts: []
    securityContext: {}
    podTemplate: {}
    replicas: 1
    colocate: false
    maxResponseTokens: 80
    temperature: 1.0
    topP: 1.0
    concurrency: 256
    requestTimeoutSeconds: 600.0
    requestRetries: 3
    sharedMemory: 8Gi
    engineArgs: {}
  learner:
    imagePullSecrets: []
    resources:
      requests: {}
      limits: {}
      claims: []
    env: []
    envFrom: []
    nodeSelector: {}
    tolerations: []
    affinity: {}
    volumes: []
    volumeMounts: []
    securityContext: {}
    podTemplate: {}
    replicas: 1
    processesPerNode: 1
    zeroStage: 2
    learningRate: 0.0002
    warmupSteps: 0
    learningRateSchedule: constant
    weightDecay: 0.01
    adamBetas:
    - 0.9
    - 0.999
    maxGradNorm: 1.0
    microBatchTokens: 8192
    gradientCheckpointing: false
    offload: none
    deepspeed: {}
    sharedMemory: 8Gi
    collectiveTimeoutSeconds: 1800.0
    reportTo: []
  allocator:
    imagePullSecrets: []
    resources:
      requests: {}
      limits: {}
      claims: []
    env: []
    envFrom: []
    nodeSelector: {}
    tolerations: []
    affinity: {}
    volumes: []
    volumeMounts: []
    securityContext: {}
    podTemplate: {}
    requestTimeoutSeconds: 60.0
  weightSync:
    backend: http
    timeoutSeconds: 600.0
    paritySamples: 4
  evaluation:
    everyIterations: 3
    datasets:
    - path: examples/sorting/eval.jsonl
      split: train
      promptField: prompt
      answerField: answer
      idField: id
      name: heldout
      samples: 4
      temperature: 1.0
      topP: 1.0
  storage:
    size: 100Gi
    accessModes:
    - ReadWriteMany
    claimRetentionPolicy: Delete
    volume: {}
    checkpointEveryIterations: 8
    keepLast: 2
    keepBest: true
    saveSamples: true
  runPolicy:
    backoffLimit: 3
    startupDeadlineSeconds: 1800
    cleanupPolicy: Running
  suspend: false
