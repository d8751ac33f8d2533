# Your own model, data and images: the model lies on a volume that servers and learner mount read-only, the data set is
# a private one of the hub. Make these first:
#   kubectl create secret generic hub --from-literal=token=...       a token that may read the data set
#   kubectl create secret docker-registry images --docker-server=... for images of your own
#   a claim `models` (ReadOnlyMany or ReadWriteMany) with a Hugging Face folder in it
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
    name: raftpp
    maxIterations: 50
    promptsPerIteration: 512
  allocation:
    policy: gvm
  rollout:
    replicas: 2
    image: registry.example.com/gvm-rollout:0.1.0
    imagePullSecrets:
    - name: images
    resources:
      limits: {nvidia.com/gpu: 1}
    env:
    - {name: HF_HUB_OFFLINE, value: "1"}    # a server needs nothing but the model
    volumes: &models
    - name: models
      persistentVolumeClaim: {claimName: models, readOnly: true}
    volumeMounts: &at-models
    - {name: models, mountPath: /models, readOnly: true}
  learner:
    image: registry.example.com/gvm-trainer:0.1.0
    imagePullSecrets:
    - name: images
    resources:
      limits: {nvidia.com/gpu: 1}
    gradientCheckpointing: true
    env:
    - name: HF_TOKEN
      valueFrom: {secretKeyRef: {name: hub, key: token}}
    volumes: *models
    volumeMounts: *at-models
  evaluation:
    datasets:
    - name: heldout
      path: our-organisation/our-problems
      split: test
      promptField: question
      answerField: solution
      limit: 500
  storage:
    existingClaim: runs                     # a claim that several jobs may share, each in a folder of its name
