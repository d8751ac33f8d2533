"""Studies on a model with 0.1M parameters that sorts digits, see `digits_data`. A run takes 10 to 30 seconds."""

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from benchmarks.job_files import Settings
from benchmarks.studies.study import NUM_SAMPLES, Design, Study, sampling, usual_settings

MAX_RESPONSE_TOKENS = 21
_HELD_OUT = {"name": "heldout", "path": "$TASK/$SPLIT.jsonl", "temperature": 1.0, "samples": 2}
_JOB: Settings = {
    "model": {"path": "$TASK/policy", "dtype": "float32"},
    "dataset": {"path": "$TASK/train.jsonl", "idField": "id", "maxPromptTokens": 32},
    "reward": {"type": "exact", "pattern": r"#(\d+)$", "workers": 1},
    "algorithm": {"maxIterations": 40, "updatesPerIteration": 1, "replay": {"responsesPerIteration": 0}},
    "allocation": {"cost": "total"},
    "rollout": {"maxResponseTokens": MAX_RESPONSE_TOKENS},
    "learner": {"warmupSteps": 4, "zeroStage": 0},
    "weightSync": {"paritySamples": 1},
    "evaluation": {"beforeTraining": False, "everyIterations": 40, "datasets": [_HELD_OUT]},
}
_RAFT, _GRPO = usual_settings("raftpp"), usual_settings("grpo")
_TWICE, _FULL_FOCUS = sampling("uniform", 1, 2 * NUM_SAMPLES), ("full_focus",)
_REPLAY: Settings = {"algorithm.replay": {}}
"""The run decides how much to replay. Uniform sampling replays as much as gvm_select chose to in tuning."""


def _prepare(folder: Path) -> None:
    from benchmarks.studies.tasks.digits_data import prepare  # reading records needs no torch

    prepare(folder, folder.name.removeprefix("digits-"))


def _study(name: str, variant: str, seed: int, job: Settings, designs: Mapping[str, Design]) -> Study:
    return Study(
        name=name,
        task=f"digits-{variant}",
        prepare=_prepare,
        job=_JOB | job,
        designs=designs,
        seeds=range(seed, seed + 10),
        references=list(designs)[:1],
    )


def _epochs() -> list[Study]:
    decay: Settings = {"algorithm.name": "raftpp", "learner.learningRateSchedule": "linear"}
    teacher = {"algorithm.teacher.path": "$TASK/teacher", "algorithm.rewardWeight": 0, "algorithm.maxIterations": 12}
    raft = {
        "gvm_select": Design(_RAFT["gvm_select"] | _REPLAY, 5e-4),
        "gvm": Design(_RAFT["gvm"] | _REPLAY, 5e-4),
        "uniform-1": Design(_RAFT["uniform-1"], 5e-4),
        "uniform-8": Design(_RAFT["uniform-8"], 2.5e-4),
        "twice": Design(_TWICE, 5e-4),
        "full-focus": Design(_RAFT["gvm_select"] | _REPLAY, 5e-4, _FULL_FOCUS),
    }
    grpo = {name: Design(_GRPO[name] | _REPLAY, 2.5e-4) for name in ("gvm_select", "gvm")}
    grpo |= {"uniform-2": Design(_GRPO["uniform-2"], 2.5e-4), "uniform-8": Design(_GRPO["uniform-8"], 1.25e-4)}
    alike = {
        "gvm_select": raft["gvm_select"],
        "uniform-1": Design(_RAFT["uniform-1"] | {"algorithm.replay.responsesPerIteration": 17}, 5e-4),
    }
    taught = {
        name: Design(settings, 1e-3, ("without_rules",))
        for name, settings in (
            ("gvm_select", _RAFT["gvm_select"]),
            ("uniform-1", _RAFT["uniform-1"]),
            ("twice", _TWICE),
        )
    }
    return [
        _study("epochs-raftpp", "varied", 0, decay, raft),
        _study("epochs-grpo", "varied", 0, decay | {"algorithm.name": "grpo"}, grpo),
        _study("epochs-alike", "alike", 0, decay, alike),
        _study("epochs-teacher", "alike", 0, decay | teacher, taught),
    ]


def _speedup(pool: str, algorithm: str) -> Study:
    usual = usual_settings(algorithm)
    designs = {"uniform-8": Design(usual["uniform-8"])}
    if pool == "small":  # groups as small as those of gvm_select separate their size from the choice of prompts
        name = "uniform-4" if algorithm == "grpo" else "uniform-1"
        designs[name] = Design(usual[name])
    else:
        designs["full-focus+known"] = Design(usual["gvm_select+known"], ideas=_FULL_FOCUS)
    designs["full-focus"] = Design(usual["gvm_select"], ideas=_FULL_FOCUS)
    job = {"algorithm.name": algorithm, "evaluation.beforeTraining": True, "evaluation.everyIterations": 5}
    study = _study(f"speedup-{pool}-{algorithm}", "varied" if pool == "small" else "large", 9000, job, designs)
    return replace(study, baseline="uniform-8")


def _overlap() -> Study:
    options: dict[str, Settings] = {
        "four": {"algorithm.updatesPerIteration": 4},
        "two": {"algorithm.updatesPerIteration": 2},
        "overlap": {"algorithm.maxStaleness": 1},
        "cispo": {"algorithm.loss": "cispo"},
        "decoupled": {"algorithm.oldLogprobs": "learner"},
    }
    designs = {
        name: Design({key: v for part in name.split("+") for key, v in options[part].items()}, ideas=_FULL_FOCUS)
        for name in ("four", "four+overlap+cispo", "four+overlap", "four+overlap+decoupled", "two+overlap", "two")
    }
    job = sampling("gvm_select", 0.5, 4 * NUM_SAMPLES) | {
        "algorithm.name": "grpo",
        "algorithm.maxIterations": 20,
        "learner.warmupSteps": 10,
        "evaluation.datasets": [_HELD_OUT | {"samples": 8, "passAt": [8]}],
    }
    return _study("overlap", "varied", 9100, job, designs)


STUDIES = [*_epochs(), *(_speedup(p, a) for p in ("small", "large") for a in ("grpo", "raftpp")), _overlap()]
