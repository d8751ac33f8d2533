apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata:
  name: arithmetic
  annotations:
    gvm.rlhflow.dev/baseline: examples/arithmetic/uniform.json
spec:
  model:
    path: examples/arithmetic/policy
    dtype: float32
  dataset:
    path: examples/arithmetic/train.jsonl
    idField: id
    maxPromptTokens: 32
    limit: 256
  reward:
    type: exact
    pattern: '#(\d+)$'
  algorithm:
    name: raftpp
    maxIterations: 16
    promptsPerIteration: 42
    updatesPerIteration: 4
    replay:
      responsesPerIteration: 256
    seed: 80
  allocation:
    policy: uniform
    samplesPerPrompt: 4
  rollout:
    replicas: 1
    env:
    - name: OMP_NUM_THREADS
      value: '1'
    maxResponseTokens: 80
  learner:
    learningRate: 0.0002
    zeroStage: 2
    microBatchTokens: 8192
  evaluation:
    everyIterations: 8
    datasets:
    - name: heldout
      path: examples/arithmetic/eval.jsonl
      idField: id
      temperature: 1.0
      samples: 4
  storage:
    checkpointEveryIterations: 5
