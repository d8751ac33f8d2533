apiVersion: v2
name: gvm-operator
description: Trains language models to reason, with vLLM and DeepSpeed, and samples each prompt as often as it is worth
type: application
version: 0.15.0
appVersion: 0.15.0
kubeVersion: ">=1.20.0-0"
keywords:
- operator
- llm
- reinforcement-learning
- vllm
- deepspeed
annotations:
  artifacthub.io/license: Apache-2.0
  artifacthub.io/operator: "true"
