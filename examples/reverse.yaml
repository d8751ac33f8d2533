# GRPO with chosen prompts on a CPU: SmolLM2-135M, downloaded from the Hugging Face hub, learns to reverse a list of words.
# Run it from the repository's root: gvm run examples/reverse.yaml.
apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata: {name: reverse}
spec:
  model: {path: HuggingFaceTB/SmolLM2-135M-Instruct, lora: {rank: 16}}
  dataset:
    path: examples/reverse/train.jsonl
    useChatTemplate: false
    maxPromptTokens: 64
    promptTemplate: "Reverse the words.\npen hill cup => cup hill pen\nsea fox => fox sea\nant bell car day => day car bell ant\n{prompt} =>"
  reward: {type: exact}
  algorithm: {name: grpo, maxIterations: 48, promptsPerIteration: 128, updatesPerIteration: 1}
  allocation: {policy: gvm_auto, samplesPerPrompt: 0.5}   # 64 samples for the best of 128 prompts
  rollout: {maxResponseTokens: 8, stop: ["\n"], resources: {requests: {cpu: 500m, memory: 4Gi}, limits: {memory: 6Gi}}}
  learner: {learningRate: 2.0e-4, adamEpsilon: 1.0e-15, resources: {requests: {cpu: 500m, memory: 3Gi}, limits: {memory: 6Gi}}}
  allocator: {resources: {requests: {cpu: 100m, memory: 256Mi}, limits: {memory: 1Gi}}}
  evaluation: {everyIterations: 24, datasets: [{name: heldout, path: examples/reverse/eval.jsonl, temperature: 1.0, samples: 2}]}
  storage: {accessModes: [ReadWriteOnce], size: 5Gi, claimRetentionPolicy: Retain}   # like resources, only for a cluster
