"""The jobs of `gvm init` beside a calculated peer. Nothing here runs on a GPU."""

from dataclasses import replace

from tests.support.job_files import with_fixed_defaults
from tests.support.public_configs import CONFIGS

from gvm_api import yaml_format
from gvm_api.job_file.overrides import apply_overrides
from gvm_api.load import validate_job
from gvm_api.spec import GVMTrainingJob
from gvm_checks.plan.estimate import Estimate, estimate
from gvm_checks.plan.machine import Machine
from gvm_checks.plan.workload import Assumptions
from gvm_cli.init.model import Model
from gvm_cli.init.plan import DataPlan, RewardPlan
from gvm_cli.init.recipe import Recipe
from gvm_cli.init.sizing import sized_job


def against_peer(model: str, num_gpus: int, assumed: Assumptions, *, recomputes: bool = True) -> tuple[Estimate, float]:
    """The job of `gvm init` on H100s, and the peer's GPU hours per sample divided by its own.

    The peer draws the same batch on shared GPUs, and trains on every sample after a forward pass for the old
    log-probabilities. Its weight sync and its switching are free, and its memory is not checked.
    """
    recipe = Recipe(
        model=Model(path=model, config=CONFIGS[model]),
        data=DataPlan(path="org/data", question="prompt", answer="answer"),
        reward=RewardPlan(type="math", note=""),
        algorithm="grpo",
    )
    (manifest,) = yaml_format.load_all(sized_job(recipe, Machine(num_gpus=num_gpus, gpu="H100"))[0])
    shape = recipe.model.shape()
    ours = estimate(validate_job(manifest), shape, "H100", assumed)
    settings = ["algorithm.oldLogprobs=learner", f"learner.gradientCheckpointing={str(recomputes).lower()}"]
    peer = _on_all_gpus(num_gpus, ours.work.num_samples, settings)
    sampling, training, _ = estimate(peer, shape, "H100", replace(assumed, accept_rate=1)).stages
    return ours, (sampling.seconds + training.seconds) / ours.seconds


def _on_all_gpus(num_gpus: int, num_samples: int, settings: list[str]) -> GVMTrainingJob:
    """A job whose stages each use all GPUs. At an acceptance rate of 1 it trains on every sample."""
    per_node = min(num_gpus, 8)
    spec = {
        "model": {"path": "org/model"},
        "dataset": {"path": "org/data"},
        "algorithm": {"name": "raftpp", "promptsPerIteration": num_samples},
        "allocation": {"policy": "uniform", "samplesPerPrompt": 1},
        "rollout": {"replicas": num_gpus, "resources": {"limits": {"nvidia.com/gpu": 1}}},
        "learner": {
            "replicas": num_gpus // per_node,
            "processesPerNode": per_node,
            "zeroStage": 3,
            "resources": {"limits": {"nvidia.com/gpu": per_node}},
        },
    }
    header = {"apiVersion": "gvm.rlhflow.dev/v1alpha1", "kind": "GVMTrainingJob", "metadata": {"name": "peer"}}
    return validate_job(apply_overrides({**header, "spec": with_fixed_defaults(spec)}, settings))
