# Qwen2.5-Math-1.5B with RAFT++ and the gvm allocation, on the paper's prompts and with a quarter of its samples per
# iteration. Eight GPUs with 80 GB: four servers, and four learner processes.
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
    maxIterations: 90                       # the paper's ten rounds of nine steps
    promptsPerIteration: 4096               # considered per iteration; many get no sample
    updatesPerIteration: 4                  # mini-batches of 1024 prompts
    klCoefficient: 0.001
  allocation:
    policy: gvm
    cost: total                             # count prefill and training too
    samplesPerPrompt: 0.5                   # on average: 2,048 samples per iteration
  # The baseline RAFT++, the paper's two stages and the arithmetic of its code are job files in examples/paper.
  rollout:
    replicas: 4
    maxResponseTokens: 3072
    resources:
      requests: {cpu: 4, memory: 32Gi}
      limits: {cpu: 8, memory: 64Gi, nvidia.com/gpu: 1}
  learner:
    processesPerNode: 4                     # one per GPU
    zeroStage: 2
    learningRate: 1.0e-6
    adamEpsilon: 1.0e-15
    gradientCheckpointing: true
    resources:
      requests: {cpu: 16, memory: 128Gi}
      limits: {cpu: 32, memory: 256Gi, nvidia.com/gpu: 4}
  allocator:
    resources: {requests: {cpu: 500m, memory: 1Gi}, limits: {cpu: 2, memory: 4Gi}}
  evaluation:
    everyIterations: 5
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
    checkpointEveryIterations: 10
  runPolicy:
    restartAfterSilenceSeconds: 600         # restarts a frozen learner
    backoffLimit: 5
    ttlSecondsAfterFinished: 604800         # a week; this also deletes the claim, so copy the model first
