# GVM-GRPO: the same allocation under another rule. GRPO learns from rejected samples too, each against the mean of
# its prompt's group. Two servers and two processes on four GPUs; the settings are those of the paper.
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
    maxIterations: 90
    promptsPerIteration: 1024
    updatesPerIteration: 4
    clipLow: 0.2
    clipHigh: 0.2
    dualClip: 3.0                           # bounds the loss of a rejected sample that has become likely
    klCoefficient: 0.001                    # pulls towards the initial policy, which is kept in memory besides
  allocation:
    policy: gvm
    samplesPerPrompt: 8
    pilotSamples: 4
    minSamples: 2                           # a group of one has no mean to be compared with: its advantage is 0
  rollout:
    replicas: 2
    maxResponseTokens: 3072
    resources:
      limits: {nvidia.com/gpu: 1}
  learner:
    processesPerNode: 2
    learningRate: 1.0e-6
    gradientCheckpointing: true
    resources:
      requests: {cpu: 8, memory: 64Gi}
      limits: {nvidia.com/gpu: 2}
  evaluation:
    datasets:
    - name: math500
      path: HuggingFaceH4/MATH-500
      split: test
      promptField: problem
      idField: unique_id
  storage:
    size: 200Gi
