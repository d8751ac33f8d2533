r"""Writes the job files for two models, two algorithms and three allocations. Nothing else differs.

    python examples/paper/write_jobs.py [--output-dir DIR]

Change a setting here, not in the files.
"""

import argparse
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from textwrap import indent

HERE = Path(__file__).parent

_JOB = r"""# {title}
# One node with eight GPUs of 80 GB. examples/paper/README.md says where the data comes from; write_jobs.py wrote this.
apiVersion: gvm.rlhflow.dev/v1alpha1
kind: GVMTrainingJob
metadata:
  name: {name}
spec:
  model:
    path: {model}
  dataset:
    path: data/paper/train.jsonl            # from examples/paper/prepare.py
    promptField: problem
    idField: id
    systemPrompt: 'Please reason step by step, and put your final answer within \boxed{{}}.'
    promptTemplate: "{{prompt}} Let's think step by step and output the final answer within \\boxed{{}}."
    maxPromptTokens: 1024
  reward:
    type: math
    workers: 8
  algorithm:
    name: {algorithm}
    seed: 0
    maxIterations: 90                       # ten rounds of nine steps
{settings}
    klCoefficient: 0.001
    maxStaleness: 0                         # as in the paper: no overlap, and no warm-up
  allocation:
{allocation}
  rollout:
    replicas: 4
    maxResponseTokens: 3072
    resources:
      requests: {server_requests}
      limits: {{{server_limits}, nvidia.com/gpu: 1}}
  learner:
    processesPerNode: 4                     # one per GPU
{zero}
    learningRate: 1.0e-6
    warmupSteps: 0
    adamEpsilon: 1.0e-15                    # the authors' code has 1e-8, which would slow down the arms unequally
    weightDecay: 0.01
{clipping}    gradientCheckpointing: true
    resources:
      requests: {learner_requests}
      limits: {{{learner_limits}, nvidia.com/gpu: 4}}
    volumes:                                # in a cluster, see examples/paper/data.yaml; gvm run uses ./data
    - name: data
      persistentVolumeClaim: {{claimName: paper-data, readOnly: true}}
    volumeMounts:
    - {{name: data, mountPath: /opt/gvm/data, readOnly: true}}
  allocator:
    resources: {{requests: {{cpu: 500m, memory: 1Gi}}, limits: {{cpu: 2, memory: 4Gi}}}}
{sync}  evaluation:
    everyIterations: 10                     # each takes 12,136 samples, one and a half iterations' worth
    datasets:
{datasets}
  storage:
    size: {storage}
    accessModes: [ReadWriteOnce]
    checkpointEveryIterations: 10
    claimRetentionPolicy: Retain            # the checkpoints outlive the job
  runPolicy:
    restartAfterSilenceSeconds: 600         # restarts a frozen learner
    backoffLimit: 5
"""

_DATASETS = ("math500", "minerva_math", "olympiad_bench", "aime24", "amc23")
_DATASET = """- name: {name}
  path: data/paper/{name}.jsonl
  promptField: problem
  idField: id
  temperature: {temperature}
  samples: 8
"""

_SYNC_7B = """  weightSync:
    timeoutSeconds: 1200                    # 15 GB to each of four servers
"""


@dataclass(frozen=True, kw_only=True)
class Model:
    """A policy with its settings."""

    folder: str
    label: str
    path: str
    evaluation_temperature: float
    zero: str
    server_requests: str
    learner_requests: str
    server_limits: str
    learner_limits: str
    sync: str
    storage: str


MODELS = (
    Model(
        folder="1.5b",
        label="1-5b",
        path="Qwen/Qwen2.5-Math-1.5B",
        evaluation_temperature=1.0,
        zero="zeroStage: 2",
        server_requests="{cpu: 4, memory: 32Gi}",
        learner_requests="{cpu: 16, memory: 128Gi}",
        server_limits="cpu: 8, memory: 64Gi",
        learner_limits="cpu: 32, memory: 256Gi",
        sync="",
        storage="200Gi                             # a checkpoint with the optimiser's state takes about 25 GB",
    ),
    Model(
        folder="7b",
        label="7b",
        path="Qwen/Qwen2.5-Math-7B",
        evaluation_temperature=0.7,
        zero="zeroStage: 3                            # a quarter of parameters, gradients and optimiser per GPU",
        server_requests="{cpu: 8, memory: 64Gi}",
        learner_requests="{cpu: 32, memory: 256Gi}",
        server_limits="cpu: 16, memory: 128Gi",
        learner_limits="cpu: 64, memory: 512Gi",
        sync=_SYNC_7B,
        storage="1Ti                               # a checkpoint with the optimiser's state takes about 120 GB",
    ),
)


