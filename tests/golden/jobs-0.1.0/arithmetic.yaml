# A small language model learns addition with a carry scratchpad: a whole run on a laptop's CPU in minutes.
# `gvm run examples/arithmetic.yaml` runs it here, `kubectl apply -f examples/arithmetic.yaml` in a cluster.
apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata:
  name: arithmetic
spec:
  model:
    path: examples/arithmetic/policy       # any Hugging Face causal LM: a hub id or a folder
    dtype: float32
  dataset:
    path: examples/arithmetic/train.jsonl
    idField: id
    maxPromptTokens: 32
  reward:
    type: exact
    pattern: '#(\d+)$'                     # the final answer in a completion such as 7+5=12;1+2=3;#32
  algorithm:
    name: raftpp
    maxIterations: 20
    promptsPerIteration: 128
    updatesPerIteration: 4
  allocation:
    policy: gvm
    samplesPerPrompt: 4                    # on average, the pilot included
    pilotSamples: 2                        # at a prompt's first visit; later its posterior serves
  rollout:
    replicas: 1
    env:
    - {name: OMP_NUM_THREADS, value: "1"}  # a model this small gains nothing from more
    maxResponseTokens: 80
  learner:
    learningRate: 2.0e-4
    zeroStage: 2
    microBatchTokens: 8192
  evaluation:
    everyIterations: 5
    datasets:
    - name: heldout
      path: examples/arithmetic/eval.jsonl
      idField: id
      temperature: 1.0                     # as it samples in training; two samples a prompt
      samples: 2
  storage:
    checkpointEveryIterations: 5
