# A small model knows five operations on digits, and learns when to use which. It shows what an allocation policy does
# with a few kinds of prompt that differ in difficulty. Run it from the repository's root: gvm run examples/skills.yaml.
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
    pattern: '^[a-z](\d+)$'                 # a response is the operation and its result, such as r87654321
  algorithm:
    name: grpo
    baseline: weighted                      # for short responses: noisy failures count less
    maxIterations: 32
  allocation:
    policy: gvm_auto                        # spends 128 samples on the best of 1,024 prompts
  rollout:
    resources: {requests: {cpu: 500m, memory: 2Gi}, limits: {memory: 4Gi}}
    replicas: 1
    env:
    - {name: OMP_NUM_THREADS, value: "1"}   # more threads do not help such a small model
    maxResponseTokens: 12
  learner:
    resources: {requests: {cpu: 500m, memory: 2Gi}, limits: {memory: 3Gi}}
    learningRate: 1.0e-4
    microBatchTokens: 8192
  allocator:
    resources: {requests: {cpu: 100m, memory: 256Mi}, limits: {memory: 1Gi}}
  evaluation:
    everyIterations: 8
    datasets:
    - name: heldout
      path: examples/skills/eval.jsonl
      idField: id
      temperature: 1.0                      # as in training, with two samples per prompt
      samples: 2
  storage:
    accessModes: [ReadWriteOnce]
    claimRetentionPolicy: Retain           # the checkpoints outlive the job
    checkpointEveryIterations: 8
