# A small language model learns to use a calculator over several turns, on a laptop's CPU within minutes.
# On this machine: gvm run examples/calculator.yaml. In a cluster: kubectl apply -f examples/calculator.yaml.
apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata:
  name: calculator
spec:
  model:
    path: examples/calculator/policy
    dtype: float32
  dataset:
    path: examples/calculator/train.jsonl
    idField: id
    maxPromptTokens: 32
  environment:
    class: examples.calculator.tools:Calculator   # or agent: examples.calculator.agent:Agent
    maxTurns: 6
    maxToolResultTokens: 16
    concurrency: 64
  reward:
    type: exact
    pattern: '^#(\d+)$'                    # the last turn, such as #17929
  algorithm:
    name: grpo
    baseline: weighted                     # for short responses: noisy failures count less
    maxIterations: 15
  allocation:
    policy: gvm_auto                       # spends 128 samples on the best of 1,024 prompts
  rollout:
    resources: {requests: {cpu: 500m, memory: 2Gi}, limits: {memory: 4Gi}}
    replicas: 1
    env:
    - {name: OMP_NUM_THREADS, value: "1"}  # more threads do not help such a small model
    maxResponseTokens: 112                 # of a whole episode, with the calculator's results
  learner:
    resources: {requests: {cpu: 500m, memory: 2Gi}, limits: {memory: 3Gi}}
    learningRate: 2.0e-4                   # baseline: group needs a lower one, such as 5e-5
    zeroStage: 2
    microBatchTokens: 8192
  allocator:
    resources: {requests: {cpu: 100m, memory: 256Mi}, limits: {memory: 1Gi}}
  evaluation:
    everyIterations: 5
    datasets:
    - name: heldout
      path: examples/calculator/eval.jsonl
      idField: id
      temperature: 1.0
  storage:
    checkpointEveryIterations: 5
