apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata:
  name: arithmetic
spec:
  model:
    path: examples/arithmetic/policy       # Hugging Face hub id or folder; any causal LM
  dataset:
    path: examples/arithmetic/train.jsonl  # .jsonl, .parquet, .csv, a folder, or a hub id
    promptField: prompt
    answerField: answer
    maxPromptTokens: 32
  reward:
    type: exact                            # math | exact | regex | python
    pattern: '#(\d+)$'
  algorithm:
    name: raftpp                           # raft | raftpp | grpo
    maxIterations: 20
    promptsPerIteration: 128
    updatesPerIteration: 4                 # optimiser steps an iteration
  allocation:
    policy: gvm                            # gvm | uniform
    samplesPerPrompt: 8                    # on average, the pilot included
    pilotSamples: 4                        # at a prompt's first visit; later its posterior serves
  rollout:
    replicas: 1                            # vLLM servers
    maxResponseTokens: 96
  learner:
    learningRate: 3.0e-4
    zeroStage: 2                           # DeepSpeed ZeRO 0-3
    microBatchTokens: 8192                 # the knob for memory
  evaluation:
    everyIterations: 5
    datasets:
    - {name: heldout, path: examples/arithmetic/eval.jsonl}
