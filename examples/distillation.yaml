# The arithmetic model learns from a stronger one, on a laptop's CPU within minutes: gvm run examples/distillation.yaml.
# The teacher scores every token. The reward only measures accuracy, so the training data would need no answers.
apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata:
  name: distillation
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
    teacher:
      path: examples/arithmetic/stronger_policy  # or url: http://teacher:8000, for a vLLM server
    rewardWeight: 0                        # to learn from both: 1, with samplesPerPrompt: 8
    maxIterations: 10
    promptsPerIteration: 128
    updatesPerIteration: 4
  allocation:
    policy: uniform
    samplesPerPrompt: 1
  rollout:
    resources: {requests: {cpu: 500m, memory: 2Gi}, limits: {memory: 4Gi}}
    env:
    - {name: OMP_NUM_THREADS, value: "1"}  # more threads do not help such a small model
    maxResponseTokens: 80
  learner:
    resources: {requests: {cpu: 500m, memory: 2Gi}, limits: {memory: 3Gi}}
    learningRate: 2.0e-4
    microBatchTokens: 8192
  allocator:
    resources: {requests: {cpu: 100m, memory: 256Mi}, limits: {memory: 1Gi}}
  evaluation:
    everyIterations: 5
    datasets:
    - name: heldout
      path: examples/arithmetic/eval.jsonl
      idField: id
      temperature: 1.0                     # as in training, with two samples per prompt
      samples: 2
  storage:
    checkpointEveryIterations: 5
