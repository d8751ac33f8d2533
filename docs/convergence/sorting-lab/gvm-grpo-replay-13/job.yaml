apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata:
  name: sorting
spec:
  model:
    path: examples/sorting/policy
    dtype: float32
  dataset:
    path: examples/sorting/train.jsonl
    idField: id
    maxPromptTokens: 32
  reward:
    type: python
    function: examples.sorting.verifier:verify
  algorithm:
    name: grpo
    maxIterations: 10
    promptsPerIteration: 256
    updatesPerIteration: 4
    replay:
      responsesPerIteration: 256
    seed: 13
  allocation:
    policy: gvm
    samplesPerPrompt: 2
    maxSamples: 8
  rollout:
    replicas: 1
    env:
    - name: OMP_NUM_THREADS
      value: '1'
    maxResponseTokens: 80
  learner:
    learningRate: 0.0001
    zeroStage: 2
    microBatchTokens: 8192
  evaluation:
    everyIterations: 5
    datasets:
    - name: heldout
      path: examples/sorting/eval.jsonl
      idField: id
      temperature: 1.0
      samples: 4
  storage:
    checkpointEveryIterations: 8
