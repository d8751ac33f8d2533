"""Random jobs for property-based tests, and the settings with which a learner runs the file that it is given."""

from pathlib import Path

from hypothesis import strategies as st
from job_cases import COLOCATED, GSPO, ON_GPUS, PAPER, TAUGHT, job_with
from tools.crd.defaults import of_the_models, stand_ins
from tools.crd.structural import at

from gvm_api.spec.defaults import DERIVED
from gvm_cli.job_argument import read_here
from gvm_cli.records import local_runs
from gvm_trainer.records.run_writer import job_to_run

KINDS = [
    {},
    ON_GPUS,
    ON_GPUS | {"spec/learner/resources/limits": {"nvidia.com/gpu": 4}},
    COLOCATED,
    {"spec/allocation": PAPER},
    {"spec/algorithm": TAUGHT},
    {"spec/algorithm": GSPO},
    {"spec/model/lora": {}, "spec/sft/steps": 2},
    {"spec/reward": {"parts": [{"name": "right"}, {"name": "same", "type": "exact"}], "acceptBy": "right"}},
]
_DECISIVE = [{}, {"spec/algorithm/maxStaleness": 2}, {"spec/rollout/maxResponseTokens": 256}]
"""Settings on which several defaults depend."""
_OTHERS = {
    "spec.algorithm.importanceCap": 3.0,
    "spec.algorithm.loss": "cispo",
    "spec.allocation.policy": "uniform",
    "spec.code.path": "task",
    "spec.dataset.promptTemplate": "Solve {prompt}",
    "spec.learner.adamBetas": [0.8, 0.9],
    "spec.learner.sharedMemory": "2Gi",
    "spec.model.chatTemplateKwargs": {"enable_thinking": False},
    "spec.rollout.sharedMemory": "2Gi",
    "spec.rollout.stop": ["</answer>"],
    "spec.storage.size": "1Ti",
}


def other_value(path):
    """A value other than the field's stand-in, of the same type. None if we know none."""
    default, node = stand_ins()[path], at(of_the_models(), path)
    if path in _OTHERS:
        return _OTHERS[path]
    if "enum" in node:
        return next(value for value in reversed(node["enum"]) if value != default)
    if isinstance(default, bool):
        return not default
    if isinstance(default, int | float):
        return default + 1 if node["type"] == "integer" else default * 0.75 or 0.5
    return f"{default}2" if isinstance(default, str) and default else None


def _settings():
    """Each field of the sections that all jobs have: with its usual value, with another one, and null if derived."""
    yield from ((f"spec.{path}", None) for path in DERIVED if not path.startswith("sft."))
    for path, default in stand_ins().items():
        sections = (path.rsplit(".", depth)[0] for depth in range(1, path.count(".")))
        is_always_there = all("default" in at(of_the_models(), each) or "." not in each[5:] for each in sections)
        if is_always_there and path.split(".")[1] not in ("sft", "code", "environment") and other_value(path):
            yield from ((path, default), (path, other_value(path)))


@st.composite
def jobs(draw):
    """The manifest of a job, which is valid more often than not."""
    changes = draw(st.sampled_from(KINDS)) | draw(st.sampled_from(_DECISIVE))
    settings = draw(st.lists(st.sampled_from(list(_settings())), max_size=8))
    return job_with({path.replace(".", "/"): value for path, value in settings}, job_with(changes))


def under_gvm_run(file: Path, run_dir: Path):
    """The settings of the learner that `gvm run FILE` starts in this directory."""
    job, _ = read_here(file, may_have_run=True)
    local_runs.write_job(run_dir, local_runs.as_it_continues(job, run_dir))
    return job_to_run(local_runs.job_file(run_dir), run_dir).spec


def in_a_pod(config_map, folder: Path):
    """The settings of the learner that mounts this ConfigMap, and has its run directory in `folder`/run."""
    (folder / "mounted.yaml").write_text(config_map["data"]["job.yaml"])
    return job_to_run(folder / "mounted.yaml", folder / "run").spec
