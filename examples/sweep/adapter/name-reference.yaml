nameReference:
- kind: ConfigMap
  fieldSpecs:
  - kind: GVMTrainingJob
    path: spec/code/configMap
