"""Runs of release 0.12.0 whose method is retired continue with its successor."""

from pathlib import Path

import pytest
import torch
from earlier_releases import NEWEST, unpack
from safetensors.torch import load_file
from tests.support.sequences import project
from tests.support.sequences.commands import gvm

from gvm_api.paths import value_at
from gvm_cli.records.run import read_run
from gvm_runs.directory import RunDirectory

RUN = RunDirectory(Path("run"))


def step_size(iteration: int) -> float:
    """The root mean square of Adam's last step before a checkpoint, in learning rates."""
    learner, checkpoint = RUN.read_job().spec.learner, RUN.checkpoint(iteration)
    state = {key: value for file in checkpoint.glob("state/*.safetensors") for key, value in load_file(file).items()}
    num_steps = next(line.step for line in RUN.read_metrics().records if line.iteration == iteration)
    first, second = (
        torch.cat([state[key].flatten() for key in sorted(state) if key.endswith(kind)]) / (1 - beta**num_steps)
        for kind, beta in zip(("/exp_avg", "/exp_avg_sq"), learner.adam_betas, strict=True)
    )
    return float((first / (second.sqrt() + learner.adam_epsilon)).square().mean().sqrt())


@pytest.mark.parametrize(
    ("archive", "field", "retired", "successor"),
    [
        ("0.12.0", "allocation.policy", "gvm", "gvm_auto"),
        ("kinds/0.12.0-token", "algorithm.baseline", "token", "weighted"),
    ],
)
def test_it_says_so_once_takes_no_larger_steps_and_is_shown_as_it_ran(
    archive, field, retired, successor, tmp_path, monkeypatch
):
    project.warm_up()
    monkeypatch.chdir(unpack(NEWEST.parent / f"{archive}.tar.gz", tmp_path))
    before, step_before = read_run(RUN.path), step_size(4)
    assert (value_at(before.job.spec, field), before.switches) == (retired, ())
    assert f"{retired} is retired; set" in gvm("run", "job.yaml", "--run-dir", "new").stderr

    logs = [gvm("run", "job.yaml", "--run-dir", "run", "--set", "algorithm.maxIterations=6", kill_at=1).log]
    assert max(RUN.find_checkpoints()) == 4
    for length in (6, 8):
        outcome = gvm("resume", "run", "--set", f"algorithm.maxIterations={length}")
        assert outcome.code == 0, outcome.stderr
        assert step_size(length) < 1.05 * step_before
        logs.append(outcome.log)

    assert [log.count(f"spec.{field}: {retired} is retired, so the run continues") for log in logs] == [1, 0, 0]
    after = read_run(RUN.path)
    norms = [line.grad_norm for line in after.lines[1:]]
    assert sum(norms[4:]) < 1.25 * sum(norms[:4]), "the loss has the scale for which maxGradNorm was set"
    assert [switch.text for switch in after.switches] == [f"after iteration 4: {field} {retired} → {successor}"]
