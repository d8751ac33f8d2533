"""SmolLM2-360M solves real word problems. benchmarks/results/recipe.md says where to get them."""

from pathlib import Path

from benchmarks.studies.study import Study
from benchmarks.studies.tasks.examples import IN_BFLOAT16
from tests.support.job_files import Settings

_JOB: Settings = {
    "model": {"path": "HuggingFaceTB/SmolLM2-360M-Instruct", "lora": {"rank": 16, "export": "adapter"}},
    "dataset": {"path": "$TASK/train.jsonl", "idField": "id", "systemPrompt": "Solve briefly.", "maxPromptTokens": 160},
    "reward": {"type": "math", "pattern": r"(-?\d+(?:,\d{3})*(?:\.\d+)?)\D*$", "requireFinished": True},
    "algorithm.maxIterations": 100,  # the budget ends a run long before
    "rollout.maxResponseTokens": 64,
    "learner.microBatchTokens": 1024,
    "evaluation": {"everyIterations": 100, "datasets": [{"name": "heldout", "path": "$TASK/$SPLIT.jsonl"}]},
}


def _require_data(folder: Path) -> None:
    missing = [name for name in ("train.jsonl", "tune.jsonl", "eval.jsonl") if not (folder / name).exists()]
    if missing:
        raise SystemExit(f"put {', '.join(missing)} into {folder}; benchmarks/results/recipe.md describes them")


TASK = Study(
    name="word-problems",
    task="word-problems",
    prepare=_require_data,
    job=_JOB | IN_BFLOAT16,
    seeds=range(4300, 4303),
    sampler="tree",
    products="bfloat16",
    has_common_start=True,
    has_fixed_start=True,
    final={"pass": {"temperature": 1.0, "samples": 8, "passAt": [8], "limit": 128}},
    budget=40_000,
    first_rate=4e-4,
)
