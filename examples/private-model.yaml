# Your own model, data and images. Servers and learner mount a volume with the model read-only, and the data set is
# private on the hub. Create these first:
#   kubectl create secret generic hub --from-literal=token=...       a token that can read the data set
#   kubectl create secret docker-registry images --docker-server=... for your own images
#   a claim `models` (ReadOnlyMany or ReadWriteMany) that contains a Hugging Face folder
apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata:
  name: private-model
spec:
  model:
    path: /models/our-model                 # the same path in servers and learner
  dataset:
    path: our-organisation/our-problems     # or a file or folder on a volume, e.g. /models/problems.jsonl
    split: train
    promptField: question
    answerField: solution
    promptTemplate: |
      {prompt}
      Put the final answer within \boxed{}.
  algorithm:
    maxIterations: 50
    promptsPerIteration: 4096               # considered per iteration; most get no sample
  allocation:
    samplesPerPrompt: 0.5                   # a group of four for one prompt in eight: 2,048 samples
    knownRates: {column: pass_rate}         # remove it if your data has no such column
  rollout:
    replicas: 1
    image: registry.example.com/gvm-cuda:0.15.0
    imagePullSecrets:
    - name: images
    resources:
      requests: {cpu: 4, memory: 32Gi, ephemeral-storage: 5Gi}
      limits: {cpu: 8, memory: 64Gi, nvidia.com/gpu: 1}
    env:
    - {name: HF_HUB_OFFLINE, value: "1"}    # servers need nothing from the hub
    volumes: &models
    - name: models
      persistentVolumeClaim: {claimName: models, readOnly: true}
    volumeMounts: &at-models
    - {name: models, mountPath: /models, readOnly: true}
  learner:
    image: registry.example.com/gvm-cuda:0.15.0
    imagePullSecrets:
    - name: images
    resources:
      requests: {cpu: 4, memory: 32Gi, ephemeral-storage: 8Gi}
      limits: {cpu: 8, memory: 64Gi, nvidia.com/gpu: 1}
    env:
    - name: HF_TOKEN
      valueFrom: {secretKeyRef: {name: hub, key: token}}
    volumes: *models
    volumeMounts: *at-models
  allocator:
    resources: {requests: {cpu: 500m, memory: 1Gi}, limits: {cpu: 2, memory: 4Gi}}
  evaluation:
    everyIterations: 10
    datasets:
    - name: heldout
      path: our-organisation/our-problems
      split: test
      promptField: question
      answerField: solution
      limit: 500
      temperature: 1.0
      samples: 4
      passAt: [4]
  storage:
    existingClaim: runs                     # jobs can share a claim; each uses the directory with its name
