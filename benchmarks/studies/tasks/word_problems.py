"""Pretrained models on real word problems, with vLLM. The data is not part of the project."""

from dataclasses import replace
from pathlib import Path

from benchmarks.job_files import Settings, read_job
from benchmarks.studies.study import Design, Study, sampling

_RATE = 6e-4
_JOB = read_job(Path(__file__).with_suffix(".yaml"))["spec"] | {"evaluation.everyIterations": 8}
_GREEDY = {"name": "greedy", "path": "$TASK/$SPLIT.jsonl", "idField": "id", "limit": 128}
_GRPO: Settings = {"algorithm.name": "grpo"}


def _require_data(folder: Path) -> None:
    for name in ("train.jsonl", "tune.jsonl", "eval.jsonl"):
        if not (folder / name).is_file():
            raise SystemExit(f"{folder / name} does not exist; benchmarks/results/studies.md says how to make it")


def _word_problems() -> Study:
    designs = {
        "uniform-8": Design(sampling("uniform", 8), _RATE),
        "uniform-4": Design(sampling("uniform", 4), _RATE),
        "uniform-4-replay": Design(sampling("uniform", 4) | {"algorithm.replay.responsesPerIteration": 8}, _RATE),
        "gvm-weighted": Design(sampling("gvm", 0.25) | _GRPO | {"algorithm.baseline": "weighted"}, _RATE),
    }
    designs |= {f"{name}-tuned": replace(designs[name], learning_rate=2 * _RATE) for name in list(designs)[1:]}
    paper = sampling("gvm_paper", 8) | {"allocation.schedule": "two_stage", "allocation.gradNorm.source": "current"}
    paper |= {"allocation.cost": "generated", "allocation.measureVariance": True}
    designs |= {
        "grpo-4": Design(sampling("uniform", 4) | _GRPO, _RATE),
        "grpo-8": Design(sampling("uniform", 8) | _GRPO, _RATE),
        "paper": Design(paper, _RATE, num_seeds=3),
        "paper-grpo": Design(paper | _GRPO | {"allocation.minSamples": 2}, _RATE, num_seeds=3),
        "gvm": Design(sampling("gvm", 0.25), _RATE),
    }
    sets = [_GREEDY | {"name": "heldout", "samples": 2, "temperature": 1.0}, _GREEDY]
    return Study(
        name="word-problems",
        task="word-problems",
        prepare=_require_data,
        job=_JOB | {"allocation.cost": "total", "evaluation.datasets": sets},
        designs=designs,
        seeds=range(300, 305),
        sampler="vllm",
        first_rate=_RATE,
        references=["uniform-4"],
    )


def _distillation() -> Study:
    def taught(iterations: int, prompts: int, updates: int) -> Settings:
        return {
            "algorithm.teacher": {key: _JOB["model"][key] for key in ("path", "revision")},
            "algorithm.rewardWeight": 0,
            "algorithm.maxIterations": iterations,
            "algorithm.promptsPerIteration": prompts,
            "algorithm.updatesPerIteration": updates,
        }

    job = _JOB | {
        "model.path": "HuggingFaceTB/SmolLM2-135M-Instruct",
        "model.revision": "12fd25f77366fa6b3b4b768ec3050bf629380bac",
        "weightSync.paritySamples": 1,
        "evaluation.datasets": [_GREEDY | {"limit": 256, "maxResponseTokens": 64}],
    }
    designs = {
        "grpo-8": Design(sampling("uniform", 8) | _GRPO, _RATE),
        "gvm_select": Design(sampling("gvm_select", 0.125) | {"allocation.cost": "total"}, _RATE),
        "beginnings": Design(taught(5, 4, 2) | {"rollout.maxResponseTokens": 4}, _RATE),
        "distillation": Design(taught(4, 8, 4), _RATE),
    }
    return replace(
        _word_problems(), name="distillation", job=job, designs=designs, seeds=range(400, 403), references=["grpo-8"]
    )


STUDIES = [_word_problems(), _distillation()]
