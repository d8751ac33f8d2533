"""The supervised adapter from which a study of a pretrained model starts."""

import shutil
from dataclasses import replace
from pathlib import Path

from benchmarks.studies.study import Design, Study, Trial, sampling


def write_warmed_adapter(study: Study, folder: Path, model: str, *, steps: int) -> None:
    """Train on the task's sft.jsonl, and write `warmed/`.

    A job needs an iteration, so it has one that is too small to change a weight.
    """
    from benchmarks.studies.training import train  # reading records needs no torch

    settings = sampling("uniform", 1, 1) | {
        "model.path": model,
        "algorithm.name": "raftpp",
        "sft": {"dataset": {"path": "$TASK/sft.jsonl"}, "steps": steps, "batchSize": 16, "learningRate": 5e-4},
        "learner.maxGradNorm": 1.0,
        "evaluation": {},
    }
    study = replace(study, designs={"sft": Design(settings)})
    trial = Trial("sft", 1e-30, "eval", 0, 1)
    train(study.manifest(trial, folder.parent), folder / "sft", study)
    shutil.copytree(folder / "sft/checkpoints/final", folder / "warmed", dirs_exist_ok=True)
