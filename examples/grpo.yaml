# GRPO with groups of four. GRPO also learns from rejected samples, by comparing each with the mean of its
# prompt's group. Two servers and two learner processes on four GPUs.
apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata:
  name: qwen-math-grpo
spec:
  model:
    path: Qwen/Qwen2.5-Math-1.5B
  dataset:
    path: open-r1/Big-Math-RL-Verified-Processed
    config: all
    promptField: prompt
    answerField: solution
    systemPrompt: 'Please reason step by step, and put your final answer within \boxed{}.'
  reward:
    type: math
    workers: 8
  algorithm:
    maxIterations: 90
    promptsPerIteration: 8192               # considered per iteration; most get no sample
  allocation:
    samplesPerPrompt: 0.5                   # a group of four for one prompt in eight: 4,096 samples
    knownRates: {column: llama8b_solve_rate}
  rollout:
    replicas: 2
    maxResponseTokens: 3072
    resources:
      requests: {cpu: 4, memory: 32Gi, ephemeral-storage: 8Gi}
      limits: {cpu: 8, memory: 64Gi, nvidia.com/gpu: 1}
  learner:
    processesPerNode: 2
    resources:
      requests: {cpu: 8, memory: 64Gi, ephemeral-storage: 11Gi}
      limits: {cpu: 16, memory: 128Gi, nvidia.com/gpu: 2}
  allocator:
    resources: {requests: {cpu: 500m, memory: 1Gi}, limits: {cpu: 2, memory: 4Gi}}
  evaluation:
    everyIterations: 10
    datasets:
    - name: math500
      path: HuggingFaceH4/MATH-500
      split: test
      promptField: problem
      idField: unique_id
      temperature: 1.0
      samples: 4
      passAt: [4]
  storage:
    size: 120Gi
