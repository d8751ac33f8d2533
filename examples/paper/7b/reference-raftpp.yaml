# GVM-RAFT++ by the arithmetic of the authors' code; Qwen2.5-Math-7B.
# One node with eight GPUs of 80 GB. examples/paper/README.md says where the data comes from; write_jobs.py wrote this.
apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata:
  name: paper-7b-reference-raftpp
spec:
  model:
    path: Qwen/Qwen2.5-Math-7B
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
    name: raftpp
    seed: 0
    maxIterations: 90                       # ten rounds of nine steps
    promptsPerIteration: 1024
    updatesPerIteration: 32                 # mini-batches of 256 samples; the baseline's are of 256 prompts
    weights: token_mean
    oldLogprobs: learner                    # recomputed before the updates
    importanceCap: 0
    klCoefficient: 0.001
    maxStaleness: 0                         # as in the paper: no overlap, and no warm-up
  allocation:
    policy: gvm_paper
    parity: reference                       # exactly the numbers of the authors' code
    samplesPerPrompt: 8                     # of the second stage, on average
    pilotSamples: 8                         # for every prompt in addition, not trained on
    alpha: 0.001
    beta: 2.0
  rollout:
    replicas: 4
    maxResponseTokens: 3072
    resources:
      requests: {cpu: 8, memory: 64Gi}
      limits: {cpu: 16, memory: 128Gi, nvidia.com/gpu: 1}
  learner:
    processesPerNode: 4                     # one per GPU
    zeroStage: 3                            # a quarter of parameters, gradients and optimiser per GPU
    learningRate: 1.0e-6
    warmupSteps: 0
    adamEpsilon: 1.0e-15                    # the authors' code has 1e-8, which would slow down the arms unequally
    weightDecay: 0.01
    gradientCheckpointing: true
    resources:
      requests: {cpu: 32, memory: 256Gi}
      limits: {cpu: 64, memory: 512Gi, nvidia.com/gpu: 4}
    volumes:                                # in a cluster, see examples/paper/data.yaml; gvm run uses ./data
    - name: data
      persistentVolumeClaim: {claimName: paper-data, readOnly: true}
    volumeMounts:
    - {name: data, mountPath: /opt/gvm/data, readOnly: true}
  allocator:
    resources: {requests: {cpu: 500m, memory: 1Gi}, limits: {cpu: 2, memory: 4Gi}}
  weightSync:
    timeoutSeconds: 1200                    # 15 GB to each of four servers
  evaluation:
    everyIterations: 10                     # each takes 12,136 samples, one and a half iterations' worth
    datasets:
    - name: math500
      path: data/paper/math500.jsonl
      promptField: problem
      idField: id
      temperature: 0.7
      samples: 8
    - name: minerva_math
      path: data/paper/minerva_math.jsonl
      promptField: problem
      idField: id
      temperature: 0.7
      samples: 8
    - name: olympiad_bench
      path: data/paper/olympiad_bench.jsonl
      promptField: problem
      idField: id
      temperature: 0.7
      samples: 8
    - name: aime24
      path: data/paper/aime24.jsonl
      promptField: problem
      idField: id
      temperature: 0.7
      samples: 8
    - name: amc23
      path: data/paper/amc23.jsonl
      promptField: problem
      idField: id
      temperature: 0.7
      samples: 8
  storage:
    size: 1Ti                               # a checkpoint with the optimiser's state takes about 120 GB
    accessModes: [ReadWriteOnce]
    checkpointEveryIterations: 10
    claimRetentionPolicy: Retain            # the checkpoints outlive the job
  runPolicy:
    restartAfterSilenceSeconds: 600         # restarts a frozen learner
    backoffLimit: 5
