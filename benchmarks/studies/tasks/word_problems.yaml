# The job of the studies in word_problems.py.
apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata:
  name: real-word-problems
spec:
  model:
    path: HuggingFaceTB/SmolLM2-360M-Instruct
    revision: a10cc1512eabd3dde888204e902eca88bddb4951
    dtype: float32
    lora: {}                                # a run then takes 10 to 12 GiB
  dataset:
    path: $TASK/train.jsonl
    idField: id
    systemPrompt: Solve briefly.
    maxPromptTokens: 160
  reward:
    type: math
    pattern: '(-?\d+(?:,\d{3})*(?:\.\d+)?)\D*$'   # the last number
    requireFinished: true
  algorithm:
    name: raftpp
    maxIterations: 8
    promptsPerIteration: 64
    updatesPerIteration: 2
  allocation:
    policy: uniform
    samplesPerPrompt: 1
  rollout:
    maxResponseTokens: 64
    env:
    - {name: OMP_NUM_THREADS, value: "1"}
    - {name: VLLM_CPU_KVCACHE_SPACE, value: "2"}
  learner:
    learningRate: 6.0e-4
    microBatchTokens: 512
    env:
    - {name: OMP_NUM_THREADS, value: "1"}
