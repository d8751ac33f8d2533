# On nodes that may go at any moment: a lost server is made anew and gets the current weights, a lost learner resumes
# from the last checkpoint. So: a checkpoint each iteration, and many restarts before the job gives up.
# The labels and taints are those of your cloud; these are examples.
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
    promptsPerIteration: 512                # shorter iterations: less is lost with a node
    updatesPerIteration: 2
  allocation:
    policy: gvm
  rollout:
    replicas: 4
    requestRetries: 10                      # what a lost server had not finished is sampled by another
    resources:
      limits: {nvidia.com/gpu: 1}
    nodeSelector: &spot-nodes
      node.example.com/capacity: spot
    tolerations: &spot-taints
    - {key: node.example.com/capacity, operator: Equal, value: spot, effect: NoSchedule}
    - {key: nvidia.com/gpu, operator: Exists, effect: NoSchedule}
    maxUnavailable: 1
  learner:
    processesPerNode: 2
    gradientCheckpointing: true
    resources:
      limits: {nvidia.com/gpu: 2}
    nodeSelector: *spot-nodes
    tolerations: *spot-taints
    collectiveTimeoutSeconds: 600           # a lost node is noticed sooner than by the default
  allocator:                                # small, and better not lost: an ordinary node
    resources:
      requests: {cpu: 500m, memory: 1Gi}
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
    backoffLimit: 100
    startupDeadlineSeconds: 7200            # capacity may be short after a loss
