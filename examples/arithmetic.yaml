# A small language model learns to add numbers, on a laptop's CPU within minutes.
# On this machine: gvm run examples/arithmetic.yaml. In a cluster: kubectl apply -f examples/arithmetic.yaml.
apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata:
  name: arithmetic
spec:
  model:
    path: examples/arithmetic/policy       # a directory, or a Hugging Face hub ID
    dtype: float32
  dataset:
    path: examples/arithmetic/train.jsonl
    idField: id
    maxPromptTokens: 32
  reward:
    type: exact
    pattern: '#(\d+)$'                     # the final answer in a completion such as 7+5=12;1+2=3;#32
  algorithm:
    name: grpo
    baseline: weighted                     # for short responses: noisy failures count less
    maxIterations: 20
  allocation:
    policy: gvm_auto                       # spends 128 samples on the best of 1,024 prompts
  rollout:
    resources: {requests: {cpu: 500m, memory: 2Gi}, limits: {memory: 4Gi}}
    replicas: 1
    env:
    - {name: OMP_NUM_THREADS, value: "1"}  # more threads do not help such a small model
    maxResponseTokens: 80
  learner:
    resources: {requests: {cpu: 500m, memory: 2Gi}, limits: {memory: 3Gi}}
    learningRate: 1.0e-4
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
      temperature: 1.0                     # as in training, with two samples per prompt
      samples: 2
  storage:
    checkpointEveryIterations: 5
