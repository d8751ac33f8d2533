# A 7B policy on 24 GPUs: the learner on two nodes of eight, with ZeRO-3 over all sixteen; four servers of two each.
apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata:
  name: qwen-math-7b
spec:
  model:
    path: Qwen/Qwen2.5-Math-7B
    dtype: bfloat16
  dataset:
    path: ScaleML-RLHF/numina_math_15_all
    promptField: problem
    answerField: answer
    systemPrompt: 'Please reason step by step, and put your final answer within \boxed{}.'
  reward:
    type: math
    workers: 16
  algorithm:
    name: raftpp
    maxIterations: 90
    promptsPerIteration: 1024
    updatesPerIteration: 4
  allocation:
    policy: gvm
    samplesPerPrompt: 8
    pilotSamples: 4
  rollout:
    replicas: 4
    maxResponseTokens: 3072
    resources:
      requests: {cpu: 8, memory: 64Gi}
      limits: {nvidia.com/gpu: 2}           # the GPUs of one server share the policy (tensor parallel)
    engineArgs:
      gpu-memory-utilization: 0.9
    sharedMemory: 16Gi                      # the processes of one server talk through it
    maxUnavailable: 1                       # a drain takes one server at a time
  learner:
    replicas: 2                             # nodes; all pods start together, and restart together
    processesPerNode: 8
    zeroStage: 3                            # parameters, gradients and optimiser, each a sixteenth a GPU
    learningRate: 1.0e-6
    gradientCheckpointing: true
    microBatchTokens: 16384
    sharedMemory: 64Gi
    resources:
      requests: {cpu: 64, memory: 512Gi}
      limits: {nvidia.com/gpu: 8}
    env:
    - {name: NCCL_DEBUG, value: WARN}
    maxUnavailable: 0                       # nobody drains a node of the gang: all of it would restart
    # What InfiniBand takes, by the names of your cluster:
    # podTemplate:
    #   spec:
    #     containers:
    #     - name: learner
    #       resources: {limits: {rdma/ib: 8}}
    #       securityContext: {capabilities: {add: [IPC_LOCK]}}
  weightSync:
    backend: http                           # the servers fetch from the learner; nccl goes from GPU to GPU
    timeoutSeconds: 1200                    # 15 GB to each of four servers
  evaluation:
    datasets:
    - name: math500
      path: HuggingFaceH4/MATH-500
      split: test
      promptField: problem
      idField: unique_id
  storage:
    size: 1Ti                               # a checkpoint with the optimiser's state takes about 120 GB
    accessModes: [ReadWriteMany]            # two nodes write to it
    checkpointEveryIterations: 10
    claimRetentionPolicy: Retain            # the checkpoints outlive the job
  runPolicy:
    backoffLimit: 10
    startupDeadlineSeconds: 3600            # 24 GPUs may take a while to be free
