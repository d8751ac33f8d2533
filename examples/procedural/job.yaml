# A mixture of two generated tasks, with a reward of two parts. README.md says how to write the data.
apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata:
  name: procedural
spec:
  model:
    path: HuggingFaceTB/SmolLM2-135M-Instruct
    dtype: float32
  code:
    path: examples/procedural
  dataset:
    maxPromptTokens: 160
    sources:
    - {name: sums, path: examples/procedural/chain_sum.jsonl, weight: 3}
    - {name: legs, path: examples/procedural/leg_counting.jsonl, weight: 1, rewards: [correct]}
  reward:
    acceptBy: correct
    requireFinished: true
    parts:
    - {name: correct, type: python, function: "tasks:compute_score", acceptThreshold: 1}
    - name: length
      type: python
      function: trl.rewards:get_soft_overlong_punishment
      arguments: {max_completion_len: 96, soft_punish_cache: 48}
      weight: 0.2
  algorithm:
    name: rloo
    baseline: weighted
    maxIterations: 8
    promptsPerIteration: 256
    updatesPerIteration: 2
  allocation:
    policy: gvm_auto
    samplesPerPrompt: 0.5
  rollout:
    resources: {requests: {cpu: 500m, memory: 4Gi}, limits: {memory: 8Gi}}
    maxResponseTokens: 96
  learner:
    resources: {requests: {cpu: 500m, memory: 8Gi}, limits: {memory: 12Gi}}
    learningRate: 1.0e-5
    microBatchTokens: 4096
  allocator:
    resources: {requests: {cpu: 100m, memory: 256Mi}, limits: {memory: 1Gi}}
  evaluation:
    everyIterations: 2
    metric: accuracy
    stop: {patience: 2}
    datasets:
    - {name: sums, path: examples/procedural/chain_sum.jsonl, holdOut: 32, temperature: 1.0, samples: 4, passAt: [1, 4]}
    - {name: legs, path: examples/procedural/leg_counting.jsonl, holdOut: 32}
  storage:
    accessModes: [ReadWriteOnce]
    claimRetentionPolicy: Retain           # the checkpoints outlive the job
