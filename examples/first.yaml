# SmolLM2-135M, downloaded from the Hugging Face hub, learns to reverse lists of words.
# Run it from the repository's root: gvm run examples/first.yaml.
apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata:
  name: first
spec:
  model:
    path: HuggingFaceTB/SmolLM2-135M-Instruct
    lora: {}                           # train an adapter instead of all weights
  dataset:
    path: examples/first/train.jsonl   # columns: prompt, answer
    useChatTemplate: false
  reward:
    type: exact                        # 1 if the response is the answer
  algorithm:
    maxIterations: 20
  rollout:
    maxResponseTokens: 8
    stop: ["\n"]
  learner:
    learningRate: 3.0e-4               # high, for so short a run
