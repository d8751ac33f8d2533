# A 32B reasoning model with responses of 32,000 tokens, on 32 H100s: a learner on two nodes, and four servers with four
# GPUs each. Check it with: gvm plan examples/32b-long-responses.yaml --gpu H100 --interconnect 400
apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata:
  name: qwen3-32b
spec:
  model:
    path: Qwen/Qwen3-32B
    dtype: bfloat16
  dataset:
    path: open-r1/Big-Math-RL-Verified-Processed
    config: all
    promptField: prompt
    answerField: solution
    systemPrompt: 'Please reason step by step, and put your final answer within \boxed{}.'
    maxPromptTokens: 2048
  reward:
    type: math
    workers: 16
  algorithm:
    maxIterations: 100
    promptsPerIteration: 4096               # considered per iteration; most get no sample
  allocation:
    samplesPerPrompt: 0.5                   # a group of four for one prompt in eight: 2,048 samples
    knownRates: {column: llama8b_solve_rate}
  rollout:
    replicas: 4
    maxResponseTokens: 32000
    resources:
      requests: {cpu: 16, memory: 256Gi, ephemeral-storage: 64Gi}
      limits: {cpu: 32, memory: 384Gi, nvidia.com/gpu: 4}
    engineArgs:
      gpu-memory-utilization: 0.9
      kv-cache-dtype: fp8                   # twice as many responses at once
      # Drafts repeated text. Samples may then depend on their batch, and not only on their seed:
      # speculative-config: '{"method": "ngram", "num_speculative_tokens": 4, "prompt_lookup_max": 4}'
    sharedMemory: 16Gi
    maxUnavailable: 1
  learner:
    replicas: 2
    processesPerNode: 8
    podTemplate:                            # time to finish the updates and write a checkpoint when stopped
      spec: {terminationGracePeriodSeconds: 2580}
    zeroStage: 3
    offloadActivations: true                # takes 31 GB from each GPU to host memory
    microBatchTokens: 49152
    sharedMemory: 64Gi
    resources:
      requests: {cpu: 64, memory: 1024Gi, ephemeral-storage: 64Gi}
      limits: {cpu: 128, memory: 1536Gi, nvidia.com/gpu: 8}
    maxUnavailable: 0
  allocator:
    resources: {requests: {cpu: 500m, memory: 1Gi}, limits: {cpu: 2, memory: 4Gi}}
  weightSync:
    medium: Memory                          # 66 GB per server stay off the nodes' disks
    timeoutSeconds: 2400
  evaluation:
    everyIterations: 10
    datasets:
    - name: math500
      path: HuggingFaceH4/MATH-500
      split: test
      promptField: problem
      idField: unique_id
      temperature: 0.6                      # greedy decoding makes reasoning models repeat themselves
      samples: 4
      passAt: [4]
  storage:
    size: 3Ti                               # a checkpoint takes about 460 GB
  runPolicy:
    backoffLimit: 10
    startupDeadlineSeconds: 7200
