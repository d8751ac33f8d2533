# Every field of the API, as a user may have written it: see docs/api-policy.md. Later releases read the same from it.
apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata:
  name: everything
spec:
  model:
    path: Qwen/Qwen2.5-Math-7B
    dtype: bfloat16
    trustRemoteCode: false
    revision: v1.0
    chatTemplate: '{{ messages }}'
    responseTemplate:
      version: 1
    chatTemplateKwargs:
      reasoning_effort: low
      enable_thinking: false
    lora:
      rank: 16
      alpha: 32
      targetModules:
      - q_proj
      - v_proj
      serving: merged
      export: adapter
  dataset:
    path: ScaleML-RLHF/numina_math_15_all
    split: train
    promptField: problem
    answerField: answer
    systemPrompt: Please reason step by step, and put your final answer within \boxed{}.
    promptTemplate: '{prompt}'
    showTools: true
    missingAnswers: [proof]
    useChatTemplate: true
    maxPromptTokens: 1024
    shuffle: true
    config: main
    idField: id
    limit: 1000
  reward:
    type: regex
    acceptThreshold: 1.0
    timeoutSeconds: 5.0
    workers: 16
    workerMemoryGib: 2
    skipSpecialTokens: false
    includeThinking: true
    requireFinished: true
    failureReward: -1.0
    concurrency: 16
    pattern: \\boxed\{{answer}\}
  environment:
    tools:
    - task:search
    class: task:Notebook
    maxTurns: 8
    stepTimeoutSeconds: 60.0
    maxToolResultTokens: 256
    concurrency: 128
    workerMemoryGib: 1.0
  algorithm:
    name: raftpp
    baseline: group
    maxIterations: 90
    promptsPerIteration: 4096
    updatesPerIteration: 4
    weights: prompt_mean
    loss: clip
    rewardWeight: 1.0
    clipLow: 0.2
    clipHigh: 0.2
    dualClip: 3.0
    cispoCap: 5.0
    maskMismatchAbove: 0.5
    klCoefficient: 0.0
    maskTruncated: false
    replay:
      maxAge: 32
      responsesPerIteration: 0
    oldLogprobs: rollout
    importanceCap: 2.0
    maxStaleness: 0
    seed: 0
  allocation:
    policy: gvm_auto
    samplesPerPrompt: 2.0
    groupSize: 8
    exploration: 0.1
    pilotSamples: 4
    revisitPilotSamples: 0
    pilotReuse: auto
    minSamples: 1
    maxSamples: 16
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
    prices:
      prefilled: 0.62
      trained: 3.1
  rollout:
    imagePullSecrets: []
    resources:
      requests:
        cpu: 8
        memory: 64Gi
      limits:
        nvidia.com/gpu: 2
      claims: []
    env: []
    envFrom: []
    nodeSelector: {}
    tolerations: []
    affinity: {}
    volumes: []
    volumeMounts: []
    securityContext: {}
    maxUnavailable: 1
    podTemplate: {}
    colocate: false
    replicas: 4
    maxResponseTokens: 3072
    temperature: 1.0
    topP: 1.0
    stop:
    - </answer>
    stopTokenIds:
    - 151643
    concurrency: 256
    requestTimeoutSeconds: 600.0
    requestRetries: 3
    sharedMemory: 16Gi
    engineArgs:
      gpu-memory-utilization: 0.9
    image: registry.example/gvm:1
    imagePullPolicy: IfNotPresent
    priorityClassName: high
    schedulerName: default-scheduler
  learner:
    imagePullSecrets: []
    resources:
      requests:
        cpu: 64
        memory: 512Gi
      limits:
        nvidia.com/gpu: 8
      claims: []
    env:
    - name: NCCL_DEBUG
      value: WARN
    envFrom: []
    nodeSelector: {}
    tolerations: []
    affinity: {}
    volumes: []
    volumeMounts: []
    securityContext: {}
    maxUnavailable: 0
    podTemplate: {}
    replicas: 2
    processesPerNode: 8
    zeroStage: 3
    learningRate: 1.0e-06
    stopOnCollapse: true
    warmupSteps: 0
    learningRateSchedule: constant
    weightDecay: 0.01
    adamEpsilon: 1.0e-15
    adamBetas:
    - 0.9
    - 0.999
    maxGradNorm: 1.0
    microBatchTokens: 16384
    gradientCheckpointing: true
    compile: false
    offloadActivations: true
    reduceOncePerUpdate: false
    offload: none
    deepspeed: {}
    sharedMemory: 64Gi
    collectiveTimeoutSeconds: 1800.0
    reportTo: []
    image: registry.example/gvm:1
    imagePullPolicy: IfNotPresent
    priorityClassName: high
    schedulerName: default-scheduler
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
    maxUnavailable: 1
    image: registry.example/gvm:1
    imagePullPolicy: IfNotPresent
    priorityClassName: high
    schedulerName: default-scheduler
  weightSync:
    backend: http
    medium: Memory
    timeoutSeconds: 1200.0
    paritySamples: 4
    parityTolerance: 0.1
  evaluation:
    stop: {atAccuracy: 0.9, patience: 3}
    everyIterations: 5
    beforeTraining: false
    datasets:
    - path: HuggingFaceH4/MATH-500
      split: test
      promptField: problem
      answerField: answer
      idField: unique_id
      name: math500
      samples: 1
      passAt: [1]
      rewards: []
      temperature: 0.0
      topP: 1.0
      topK: 20
      holdOut: 100
  storage:
    size: 1Ti
    accessModes:
    - ReadWriteMany
    claimRetentionPolicy: Retain
    checkpointEveryIterations: 10
    keepLast: 2
    keepBest: true
    saveSamples: true
    existingClaim: runs
    storageClassName: fast
    mirror:
      url: s3://bucket/run
      endpoint: http://store:8333
      timeoutSeconds: 60.0
  code:
    path: task
    configMap: task
  commonMetadata:
    labels:
      team: research
    annotations:
      example.com/owner: somebody
  runPolicy:
    backoffLimit: 10
    startupDeadlineSeconds: 3600
    outageDeadlineSeconds: 900
    restartAfterSilenceSeconds: 600
    cleanupPolicy: Running
    activeDeadlineSeconds: 86400
    ttlSecondsAfterFinished: 3600
  suspend: true
  managedBy: gvm.rlhflow.dev/gvm-operator
