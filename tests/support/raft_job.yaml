# Paths are relative to the repository's root.
apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata:
  name: arithmetic
spec:
  model:
    path: examples/arithmetic/policy
    dtype: float32
  dataset:
    path: examples/arithmetic/train.jsonl
    idField: id
    maxPromptTokens: 32
  reward:
    type: exact
    pattern: '#(\d+)$'
  algorithm:
    name: raftpp
    baseline: group
    maxIterations: 20
    promptsPerIteration: 1024
    updatesPerIteration: 4
  allocation:
    policy: gvm_auto
    samplesPerPrompt: 0.125
    maxSamples: 8
  rollout:
    resources: {requests: {cpu: 500m, memory: 2Gi}, limits: {memory: 4Gi}}
    replicas: 1
    env:
    - {name: OMP_NUM_THREADS, value: "1"}
    maxResponseTokens: 80
  learner:
    resources: {requests: {cpu: 500m, memory: 2Gi}, limits: {memory: 3Gi}}
    learningRate: 2.0e-4
    zeroStage: 2
    microBatchTokens: 8192
  allocator:
    resources: {requests: {cpu: 100m, memory: 256Mi}, limits: {memory: 1Gi}}
  evaluation:
    everyIterations: 5
    datasets:
    - name: heldout
      path: examples/arithmetic/eval.jsonl
      idField: id
      temperature: 1.0
      samples: 2
  storage:
    accessModes: [ReadWriteOnce]
    claimRetentionPolicy: Retain
    checkpointEveryIterations: 5
