# SmolLM2-135M, downloaded from the Hugging Face hub, learns to calculate step by step: first from 192 worked examples,
# and then from its own responses. Run it from the repository's root: gvm run examples/reasoning.yaml.
apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata: {name: reasoning}
spec:
  model: {path: HuggingFaceTB/SmolLM2-135M-Instruct, lora: {rank: 16}}
  dataset:
    path: examples/reasoning/train.jsonl
    useChatTemplate: false
    maxPromptTokens: 64
    promptTemplate: "Q: {prompt}\nA:"
  reward: {type: exact, pattern: '(\d+)\D*$'}   # only the last number counts
  sft: {dataset: {path: examples/reasoning/sft.jsonl}, steps: 12, batchSize: 16, learningRate: 5.0e-4}
  algorithm: {name: grpo, baseline: weighted, maxIterations: 16, promptsPerIteration: 512}
  allocation: {policy: gvm_auto}   # chooses among the 512 prompts, for 64 samples
  rollout: {maxResponseTokens: 46, stop: ["\n"], resources: {requests: {cpu: 500m, memory: 4Gi}, limits: {memory: 6Gi}}}
  learner: {learningRate: 1.0e-4, adamEpsilon: 1.0e-15, microBatchTokens: 512, resources: {requests: {cpu: 500m, memory: 4Gi}, limits: {memory: 6Gi}}}
  allocator: {resources: {requests: {cpu: 100m, memory: 256Mi}, limits: {memory: 1Gi}}}
  evaluation: {everyIterations: 16, datasets: [{name: heldout, path: examples/reasoning/eval.jsonl, temperature: 1.0}]}
  storage: {accessModes: [ReadWriteOnce], size: 5Gi, claimRetentionPolicy: Retain}   # like resources, only for a cluster
