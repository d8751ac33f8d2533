# A pretrained chat model with 135M parameters learns to solve short word problems, on a CPU. It is downloaded from the
# Hugging Face hub. Run it from the repository's root: gvm run examples/word-problems.yaml.
apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata:
  name: word-problems
spec:
  model:
    path: HuggingFaceTB/SmolLM2-135M-Instruct
    dtype: float32                          # on CPUs it is faster than bfloat16
  dataset:
    path: examples/word-problems/train.jsonl
    idField: id
    maxPromptTokens: 96
  reward:
    type: exact
    # The last number, because the model does not follow instructions to mark its answer.
    pattern: '(-?\d+(?:,\d{3})*(?:\.\d+)?)\D*$'
  algorithm:
    name: grpo
    baseline: weighted                      # for short responses: noisy failures count less
    maxIterations: 8
    promptsPerIteration: 1024
    updatesPerIteration: 2
  allocation:
    policy: gvm_auto                        # chooses among these prompts, for 128 samples
  rollout:
    resources: {requests: {cpu: 500m, memory: 4Gi}, limits: {memory: 8Gi}}
    maxResponseTokens: 96
  learner:
    resources: {requests: {cpu: 500m, memory: 8Gi}, limits: {memory: 12Gi}}
    learningRate: 2.0e-5
    microBatchTokens: 1024
  allocator:
    resources: {requests: {cpu: 100m, memory: 256Mi}, limits: {memory: 1Gi}}
  evaluation:
    everyIterations: 4
    datasets:
    - name: heldout
      path: examples/word-problems/eval.jsonl
      idField: id
      temperature: 1.0                      # as in training
  storage:
    accessModes: [ReadWriteOnce]
    claimRetentionPolicy: Retain           # the checkpoints outlive the job
    checkpointEveryIterations: 4
