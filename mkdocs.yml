# The documentation as a site: `make docs` builds it and checks all links.
site_name: gvm-operator
site_description: Reinforcement learning for language models, as a Kubernetes job.
site_dir: build/site
use_directory_urls: false
hooks: [docs/hooks.py]
exclude_docs: "*.py"

theme:
  name: material
  font: false
  features: [navigation.indexes, navigation.top, content.code.copy]
  palette:
  - media: "(prefers-color-scheme: light)"
    scheme: default
    toggle: {icon: material/weather-night, name: Dark}
  - media: "(prefers-color-scheme: dark)"
    scheme: slate
    toggle: {icon: material/weather-sunny, name: Light}

markdown_extensions:
- attr_list
- pymdownx.highlight
- pymdownx.superfences:
    custom_fences:
    - name: mermaid
      class: mermaid
      format: !!python/name:pymdownx.superfences.fence_code_format
- toc: {permalink: true}

validation:
  anchors: warn
  absolute_links: warn
  unrecognized_links: warn

nav:
- Home: index.md
- Tutorials:
  - Laptop: tutorials/laptop.md
  - Your own task: tutorials/own-task.md
  - GPU node: tutorials/gpu-node.md
  - Kubernetes cluster: tutorials/cluster.md
  - Sweep, continue and serve: tutorials/sweep.md
  - Coming from TRL or verl: tutorials/from-trl.md
- Your task:
  - Data: tutorials/own-data.md
  - Rewards: tutorials/own-reward.md
  - Tools: tutorials/tools.md
  - Agents: tutorials/agents.md
  - Models, adapters and images: models.md
  - Supervised fine-tuning: sft.md
  - Learning from a teacher: distillation.md
  - Your own loss: tutorials/own-loss.md
- Training:
  - Learning rate, batch and length: tuning.md
  - Checking a job: doctor.md
  - Monitoring: monitoring.md
  - After training: after-training.md
  - Troubleshooting: troubleshooting.md
  - Reliability: reliability.md
- Cluster:
  - Installation: install.md
  - Container images: container-images.md
  - Operations: operations.md
  - GPUs and scheduling: scheduling.md
  - Alerts: alerts.md
  - Security: security.md
  - Upgrading: api-policy.md
- From Python:
  - Python client: python-client.md
  - The allocator in another trainer: tutorials/other-trainer.md
  - Your own policy: examples/own_policy/README.md
- Examples:
  - examples/README.md
  - First job: examples/first/README.md
  - Reasoning: examples/reasoning/README.md
  - Arithmetic: examples/arithmetic/README.md
  - Sorting: examples/sorting/README.md
  - Countdown: examples/countdown/README.md
  - Skills: examples/skills/README.md
  - Calculator: examples/calculator/README.md
  - Word problems: examples/word-problems/README.md
  - Shapes: examples/shapes/README.md
  - The paper's experiments: examples/paper/README.md
- The method:
  - What it saves: convergence.md
  - How it works: algorithm.md
  - Training objectives: objectives.md
- Results:
  - The recommended job against plain GRPO: benchmarks/results/recipe.md
  - Collapses: benchmarks/results/collapse.md
  - Large batches: benchmarks/results/updates.md
  - Prediction on real word problems: benchmarks/results/prediction.md
  - Other policies: benchmarks/results/policies.md
  - Benchmark results: benchmarks/results/performance.md
  - Results of killing processes: benchmarks/results/chaos.md
  - Benchmark programs: benchmarks/README.md
- Reference:
  - Job fields: job-reference.md
  - Commands: commands.md
  - Run directory: run-directory.md
  - Keys of metrics.jsonl: metrics-jsonl.md
  - Prometheus metrics: metrics.md
  - Chart values: charts/gvm-operator/README.md
  - Allocator API: allocator-api.md
- Contributing:
  - CONTRIBUTING.md
  - Architecture: architecture.md
  - Changelog: CHANGELOG.md
  - Decisions:
    - Dependencies: adr/0001-dependencies.md
    - Weight sync: adr/0002-weight-sync.md
    - Checking answers: adr/0003-answer-checking.md
    - The allocator's state in SQLite: adr/0004-allocator-store.md
    - The operator: adr/0005-operator.md
    - Observability: adr/0006-observability.md
    - A separate endpoint for samples: adr/0007-samples-endpoint.md
    - Choosing prompts: adr/0008-sequential-allocation.md
    - Queues and gangs: adr/0009-queues-and-gangs.md
    - Low-rank adapters: adr/0010-low-rank-adapters.md
    - A mirror in an object store: adr/0011-mirror.md
    - Shared prefixes: adr/0012-shared-prefixes.md
    - Models of other jobs: adr/0013-models-of-other-jobs.md
    - A fused learner: adr/0014-fused-learner.md
    - Constrained turns: adr/0015-constrained-turns.md
    - The endpoint for agents: adr/0016-agents-endpoint.md
