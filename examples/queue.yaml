# Waiting in a Kueue queue: the job starts when there is quota for all its pods, on nodes that Kueue chooses, and makes
# room for more urgent jobs. gvm status shows what it is waiting for.
# Needs Kueue 0.15 or newer, the operator's chart with settings.kueue=true, and a LocalQueue in the job's namespace.
apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata:
  name: queued
  labels:
    kueue.x-k8s.io/queue-name: research     # the LocalQueue
    # kueue.x-k8s.io/priority-class: urgent # a WorkloadPriorityClass; overrides priorityClassName
spec:
  model:
    path: Qwen/Qwen2.5-Math-1.5B
  dataset:
    path: open-r1/Big-Math-RL-Verified-Processed
    config: all
    promptField: prompt
    answerField: solution
    systemPrompt: 'Please reason step by step, and put your final answer within \boxed{}.'
  algorithm:
    maxIterations: 90
    promptsPerIteration: 8192               # considered per iteration; most get no sample
  allocation:
    samplesPerPrompt: 0.5                   # a group of four for one prompt in eight: 4,096 samples
    knownRates: {column: llama8b_solve_rate}
  rollout:
    replicas: 4                             # to add servers, suspend the job, scale it and resume it
    resources:                              # Kueue counts requests, or else limits
      requests: {cpu: 8, memory: 32Gi}
      limits: {cpu: 16, memory: 64Gi, nvidia.com/gpu: 1}
  learner:
    processesPerNode: 4
    resources:
      requests: {cpu: 32, memory: 128Gi}
      limits: {cpu: 64, memory: 256Gi, nvidia.com/gpu: 4}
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
    checkpointEveryIterations: 2            # limits what is lost when the job makes room
