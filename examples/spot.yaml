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
    path: ScaleML-RLHF/numina_math_15_all
    promptField: problem
    answerField: answer
    systemPrompt: 'Please reason step by step, and put your final answer within \boxed{}.'
  algorithm:
    name: raftpp
    maxIterations: 90
    promptsPerIteration: 8192               # short iterations, so that less is lost with a node
    updatesPerIteration: 2
  allocation:
    policy: gvm_select
    cost: total                             # count prefill and training too
    samplesPerPrompt: 0.125                 # one sample each of one prompt in eight
  rollout:
    replicas: 4
    requestRetries: 10                      # other servers draw the samples of a lost one
    resources:
      requests: {cpu: 4, memory: 32Gi}
      limits: {cpu: 8, memory: 64Gi, nvidia.com/gpu: 1}
    nodeSelector: &spot-nodes
      node.example.com/capacity: spot
    tolerations: &spot-taints
    - {key: node.example.com/capacity, operator: Equal, value: spot, effect: NoSchedule}
    - {key: nvidia.com/gpu, operator: Exists, effect: NoSchedule}
    maxUnavailable: 1
  learner:
    adamEpsilon: 1.0e-15
    processesPerNode: 2
    gradientCheckpointing: true
    resources:
      requests: {cpu: 8, memory: 64Gi}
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
  storage:
    size: 100Gi
    checkpointEveryIterations: 1
    keepLast: 2
  runPolicy:
    restartAfterSilenceSeconds: 600         # restarts a frozen learner
    backoffLimit: 100
    startupDeadlineSeconds: 7200            # there may be no free node for a while
