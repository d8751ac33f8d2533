# A small language model learns to reach a target from four to six numbers with +, - and *. Most targets have many
# solutions. Run it from the repository's root: gvm run examples/countdown.yaml.
apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata:
  name: countdown
spec:
  model:
    path: examples/countdown/policy
    dtype: float32
  dataset:
    path: examples/countdown/train.jsonl
    idField: id
    maxPromptTokens: 32
  reward:
    type: python
    function: examples.countdown.verifier:verify   # imported from the learner's working directory or its PYTHONPATH
  algorithm:
    name: grpo
    baseline: weighted                      # for short responses: noisy failures count less
    maxIterations: 20
    promptsPerIteration: 1024
  allocation:
    policy: gvm_auto                        # chooses among these prompts, for 128 samples
  rollout:
    resources: {requests: {cpu: 500m, memory: 2Gi}, limits: {memory: 4Gi}}
    replicas: 1
    env:
    - {name: OMP_NUM_THREADS, value: "1"}   # more threads do not help such a small model
    maxResponseTokens: 45                   # five steps such as 23+35=58, and the end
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
      path: examples/countdown/eval.jsonl
      idField: id
      temperature: 1.0                      # as in training, with two samples per prompt
      samples: 2
  storage:
    accessModes: [ReadWriteOnce]
    claimRetentionPolicy: Retain           # the checkpoints outlive the job
    checkpointEveryIterations: 10
