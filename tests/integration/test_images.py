"""`gvm run` with images, on real vLLM and tiny random models of each family."""

import json
import os
import shutil
from pathlib import Path

import pyarrow.parquet as pq
import pytest
import torch
import yaml
from image_models import write_image_model, write_rows
from real_runs import finish, metrics, start
from safetensors.torch import load_file
from transformers import AutoImageProcessor, AutoModelForImageTextToText

pytestmark = [pytest.mark.slow, pytest.mark.servers]


def job(folder: Path, kind: str, **changes: dict) -> Path:
    dtype = "bfloat16" if kind == "qwen3_5" else "float32"
    rows = str(write_rows(folder, 10))
    spec = {
        "model": {"path": str(write_image_model(folder / "published", kind)), "dtype": dtype},
        "dataset": {"path": rows, "imageField": "images", "maxPromptTokens": 128},
        "reward": {"type": "regex", "pattern": "[02468]$", "workers": 1},
        "algorithm": {"name": "raftpp", "maxIterations": 2, "promptsPerIteration": 8, "updatesPerIteration": 1},
        "allocation": {"policy": "gvm_auto", "samplesPerPrompt": 4},
        "rollout": {"maxResponseTokens": 12, "concurrency": 16, "engineArgs": {"max-num-batched-tokens": 512}},
        "learner": {"microBatchTokens": 512, "learningRate": 3e-3},
        "weightSync": {"parityTolerance": 0.02 if dtype == "bfloat16" else 1e-4},
        "evaluation": {"datasets": [{"name": "held", "path": rows, "limit": 2}]},
        "storage": {"saveSamples": True, "checkpointEveryIterations": 1},
        "runPolicy": {"backoffLimit": 0},
    }
    spec = {name: values | changes.get(name, {}) for name, values in spec.items()}
    whole = {"apiVersion": "gvm.rlhflow.dev/v1alpha1", "kind": "GVMTrainingJob", "metadata": {"name": "images"}}
    (folder / "job.yaml").write_text(yaml.safe_dump(whole | {"spec": spec}))
    return folder / "job.yaml"


def weights(folder: Path) -> dict[str, torch.Tensor]:
    return load_file(folder / "model.safetensors")


@pytest.mark.parametrize(
    ("kind", "changes"),
    [
        ("qwen2_vl", {}),
        ("qwen2_5_vl", {"model": {"lora": {}, "processorKwargs": {"max_pixels": 4096, "min_pixels": 1024}}}),
        ("idefics3", {"allocation": {"policy": "gvm_paper", "pilotSamples": 2}}),
        ("qwen3_5", {}),
        ("gemma3", {"algorithm": {"name": "grpo", "klCoefficient": 0.1}}),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_the_language_part_learns_from_prompts_with_images(tmp_path, kind, changes) -> None:
    run, final = tmp_path / "run", tmp_path / "run/checkpoints/final"

    finish(start(job(tmp_path, kind, **changes), run), run)

    before, after = weights(tmp_path / "published"), weights(final)
    changed = {name for name in before if not torch.equal(before[name].to(after[name]), after[name])}
    assert changed
    assert not any("vis" in name or "projector" in name or "connector" in name for name in changed)
    assert all(line["grad_norm"] > 0 for line in metrics(run)[1:])
    assert {len(row or ()) for row in pq.read_table(run / "samples")["images"].to_pylist()} == {0, 1, 2}
    assert not AutoModelForImageTextToText.from_pretrained(final, output_loading_info=True)[1]["missing_keys"]
    assert kind != "qwen2_5_vl" or AutoImageProcessor.from_pretrained(final).size["longest_edge"] == 4096


def test_a_run_that_replays_and_samples_ahead_resumes_exactly(tmp_path) -> None:
    algorithm = {
        "maxIterations": 4,
        "promptsPerIteration": 4,
        "maxStaleness": 1,
        "replay": {"responsesPerIteration": 4},
    }
    changes = {"algorithm": algorithm, "storage": {"keepLast": 4}, "rollout": {"concurrency": 1}}
    file, whole, resumed = job(tmp_path, "qwen3_vl", **changes), tmp_path / "whole", tmp_path / "resumed"
    finish(start(file, whole), whole)
    (resumed / "checkpoints").mkdir(parents=True)
    shutil.copytree(whole / "checkpoints/iteration-000002", resumed / "checkpoints/iteration-000002")
    shutil.copy(whole / "job.yaml", resumed)

    finish(start(file, resumed), resumed)

    assert json.loads((resumed / "checkpoints/iteration-000002/loop.json").read_text())["sampled"]
    assert sorted(path.name for path in (resumed / "samples").glob("*.parquet")) == ["000003.parquet", "000004.parquet"]
    assert sum(line["num_replayed"] for line in metrics(resumed)[-2:])
    torch.testing.assert_close(*(weights(run / "checkpoints/final") for run in (whole, resumed)), atol=1e-5, rtol=0)


def test_the_parity_check_fails_if_the_servers_get_two_images_swapped(tmp_path) -> None:
    (tmp_path / "swapping.py").write_text(
        "from gvm_vllm.image_inputs import ImageInputs\n"
        "own = ImageInputs.__init__\n"
        "def swapped(self, engine, call):\n"
        "    call.images.reverse()\n"
        "    own(self, engine, call)\n"
        "class Swap:\n"
        "    def __new__(cls, app):\n"
        "        ImageInputs.__init__ = swapped\n"
        "        return app\n"
    )
    paths = os.pathsep.join([str(tmp_path), os.environ.get("PYTHONPATH", "")])
    rollout = {"engineArgs": {"middleware": "swapping.Swap"}, "env": [{"name": "PYTHONPATH", "value": paths}]}
    model = {"processorKwargs": {"do_image_splitting": False}}  # images of different lengths are caught earlier
    file = job(tmp_path, "idefics3", model=model, rollout=rollout, weightSync={"parityTolerance": None})

    with pytest.raises(AssertionError, match="sampled tokens after images differ from the learner"):
        finish(start(file, tmp_path / "run"), tmp_path / "run")
