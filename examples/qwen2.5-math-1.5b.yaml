# Qwen2.5-Math-1.5B with GRPO and gvm_auto, on Big-Math: 215,000 problems, each with the rate at which Llama 3.1 8B
# solved it. Two GPUs with 80 GB: a server and a learner. For other GPUs, gvm init sizes the same job.
# This is a short run, so expect less than published results. It makes 450 updates on 184,000 samples. On this model and
# at a similar rate, the GVM paper's GRPO makes 360 on 737,000, and Reinforce-Ada's (arXiv 2510.04996) makes 1,600
# on 819,000. Raise maxIterations to train as long.
# Start it with kubectl apply -f examples/qwen2.5-math-1.5b.yaml, and follow it with gvm status --watch.
apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata:
  name: qwen-math-1-5b
spec:
  model:
    path: Qwen/Qwen2.5-Math-1.5B
  dataset:
    path: open-r1/Big-Math-RL-Verified-Processed
    config: all
    promptField: prompt
    answerField: solution
    systemPrompt: 'Please reason step by step, and put your final answer within \boxed{}.'
    maxPromptTokens: 1024
  reward:
    type: math
    workers: 8
  algorithm:
    maxIterations: 90
    promptsPerIteration: 4096               # considered per iteration; most get no sample
  allocation:
    samplesPerPrompt: 0.5                   # a group of four for one prompt in eight: 2,048 samples
    knownRates: {column: llama8b_solve_rate}
  rollout:
    replicas: 1
    maxResponseTokens: 3072
    resources:
      requests: {cpu: 4, memory: 32Gi, ephemeral-storage: 8Gi}
      limits: {cpu: 8, memory: 64Gi, nvidia.com/gpu: 1}
  learner:
    processesPerNode: 1                     # one per GPU
    zeroStage: 2
    podTemplate:                            # time to finish the updates and write a checkpoint when stopped
      spec: {terminationGracePeriodSeconds: 240}
    resources:
      requests: {cpu: 4, memory: 64Gi, ephemeral-storage: 11Gi}
      limits: {cpu: 8, memory: 128Gi, nvidia.com/gpu: 1}
  allocator:
    resources: {requests: {cpu: 500m, memory: 1Gi}, limits: {cpu: 2, memory: 4Gi}}
  evaluation:
    everyIterations: 10
    datasets:
    - name: math500
      path: HuggingFaceH4/MATH-500
      split: test
      promptField: problem
      answerField: answer
      idField: unique_id
      temperature: 1.0
      samples: 4
      passAt: [4]
  storage:
    size: 120Gi                             # a checkpoint with the optimiser's state takes 22 GB
  runPolicy:
    backoffLimit: 5
