"""The jobs of `make gpu`, as far as they can be checked without a GPU."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from benchmarks.gpu import JOBS, OWN_MODELS, manifest
from job_cases import ROOT
from tests.support.job_files import set_fields
from tests.support.real_shapes import SHAPES

from gvm_api.gpu_time.gpus import GPUS
from gvm_api.load import validate_job
from gvm_checks.plan.estimate import Estimate
from gvm_checks.plan.model_shape import model_shape
from gvm_checks.plan.workload import Assumptions

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("part", JOBS)
def test_a_job_is_valid_and_its_server_and_learner_fit_one_gpu_of_24_gb_together(part: str) -> None:
    job = manifest(Path("policy"), "cuda", is_trained=False)
    set_fields(job["spec"], JOBS[part])
    name, changes = OWN_MODELS.get(part, ("Qwen2.5-0.5B", {}))
    shape, assumed = model_shape({**SHAPES[name], **changes}), Assumptions(prompt_tokens=64, response_tokens=256)
    estimated = Estimate(validate_job(job), shape, "L4", assumed)
    assert estimated.servers_fit
    assert (
        sum(estimated.learner_parts.values()) + estimated.server.weights + estimated.server.cache
        < GPUS["L4"].memory
        <= 24e9
    )


def test_the_first_hour_reports_both_baselines_beside_their_plans(tmp_path: Path) -> None:
    (smi := tmp_path / "nvidia-smi").write_text(
        '#!/bin/sh\ncase "$1" in *memory.used) echo "0, 2048";; *) exit 9;; esac\n'
    )
    smi.chmod(0o755)
    options = ["--device=cpu", "--only=first-hour", "--iterations=3", f"--output={tmp_path / 'report.md'}"]
    variables = os.environ | {"PATH": f"{tmp_path}{os.pathsep}{os.environ['PATH']}"}
    subprocess.run(
        [sys.executable, "-m", "benchmarks.gpu", *options], cwd=ROOT, env=variables, timeout=3600, check=True
    )
    report = (tmp_path / "report.md").read_text()
    assert re.findall(r"### baseline: (\w+)", report) == ["group", "weighted"]
    assert report.count("| peak GB | GPU 0: 2.1 | learner ") == 2
    assert "Probe: " in report
