# A pretrained model with 256M parameters learns to count shapes in pictures, on a CPU. It is downloaded from the
# Hugging Face hub. Run it from the repository's root: gvm run examples/shapes.yaml.
apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata:
  name: shapes
spec:
  model:
    path: HuggingFaceTB/SmolVLM-256M-Instruct
    dtype: float32                          # on CPUs it is faster than bfloat16
    processorKwargs:                        # one tile of 256 pixels, instead of 17 of 512
      do_image_splitting: false
      max_image_size: {longest_edge: 256}
      size: {longest_edge: 256}
      image_seq_len: 16
  dataset:
    path: examples/shapes/train.parquet
    imageField: image
    maxPromptTokens: 48
  reward:
    type: exact
    pattern: '(\d+)'
  algorithm:
    name: grpo
    baseline: weighted                      # for short responses: noisy failures count less
    maxIterations: 6
    promptsPerIteration: 200
    updatesPerIteration: 4
  allocation:
    policy: gvm_auto
    samplesPerPrompt: 0.24                  # 48 samples per iteration
  rollout:
    resources: {requests: {cpu: 500m, memory: 4Gi}, limits: {memory: 8Gi}}
    maxResponseTokens: 4                    # enough for "There are 3", although that counts as cut off
    stop: ["."]
  learner:
    resources: {requests: {cpu: 500m, memory: 8Gi}, limits: {memory: 12Gi}}
    learningRate: 2.0e-5
    microBatchTokens: 512
  allocator:
    resources: {requests: {cpu: 100m, memory: 256Mi}, limits: {memory: 1Gi}}
  weightSync:
    paritySamples: 2
  evaluation:
    everyIterations: 6
    datasets:
    - name: heldout
      path: examples/shapes/eval.parquet
  storage:
    accessModes: [ReadWriteOnce]
    claimRetentionPolicy: Retain           # the checkpoints outlive the job
    checkpointEveryIterations: 3
    saveSamples: true
