# On nodes that can disappear: a lost server is replaced and gets the current weights, and a lost learner resumes from
# the last checkpoint. So write a checkpoint in each iteration, and allow many restarts.
# Replace the labels and taints with those of your cloud.
apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata:
  name: on-spot
spec:
  model:
    path: Qwen/Qwen2.5-Math-1.5B
  dataset:
    path: open-r1/Big-Math-RL-Verified-Processed
    config: all
    promptField: prompt
    answerField: solution
    systemPrompt: 'Please reason step by step, and put your final answer within \boxed{}.'
  algorithm:
    maxIterations: 90
    promptsPerIteration: 4096               # considered per iteration; most get no sample
  allocation:
    samplesPerPrompt: 0.5                   # a group of four for one prompt in eight: 2,048 samples
    knownRates: {column: llama8b_solve_rate}
  rollout:
    replicas: 2
    requestRetries: 10                      # other servers draw the samples of a lost one
    resources:
      requests: {cpu: 4, memory: 32Gi, ephemeral-storage: 8Gi}
      limits: {cpu: 8, memory: 64Gi, nvidia.com/gpu: 1}
    nodeSelector: &spot-nodes
      node.example.com/capacity: spot
    tolerations: &spot-taints
    - {key: node.example.com/capacity, operator: Equal, value: spot, effect: NoSchedule}
    - {key: nvidia.com/gpu, operator: Exists, effect: NoSchedule}
    maxUnavailable: 1
  learner:
    processesPerNode: 2
    resources:
      requests: {cpu: 8, memory: 64Gi, ephemeral-storage: 11Gi}
      limits: {cpu: 16, memory: 128Gi, nvidia.com/gpu: 2}
    nodeSelector: *spot-nodes
    tolerations: *spot-taints
    collectiveTimeoutSeconds: 600           # notices a lost node sooner than the default
  allocator:                                # small and important: on an ordinary node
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
    size: 120Gi
    accessModes: [ReadWriteMany]            # the allocator is on another node than the learner
    checkpointEveryIterations: 1
    keepLast: 2
  runPolicy:
    backoffLimit: 100
    startupDeadlineSeconds: 7200            # there may be no free node for a while