@dataclass(frozen=True, kw_only=True)
class Arm:
    """One way to spend 8192 samples per iteration: fields of spec.algorithm and of spec.allocation."""

    name: str
    title: str
    algorithm: str
    settings: str
    allocation: str
    clipping: str = "    maxGradNorm: 0.25                       # corresponds to 1 in TRL and verl\n"


_TITLES = {"raftpp": "RAFT++", "grpo": "GRPO"}
_FOUR_UPDATES = "updatesPerIteration: 4                  # mini-batches of a quarter of the prompts"
_UNIFORM = "policy: uniform\nsamplesPerPrompt: 8"
_PAPER = """policy: gvm_paper
samplesPerPrompt: 8                     # on average, including the pilot
pilotSamples: 4
gradNorm: {source: current}             # the pilot's own norms
alpha: 0.001
beta: 2.0"""
_TWO_IN_EACH_STAGE = "\nminSamples: 2                           # with fewer, the pilot would not be trained on"
_REFERENCE = """policy: gvm_paper
parity: reference                       # exactly the numbers of the authors' code
samplesPerPrompt: 8                     # of the second stage, on average
pilotSamples: 8                         # for every prompt in addition, not trained on
alpha: 0.001
beta: 2.0"""
_REFERENCE_SETTINGS = """promptsPerIteration: 1024
updatesPerIteration: 32                 # mini-batches of 256 samples; the baseline's are of 256 prompts
weights: token_mean
oldLogprobs: learner                    # recomputed before the updates
importanceCap: 0"""


def arms(algorithm: str) -> Iterator[Arm]:
    """The jobs for one algorithm.

    The first two can be compared with each other; the third one is what the authors ran.
    """
    title = _TITLES[algorithm]
    usual = f"promptsPerIteration: 1024\n{_FOUR_UPDATES}"
    paper = _PAPER + (_TWO_IN_EACH_STAGE if algorithm == "grpo" else "")
    of = {
        "uniform": (f"{title}, the baseline: eight samples to every prompt.", usual, _UNIFORM),
        "gvm-paper": (f"GVM-{title}: the paper's two stages, on the baseline's budget.", usual, paper),
    }
    for name, (text, settings, allocation) in of.items():
        yield Arm(name=f"{algorithm}-{name}", title=text, algorithm=algorithm, settings=settings, allocation=allocation)
    yield Arm(
        name=f"reference-{algorithm}",
        title=f"GVM-{title} by the arithmetic of the authors' code.",
        algorithm=algorithm,
        settings=_REFERENCE_SETTINGS,
        allocation=_REFERENCE,
        clipping="",  # with token_mean, the default of 1 is on verl's scale
    )


def job_files() -> dict[str, str]:
    """The text of each file, by its path in this directory."""
    return {
        f"{model.folder}/{arm.name}.yaml": _job(model, arm)
        for model in MODELS
        for algorithm in _TITLES
        for arm in arms(algorithm)
    }


def _job(model: Model, arm: Arm) -> str:
    datasets = "".join(_DATASET.format(name=name, temperature=model.evaluation_temperature) for name in _DATASETS)
    return _JOB.format(
        title=f"{arm.title[:-1]}; {model.path.partition('/')[2]}.",
        name=f"paper-{model.label}-{arm.name}",
        model=model.path,
        algorithm=arm.algorithm,
        settings=indent(arm.settings, "    "),
        allocation=indent(arm.allocation, "    "),
        server_requests=model.server_requests,
        learner_requests=model.learner_requests,
        server_limits=model.server_limits,
        learner_limits=model.learner_limits,
        zero=indent(model.zero, "    "),
        clipping=arm.clipping,
        sync=model.sync,
        datasets=indent(datasets, "    ").rstrip(),
        storage=model.storage,
    )


def main() -> None:
    """Write all job files."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--output-dir", type=Path, default=HERE)
    options = parser.parse_args()
    for path, text in job_files().items():
        file = options.output_dir / path
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)


if __name__ == "__main__":
    main()
