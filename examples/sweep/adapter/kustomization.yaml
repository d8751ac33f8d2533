apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- adapter.yaml
configMapGenerator:
- name: reward
  files:
  - reward.py
configurations:
- name-reference.yaml
