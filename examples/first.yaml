# SmolLM2-135M, downloaded from the Hugging Face hub, learns to reverse lists of words with the recommended job.
# Run it from the repository's root: gvm run examples/first.yaml.
apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata:
  name: first
spec:
  model:
    path: HuggingFaceTB/SmolLM2-135M-Instruct
    lora:
      rank: 16
  dataset:
    path: examples/first/train.jsonl   # columns: prompt, answer
    useChatTemplate: false
  reward:
    type: exact                        # 1 if the response is the answer
  algorithm:
    name: grpo
    baseline: weighted                 # for short responses: noisy failures count less
    maxIterations: 20
  allocation:
    policy: gvm_auto                   # spends 128 samples on the best of 1,024 prompts
  rollout:
    maxResponseTokens: 8
    stop: ["\n"]
  learner:
    learningRate: 3.0e-4
  evaluation:
    datasets:
      - name: heldout
        path: examples/first/eval.jsonl
