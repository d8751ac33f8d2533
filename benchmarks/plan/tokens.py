"""Planned trained tokens beside those that runs in the lab count."""

import json
import tempfile
from collections.abc import Iterator
from pathlib import Path

from tests.support.job_files import read_job
from tests.support.lab.run import one_rank, run_around
from tests.support.lab.sampler import Sampler
from transformers import AutoTokenizer

from gvm_api import yaml_format
from gvm_api.job_file.overrides import apply_overrides
from gvm_api.load import load_job
from gvm_api.selection import usual_group_size
from gvm_api.spec import JobSpec
from gvm_checks.model_configuration import read_configuration
from gvm_checks.plan.model_shape import model_shape
from gvm_checks.plan.workload import Assumptions, workload
from gvm_trainer.factory.engine import build_engine

_SHORT = (
    "algorithm={name: raftpp, maxIterations: 4, promptsPerIteration: 512, updatesPerIteration: 4}",
    "evaluation={datasets: []}",
)
_GRPO = ("algorithm.name=grpo", "algorithm.replay.responsesPerIteration=0")
RECIPES = {
    "GRPO with gvm_auto": (
        *_GRPO,
        *("algorithm.maxStaleness=1", "learner.warmupSteps=10"),
        "allocation={policy: gvm_auto, samplesPerPrompt: 0.5}",
    ),
    "GRPO, groups of 8": (*_GRPO, "algorithm.promptsPerIteration=32", "allocation={policy: uniform}"),
    "RAFT++ at high prices": (
        "allocation={policy: gvm_auto, samplesPerPrompt: 0.25, prices: {prefilled: 0.62, trained: 3.1}}",
    ),
    "RAFT++ with replay": ("allocation={policy: gvm_auto, samplesPerPrompt: 0.25}",),
}


def against_lab(example: Path) -> Iterator[tuple[str, float, float]]:
    """Each recipe's name with its counted and its planned tokens per iteration."""
    gang = one_rank(load_job(example).spec)
    for name, settings in RECIPES.items():
        with tempfile.TemporaryDirectory() as folder:
            file = Path(folder, "lab.yaml")
            file.write_text(yaml_format.dump(apply_overrides(read_job(example), (*_SHORT, *settings))))
            spec = load_job(file).spec
            tokenizer = AutoTokenizer.from_pretrained(spec.model.path)
            sampler = Sampler(spec.model.path, end=int(tokenizer.eos_token_id))
            run_around(gang, build_engine(spec, gang), sampler, file, Path(folder))
            yield name, *counted_and_planned(spec, Path(folder))
    gang.close()


def counted_and_planned(spec: JobSpec, run_dir: Path) -> tuple[float, float]:
    """The plan is told the run's mean lengths and acceptance rate, as by the options of `gvm plan`."""
    lines = map(json.loads, (run_dir / "metrics.jsonl").read_text().splitlines())
    iterations = [line for line in lines if line["iteration"]]
    size = spec.allocation.samples_per_prompt
    num_sampled = len(iterations) * spec.algorithm.prompts_per_iteration * size / usual_group_size(spec, size)
    assumed = Assumptions(
        prompt_tokens=round(sum(line["tokens_prompt_main"] for line in iterations) / num_sampled),
        response_tokens=round(sum(line["response_tokens_mean"] for line in iterations) / len(iterations)),
        accept_rate=sum(line["accept_rate"] for line in iterations) / len(iterations),
    )
    counted = sum(line["work"]["trained"] + line["work"]["replayed"] for line in iterations) / len(iterations)
    planned = workload(spec, model_shape(read_configuration(spec.model)), assumed)
    return counted, planned.tokens_trained - planned.tokens_shared
