"""The scripts and jobs that docs/tutorials/from-trl.md shows, with fewer iterations."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
import yaml
from example_scripts import example_rows
from real_runs import ROOT, TIMEOUT_SECONDS, metrics
from tests.support.job_files import set_fields

pytestmark = pytest.mark.slow

PAGE = ROOT / "docs/tutorials/from-trl.md"
ON_A_LAPTOP = {
    "model": {"path": "examples/calculator/policy", "dtype": "float32"},
    "dataset.maxPromptTokens": 32,
    "algorithm.promptsPerIteration": 8,
    "rollout": {"maxResponseTokens": 16},
    "learner.resources": {},
    "learner.zeroStage": 2,
}


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    for name, text in re.findall(r"```\w+\n# (\S+)\n(.*?)```", PAGE.read_text(), re.DOTALL):
        (tmp_path / name).write_text(text)
    (tmp_path / "examples").symlink_to(ROOT / "examples")
    return tmp_path


def python(folder: Path, *arguments: str) -> str:
    variables = os.environ | {"PYTHONPATH": os.pathsep.join([str(folder), str(ROOT)]), "HF_HOME": str(folder / "hf")}
    done = subprocess.run(
        [sys.executable, *arguments], cwd=folder, env=variables, capture_output=True, text=True, timeout=TIMEOUT_SECONDS
    )
    assert done.returncode == 0, done.stderr
    return done.stdout + done.stderr


def test_both_jobs_train_with_the_files_that_the_page_shows(folder: Path) -> None:
    (folder / "gsm8k").mkdir()
    rows = [
        {
            "data_source": "openai/gsm8k",
            "prompt": [{"role": "user", "content": row["prompt"]}],
            "reward_model": {"style": "rule", "ground_truth": row["answer"]},
            "extra_info": {"index": index},
        }
        for index, row in enumerate(example_rows("calculator", "eval")[:16])
    ]
    for split, split_rows in (("train", rows[:8]), ("test", rows[8:])):
        pq.write_table(pa.Table.from_pylist(split_rows), folder / f"gsm8k/{split}.parquet")
    for name, changes in (("trl", {"environment.concurrency": 16}), ("verl", ON_A_LAPTOP)):
        job = yaml.safe_load((folder / f"{name}.yaml").read_text())
        set_fields(job["spec"], changes | {"algorithm.maxIterations": 1})
        (folder / f"{name}.yaml").write_text(yaml.safe_dump(job))

    said = python(folder, str(ROOT / "tests/integration/lab_program.py"), ".")

    assert "Traceback" not in said, said
    trl, verl = (metrics(folder / name)[-1] for name in ("trl", "verl"))
    assert (trl["num_samples_main"], trl["num_errors"], verl["num_samples_main"], verl["num_errors"]) == (64, 0, 40, 0)
    assert 0.2 < trl["accept_rate"] == trl["reward_parts"]["correct"]["mean"] < 0.8
    assert trl["reward_parts"]["few-calls"]["mean"] == pytest.approx(-trl["num_tool_calls"] / 64, abs=0.1)
    assert trl["grad_norm"] > 0
    assert verl["reward_metrics"] == {"has_answer": 0.0}  # this policy has never heard of GSM8K
    assert verl["eval"]["test"]["num_prompts"] == 8


def test_the_script_trains_with_trl(folder: Path) -> None:
    script = folder / "train.py"
    script.write_text(script.read_text().replace("max_steps=20", "max_steps=1, logging_steps=1"))
    said = python(folder, "train.py")
    (accuracy,) = set(re.findall(r"'rewards/correct/mean': '?([\d.]+)", said))
    assert 0.2 < float(accuracy) < 0.8
