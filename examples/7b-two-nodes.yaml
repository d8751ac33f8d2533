# A 7B model on 24 GPUs: a learner on two nodes with eight GPUs each (ZeRO-3), and four servers with two GPUs each.
apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata:
  name: qwen-math-7b
spec:
  model:
    path: Qwen/Qwen2.5-Math-7B
    dtype: bfloat16
  dataset:
    path: open-r1/Big-Math-RL-Verified-Processed
    config: all
    promptField: prompt
    answerField: solution
    systemPrompt: 'Please reason step by step, and put your final answer within \boxed{}.'
  reward:
    type: math
    workers: 16
  algorithm:
    maxIterations: 90
    promptsPerIteration: 12288              # considered per iteration; most get no sample
  allocation:
    samplesPerPrompt: 0.5                   # a group of four for one prompt in eight: 6,144 samples
    knownRates: {column: llama8b_solve_rate}
  rollout:
    replicas: 4
    maxResponseTokens: 3072
    concurrency: 1024                       # the KV cache of two GPUs has room for larger batches
    resources:
      requests: {cpu: 8, memory: 64Gi, ephemeral-storage: 17Gi}
      limits: {cpu: 16, memory: 128Gi, nvidia.com/gpu: 2}  # the GPUs of a server share the model (tensor parallel)
    engineArgs:
      gpu-memory-utilization: 0.9
    sharedMemory: 16Gi                      # used by the processes of a server
    maxUnavailable: 1                       # drains stop one server at a time
  learner:
    replicas: 2                             # nodes; their pods restart together
    processesPerNode: 8
    zeroStage: 3                            # a sixteenth of parameters, gradients and optimiser per GPU
    microBatchTokens: 122880                # large, because the nodes exchange the whole model for each
    sharedMemory: 64Gi
    resources:
      requests: {cpu: 64, memory: 512Gi, ephemeral-storage: 17Gi}
      limits: {cpu: 128, memory: 1024Gi, nvidia.com/gpu: 8}
    env:
    - {name: NCCL_DEBUG, value: WARN}
    maxUnavailable: 0                       # no drains, because the whole learner would restart
    podTemplate:
      spec:
        terminationGracePeriodSeconds: 420  # time to finish the updates and write a checkpoint when stopped
        # For InfiniBand, with your cluster's resource names:
        # containers:
        # - name: learner
        #   resources: {limits: {rdma/ib: 8}}
    # The nodes' container runtime must not limit locked memory (LimitMEMLOCK=infinity): the pods do not run as root, so
    # the capability IPC_LOCK has no effect.
  allocator:
    resources: {requests: {cpu: 500m, memory: 1Gi}, limits: {cpu: 2, memory: 4Gi}}
  weightSync:
    backend: http                           # servers download and pass on; nccl sends from GPU to GPU
    medium: Memory                          # 15 GB per server stay off the nodes' disks
    timeoutSeconds: 1200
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
    size: 1Ti                               # a checkpoint with the optimiser's state takes about 120 GB
    checkpointEveryIterations: 10
  runPolicy:
    backoffLimit: 10
    startupDeadlineSeconds: 3600            # it may take a while until 24 GPUs are free
