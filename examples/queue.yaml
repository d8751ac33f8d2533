# Waiting in a Kueue queue: the job starts when there is quota for all its pods, on nodes that Kueue chooses, and makes
# room for more urgent jobs. gvm status shows what it is waiting for.
# Needs Kueue 0.15 or newer, the operator's chart with settings.kueue=true, and a LocalQueue in the job's namespace.
apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata:
  name: queued
  labels:
    kueue.x-k8s.io/queue-name: research     # the LocalQueue
    # kueue.x-k8s.io/priority-class: urgent # a WorkloadPriorityClass; without one, priority 0
spec:
  model:
    path: Qwen/Qwen2.5-Math-1.5B
  dataset:
    path: ScaleML-RLHF/numina_math_15_all
    promptField: problem
    answerField: answer
    systemPrompt: 'Please reason step by step, and put your final answer within \boxed{}.'
  algorithm:
    name: raftpp
    maxIterations: 90
    promptsPerIteration: 8192
    updatesPerIteration: 2
  allocation:
    policy: gvm_select
    cost: total                             # count prefill and training too
    samplesPerPrompt: 0.125                 # one sample each of one prompt in eight
  rollout:
    replicas: 4                             # to add servers, suspend the job, scale it and resume it
    resources:                              # Kueue counts requests, or else limits
      requests: {cpu: 8, memory: 32Gi}
      limits: {cpu: 16, memory: 64Gi, nvidia.com/gpu: 1}
  learner:
    adamEpsilon: 1.0e-15
    processesPerNode: 4
    gradientCheckpointing: true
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
  storage:
    size: 100Gi
    checkpointEveryIterations: 2            # limits what is lost when the job makes room
  runPolicy:
    restartAfterSilenceSeconds: 600         # restarts a frozen learner
