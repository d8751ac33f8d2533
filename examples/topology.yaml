# A learner on four nodes of one rack, so that its traffic crosses a single switch. Servers can be anywhere.
# The learner's pods start together or not at all, so they never hold GPUs while waiting for each other.
# The topology label, the scheduler and the PodGroup (docs/scheduling.md#gangs) are those of your cluster.
apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata:
  name: one-rack
spec:
  model:
    path: Qwen/Qwen2.5-Math-7B
    dtype: bfloat16
  dataset:
    path: open-r1/Big-Math-RL-Verified-Processed
    config: all
    promptField: prompt
    answerField: solution
    systemPrompt: 'Please reason step by step, and put your final answer within \boxed{}.'
  algorithm:
    maxIterations: 90
    promptsPerIteration: 24576              # considered per iteration; most get no sample
  allocation:
    samplesPerPrompt: 0.5                   # a group of four for one prompt in eight: 12,288 samples
    knownRates: {column: llama8b_solve_rate}
  rollout:
    replicas: 8
    concurrency: 1024                       # the KV cache of two GPUs has room for larger batches
    resources:
      requests: {cpu: 8, memory: 64Gi}
      limits: {cpu: 16, memory: 128Gi, nvidia.com/gpu: 2}
  learner:
    replicas: 4
    processesPerNode: 8
    zeroStage: 3
    microBatchTokens: 122880                # large, because the nodes exchange the whole model for each
    resources:
      requests: {cpu: 32, memory: 256Gi}
      limits: {cpu: 64, memory: 512Gi, nvidia.com/gpu: 8}
    affinity:
      podAffinity:
        requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: topology.example.com/rack
          labelSelector:
            matchLabels: {gvm.rlhflow.dev/job: one-rack, app.kubernetes.io/component: learner}
    schedulerName: scheduler-plugins-scheduler
    podTemplate:
      metadata:
        labels: {scheduling.x-k8s.io/pod-group: one-rack}
  allocator:
    resources: {requests: {cpu: 500m, memory: 1Gi}, limits: {cpu: 2, memory: 4Gi}}
  evaluation:
    everyIterations: 10
    datasets:
    - name: math500
      path: HuggingFaceH4/MATH-500
      split: test
      promptField: problem
      idField: unique_id
      temperature: 1.0
      samples: 4
      passAt: [4]
  storage:
    size: 1Ti
