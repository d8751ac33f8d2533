# GRPO with the recommended allocation. GRPO also learns from rejected samples, by comparing each with the mean of its
# prompt's group. Two servers and two learner processes on four GPUs.
apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata:
  name: qwen-math-grpo
spec:
  model:
    path: Qwen/Qwen2.5-Math-1.5B
  dataset:
    path: ScaleML-RLHF/numina_math_15_all
    promptField: problem
    answerField: answer
    systemPrompt: 'Please reason step by step, and put your final answer within \boxed{}.'
  reward:
    type: math
    workers: 8
  algorithm:
    name: grpo
    maxIterations: 180
    promptsPerIteration: 4096               # considered per iteration; most get no sample
    updatesPerIteration: 2
    clipLow: 0.2
    clipHigh: 0.2
    dualClip: 3.0                           # limits the loss of rejected samples that became likely
    klCoefficient: 0.001                    # pulls towards the initial model, which stays in memory
  allocation:
    policy: gvm_select
    cost: total                             # count prefill and training too
    samplesPerPrompt: 0.5                   # a group of four for one prompt in eight: 2,048 samples
  rollout:
    replicas: 2
    maxResponseTokens: 3072
    resources:
      requests: {cpu: 4, memory: 32Gi}
      limits: {cpu: 8, memory: 64Gi, nvidia.com/gpu: 1}
  learner:
    processesPerNode: 2
    learningRate: 1.0e-6
    adamEpsilon: 1.0e-15
    gradientCheckpointing: true
    resources:
      requests: {cpu: 8, memory: 64Gi}
      limits: {cpu: 16, memory: 128Gi, nvidia.com/gpu: 2}
  allocator:
    resources: {requests: {cpu: 500m, memory: 1Gi}, limits: {cpu: 2, memory: 4Gi}}
  evaluation:
    datasets:
    - name: math500
      path: HuggingFaceH4/MATH-500
      split: test
      promptField: problem
      idField: unique_id
  storage:
    size: 200Gi
  runPolicy:
    restartAfterSilenceSeconds: 600         # restarts a frozen learner
