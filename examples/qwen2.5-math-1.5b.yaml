# Qwen2.5-Math-1.5B with RAFT++ and the recommended allocation, on the paper's prompts and with a quarter of its samples.
# Two GPUs with 80 GB: a server and a learner. For more, raise promptsPerIteration in step with rollout.replicas.
# Start it with kubectl apply -f examples/qwen2.5-math-1.5b.yaml, and follow it with gvm status --watch.
apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata:
  name: qwen-math-1-5b
spec:
  model:
    path: Qwen/Qwen2.5-Math-1.5B
  dataset:
    path: ScaleML-RLHF/numina_math_15_all   # the paper's prompts; any data set with answers works
    promptField: problem
    answerField: answer
    systemPrompt: 'Please reason step by step, and put your final answer within \boxed{}.'
    promptTemplate: "{prompt} Let's think step by step and output the final answer within \\boxed{}."
    maxPromptTokens: 1024
  reward:
    type: math
    workers: 8
  algorithm:
    name: raftpp
    maxIterations: 360                      # as many updates as in the paper
    promptsPerIteration: 4096               # considered per iteration; most get no sample
    updatesPerIteration: 1
    klCoefficient: 0.001
  allocation:
    policy: gvm_select
    cost: total                             # count prefill and training too
    samplesPerPrompt: 0.125                 # one sample each of one prompt in eight: 512 per iteration
    # knownRates: {column: pass_rate}       # if the data has one; or path: an earlier run of gvm, verl or TRL
  # The baseline RAFT++, the paper's two stages and the arithmetic of its code are job files in examples/paper.
  rollout:
    replicas: 1
    maxResponseTokens: 3072
    resources:
      requests: {cpu: 4, memory: 32Gi}
      limits: {cpu: 8, memory: 64Gi, nvidia.com/gpu: 1}
  learner:
    processesPerNode: 1                     # one per GPU
    zeroStage: 2
    learningRate: 1.0e-6
    adamEpsilon: 1.0e-15
    gradientCheckpointing: true
    resources:
      requests: {cpu: 4, memory: 64Gi}
      limits: {cpu: 8, memory: 128Gi, nvidia.com/gpu: 1}
  allocator:
    resources: {requests: {cpu: 500m, memory: 1Gi}, limits: {cpu: 2, memory: 4Gi}}
  evaluation:
    everyIterations: 20
    datasets:
    - name: math500
      path: HuggingFaceH4/MATH-500
      split: test
      promptField: problem
      answerField: answer
      idField: unique_id
  storage:
    size: 200Gi                             # a checkpoint with the optimiser's state takes about 25 GB
    accessModes: [ReadWriteMany]            # ReadWriteOnce is enough if all pods share a node
    checkpointEveryIterations: 20
  runPolicy:
    restartAfterSilenceSeconds: 600         # restarts a frozen learner
    backoffLimit: 5
    ttlSecondsAfterFinished: 604800         # a week; this also deletes the claim, so copy the model first
