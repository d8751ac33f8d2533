"""`gvm run` on recent architectures, with real vLLM. The parity check passes after every sync."""

import json
from pathlib import Path

import pytest
import torch
import yaml
from current_models import write_adapter, write_glm4, write_model
from real_runs import finish, metrics, start
from safetensors.torch import load_file
from tests.support.real_shapes import byte_tokenizer
from tools.architectures.tiny_model import write_tiny_model
from transformers import AutoModelForCausalLM, AutoModelForImageTextToText

from gvm_host.model_verdict import verdicts

pytestmark = [pytest.mark.slow, pytest.mark.servers]


def run(folder: Path, model: dict, *, name: str = "run", iterations: int = 2, learner=None, **rollout) -> Path:
    rows = [{"prompt": f"What is {n} + {n}?", "answer": str(2 * n)} for n in range(8)]
    (folder / "train.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    spec = {
        "model": model,
        "dataset": {"path": str(folder / "train.jsonl"), "maxPromptTokens": 64},
        "reward": {"type": "regex", "pattern": "[02468]$", "workers": 1},
        "algorithm": {
            "name": "raftpp",
            "maxIterations": iterations,
            "promptsPerIteration": 8,
            "updatesPerIteration": 1,
        },
        "allocation": {"policy": "gvm_auto", "samplesPerPrompt": 4},
        "evaluation": {"datasets": []},
        "rollout": {"maxResponseTokens": 12, "concurrency": 16, "engineArgs": {"max-num-batched-tokens": 256}}
        | rollout,
        "learner": {"microBatchTokens": 1024, "learningRate": 3e-3} | (learner or {}),
        "weightSync": {"parityTolerance": 0.02 if model.get("dtype") == "bfloat16" else 1e-4},
        "storage": {"saveSamples": True},
        "runPolicy": {"backoffLimit": 0},
    }
    job = {"apiVersion": "gvm.rlhflow.dev/v1alpha1", "kind": "GVMTrainingJob", "metadata": {"name": name}, "spec": spec}
    (folder / f"{name}.yaml").write_text(yaml.safe_dump(job))
    finish(start(folder / f"{name}.yaml", folder / name), folder / name)
    assert all(line["grad_norm"] > 0 for line in metrics(folder / name)[1:])
    return folder / name / "checkpoints/final"


def changed(before: Path, after: Path) -> set[str]:
    old, new = (load_file(folder / "model.safetensors") for folder in (before, after))
    assert old.keys() == new.keys()
    return {name for name in old if not torch.equal(old[name].float(), new[name].float())}


@pytest.mark.parametrize(("kind", "dtype"), [("qwen3_5", "bfloat16"), ("gemma3", "float32")])
def test_the_language_part_is_trained_and_the_result_is_served_again_with_an_adapter(tmp_path, kind, dtype) -> None:
    published = write_model(tmp_path / "published", kind)

    final = run(tmp_path, {"path": str(published), "dtype": dtype})
    merged = run(tmp_path, {"path": str(final), "dtype": dtype, "lora": {}}, name="adapted")

    assert all("language_model" in name for name in changed(published, final) | changed(final, merged))
    assert len(changed(published, final)) > len(changed(final, merged)) >= 14
    assert (final / "preprocessor_config.json").exists()
    for auto in (AutoModelForCausalLM, AutoModelForImageTextToText):
        assert not auto.from_pretrained(merged, output_loading_info=True)[1]["missing_keys"]


@pytest.mark.parametrize(
    ("kind", "lora", "learner", "trained"),
    [
        ("gpt_oss", None, {"zeroStage": 3, "processesPerNode": 2}, "experts.down_proj"),
        ("granitemoehybrid", None, {}, "block_sparse_moe.input_linear"),
        ("falcon_h1", {}, {}, "mamba.in_proj"),
        ("apertus", None, {}, "act_fn.alpha_p"),
    ],
)
def test_a_family_whose_weights_vllm_does_not_reload_as_they_are_is_trained(tmp_path, kind, lora, learner, trained):
    write_tiny_model(kind, verdicts()[kind].architecture, published := tmp_path / "published")
    byte_tokenizer(512).save_pretrained(published)

    final = run(tmp_path, {"path": str(published), "dtype": "bfloat16", "lora": lora}, learner=learner)

    assert any(trained in name for name in changed(published, final))


def test_an_adapter_is_trained_further_at_another_temperature_with_stop_strings(tmp_path: Path) -> None:
    import pyarrow.parquet

    published = write_model(tmp_path / "published", "gemma3")
    write_adapter(tmp_path / "adapter", AutoModelForImageTextToText.from_pretrained(published), r=32)
    model = {
        "path": str(tmp_path / "adapter"),
        "lora": {"serving": "adapter", "export": "adapter"},
        "dtype": "bfloat16",
    }

    final = run(tmp_path, model, temperature=0.7, stop=["44", "1 3"])

    config = json.loads((final / "adapter_config.json").read_text())
    assert (config["r"], config["lora_alpha"], config["base_model_name_or_path"]) == (32, 12, str(published))
    samples = pyarrow.parquet.read_table(tmp_path / "run/samples").to_pylist()
    stopped = [row for row in samples if "44" in row["completion"] or "1 3" in row["completion"]]
    assert stopped
    assert all(row["finish_reason"] == "stop" for row in stopped)
    assert all("44" not in row["completion"][:-4] and "1 3" not in row["completion"][:-4] for row in stopped)


def test_an_adapter_of_fused_layers_is_served(tmp_path: Path) -> None:
    model = {"path": str(write_glm4(tmp_path / "published")), "dtype": "bfloat16"}

    final = run(tmp_path, model | {"lora": {"serving": "adapter", "export": "adapter"}})

    trained = load_file(final / "adapter_model.safetensors")
    assert any("gate_up_proj.lora_B" in name and matrix.any() for name, matrix in trained.items())


def test_gemma_4_with_its_encoder_is_served_without_torchvision(tmp_path):
    write_tiny_model("gemma4", verdicts()["gemma4"].architecture, published := tmp_path / "published")
    byte_tokenizer(512).save_pretrained(published)

    final = run(tmp_path, {"path": str(published), "dtype": "float32"})

    assert {"language_model" in name for name in changed(published, final)} == {True}
