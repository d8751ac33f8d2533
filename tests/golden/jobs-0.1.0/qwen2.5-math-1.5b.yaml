# The paper's run: GVM-RAFT++ on Qwen2.5-Math-1.5B, eight GPUs of 80 GB. Four servers sample, four processes train.
# kubectl apply -f examples/qwen2.5-math-1.5b.yaml; then watch `kubectl get gvmjobs`.
apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata:
  name: qwen-math-1-5b
spec:
  model:
    path: Qwen/Qwen2.5-Math-1.5B
  dataset:
    path: ScaleML-RLHF/numina_math_15_all   # the reference's prompts; any data set with a verifiable answer will do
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
    maxIterations: 90                       # the reference's ten rounds of nine steps
    promptsPerIteration: 1024
    updatesPerIteration: 4                  # mini-batches of 256 prompts
    klCoefficient: 0.001
  allocation:
    policy: gvm                             # `uniform` with all else as it is gives RAFT++, to compare with
    samplesPerPrompt: 8                     # on average, the pilot included
    pilotSamples: 4                         # at a prompt's first visit; they are trained on as well
    # parity: reference                     # the paper's own arithmetic; it takes pilotSamples: 8
  rollout:
    replicas: 4
    maxResponseTokens: 3072
    resources:
      requests: {cpu: 4, memory: 32Gi}
      limits: {nvidia.com/gpu: 1}
  learner:
    processesPerNode: 4                     # one a GPU
    zeroStage: 2
    learningRate: 1.0e-6
    gradientCheckpointing: true
    resources:
      requests: {cpu: 16, memory: 128Gi}
      limits: {nvidia.com/gpu: 4}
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
    accessModes: [ReadWriteMany]            # ReadWriteOnce will do where all pods share a node
    checkpointEveryIterations: 10
  runPolicy:
    backoffLimit: 5
    ttlSecondsAfterFinished: 604800         # a week; the claim goes with the job, so copy the policy before
