apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata:
  name: skills
spec:
  model:
    path: examples/skills/policy
    dtype: float32
  dataset:
    path: examples/skills/train.jsonl
    idField: id
    maxPromptTokens: 16
  reward:
    type: exact
    pattern: ^[a-z](\d+)$
  algorithm:
    name: raftpp
    maxIterations: 32
    promptsPerIteration: 128
    updatesPerIteration: 4
    replay:
      responsesPerIteration: 256
    seed: 71
  allocation:
    policy: uniform
    samplesPerPrompt: 1
  rollout:
    replicas: 1
    env:
    - name: OMP_NUM_THREADS
      value: '1'
    maxResponseTokens: 12
  learner:
    learningRate: 0.0001
    microBatchTokens: 8192
  evaluation:
    everyIterations: 4
    datasets:
    - name: heldout
      path: examples/skills/eval.jsonl
      idField: id
      temperature: 1.0
      samples: 4
  storage:
    checkpointEveryIterations: 8
