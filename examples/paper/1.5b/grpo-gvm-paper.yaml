# GVM-GRPO: the paper's two stages, on the baseline's budget; Qwen2.5-Math-1.5B.
# One node with eight GPUs of 80 GB. examples/paper/README.md says where the data comes from; write_jobs.py wrote this.
apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata:
  name: paper-1-5b-grpo-gvm-paper
spec:
  model:
    path: Qwen/Qwen2.5-Math-1.5B
  dataset:
    path: data/paper/train.jsonl            # from examples/paper/prepare.py
    promptField: problem
    idField: id
    systemPrompt: 'Please reason step by step, and put your final answer within \boxed{}.'
    promptTemplate: "{prompt} Let's think step by step and output the final answer within \\boxed{}."
    maxPromptTokens: 1024
  reward:
    type: math
    workers: 8
  algorithm:
    name: grpo
    seed: 0
    maxIterations: 90                       # ten rounds of nine steps
    promptsPerIteration: 1024
    updatesPerIteration: 4                  # mini-batches of a quarter of the prompts
    klCoefficient: 0.001
    maxStaleness: 0                         # as in the paper: no overlap, and no warm-up
  allocation:
    policy: gvm_paper
    samplesPerPrompt: 8                     # on average, including the pilot
    pilotSamples: 4
    gradNorm: {source: current}             # the pilot's own norms
    alpha: 0.001
    beta: 2.0
    minSamples: 2                           # with fewer, the pilot would not be trained on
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
    warmupSteps: 0
    adamEpsilon: 1.0e-15                    # the authors' code has 1e-8, which would slow down the arms unequally
    weightDecay: 0.01
    maxGradNorm: 0.25                       # corresponds to 1 in TRL and verl
    gradientCheckpointing: true
    resources:
      requests: {cpu: 16, memory: 128Gi}
      limits: {cpu: 32, memory: 256Gi, nvidia.com/gpu: 4}
    volumes:                                # in a cluster, see examples/paper/data.yaml; gvm run uses ./data
    - name: data
      persistentVolumeClaim: {claimName: paper-data, readOnly: true}
    volumeMounts:
    - {name: data, mountPath: /opt/gvm/data, readOnly: true}
  allocator:
    resources: {requests: {cpu: 500m, memory: 1Gi}, limits: {cpu: 2, memory: 4Gi}}
  evaluation:
    everyIterations: 10                     # each takes 12,136 samples, one and a half iterations' worth
    datasets:
    - name: math500
      path: data/paper/math500.jsonl
      promptField: problem
      idField: id
      temperature: 1.0
      samples: 8
    - name: minerva_math
      path: data/paper/minerva_math.jsonl
      promptField: problem
      idField: id
      temperature: 1.0
      samples: 8
    - name: olympiad_bench
      path: data/paper/olympiad_bench.jsonl
      promptField: problem
      idField: id
      temperature: 1.0
      samples: 8
    - name: aime24
      path: data/paper/aime24.jsonl
      promptField: problem
      idField: id
      temperature: 1.0
      samples: 8
    - name: amc23
      path: data/paper/amc23.jsonl
      promptField: problem
      idField: id
      temperature: 1.0
      samples: 8
  storage:
    size: 200Gi                             # a checkpoint with the optimiser's state takes about 25 GB
    accessModes: [ReadWriteOnce]
    checkpointEveryIterations: 10
    claimRetentionPolicy: Retain            # the checkpoints outlive the job
  runPolicy:
    restartAfterSilenceSeconds: 600         # restarts a frozen learner
    backoffLimit: 5
