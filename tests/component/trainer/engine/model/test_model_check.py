"""Checks of a model's configuration before loading: it must be available and support the job's settings."""

import json
import re
from pathlib import Path
from typing import Any

import pytest

from gvm_api.spec import JobSpec, LoraSpec, WeightSyncSpec
from gvm_host.model_folder import check_folder, is_hub_id
from gvm_trainer.engine.model.model_check import check_model


def spec(path: Path | str, **allocation: Any) -> JobSpec:
    allocation = {"policy": "gvm_auto"} | allocation
    return JobSpec.model_validate({"model": {"path": str(path)}, "dataset": {"path": "d"}, "allocation": allocation})


def model(folder: Path, **config: Any) -> Path:
    folder.mkdir()
    (folder / "config.json").write_text(json.dumps(config))
    return folder


def test_model_with_a_valid_config_is_accepted(tmp_path: Path) -> None:
    check_model(spec(model(tmp_path / "qwen", model_type="qwen2")))
    gemma = model(tmp_path / "gemma", model_type="gemma2", final_logit_softcapping=30.0)
    check_model(spec(gemma, policy="gvm_paper"))


@pytest.mark.parametrize(
    ("model_type", "architecture"),
    [
        ("t5", "T5ForConditionalGeneration"),
        ("bart", "BartForConditionalGeneration"),
        ("bert", "BertForMaskedLM"),
        ("bert", "BertModel"),
        ("vit", "ViTForImageClassification"),
        ("bart", "BartForSequenceClassification"),
        ("mistral", "MistralModel"),
    ],
)
def test_non_causal_model_is_refused_by_its_architecture(tmp_path: Path, model_type: str, architecture: str) -> None:
    path = model(tmp_path / "other", model_type=model_type, architectures=[architecture])
    with pytest.raises(
        ValueError, match=rf"^spec\.model\.path: .* not a causal language model .* {architecture}; give"
    ):
        check_model(spec(path))


@pytest.mark.parametrize(
    ("model_type", "architecture"),
    [
        ("gpt2", "GPT2LMHeadModel"),
        ("llama", "LlamaForCausalLM"),
        ("gemma3", "Gemma3ForConditionalGeneration"),
        ("qwen2", None),
    ],
)
def test_causal_language_models_are_accepted(tmp_path: Path, model_type: str, architecture: str | None) -> None:
    config = {"model_type": model_type, "architectures": architecture and [architecture]}
    check_model(spec(model(tmp_path / "m", **config, max_position_embeddings=4096)))


def test_qwen3_5_is_accepted_as_published_but_on_cpus_only_in_bfloat16(tmp_path: Path) -> None:
    job = spec(model(tmp_path / "m", model_type="qwen3_5", architectures=["Qwen3_5ForConditionalGeneration"]))
    with pytest.raises(ValueError, match=r"^spec\.model\.dtype: is auto, but on CPUs .* set dtype: bfloat16"):
        check_model(job)
    check_model(job.model_copy(update={"model": job.model.model_copy(update={"dtype": "bfloat16"})}))


def test_a_quantised_model_is_refused_with_the_name_of_its_original(tmp_path: Path) -> None:
    quantised = model(tmp_path / "Qwen3-8B-FP8", model_type="qwen3", quantization_config={"quant_method": "fp8"})
    with pytest.raises(ValueError, match=r"is quantised \(fp8\), .* in bfloat16, probably \S*/Qwen3-8B$"):
        check_model(spec(quantised))


def test_unsupported_vision_model_needs_its_language_model_saved_separately(tmp_path: Path) -> None:
    """The servers would wait for the weights of the other part."""
    both = model(tmp_path / "both", model_type="llama4", architectures=["Llama4ForConditionalGeneration"])
    with pytest.raises(ValueError, match=r"^spec\.model\.path: .*both' also reads images .* save that alone"):
        check_model(spec(both))
    check_model(spec(model(tmp_path / "text", model_type="llama4_text", architectures=["Llama4ForCausalLM"])))


def test_weights_that_vllm_cannot_load_are_refused_except_as_an_adapter(tmp_path: Path) -> None:
    job = spec(model(tmp_path / "m", model_type="mixtral", num_attention_heads=4))
    with pytest.raises(ValueError, match=r"^spec\.model\.path: the weights of mixtral .* set model\.lora"):
        check_model(job)
    adapted = job.model_copy(update={"model": job.model.model_copy(update={"lora": LoraSpec()})})
    check_model(adapted)
    with pytest.raises(ValueError, match=r"with weightSync\.backend http"):  # NCCL sends the merged weights
        check_model(adapted.model_copy(update={"weight_sync": WeightSyncSpec(backend="nccl")}))


@pytest.mark.parametrize(
    ("model_type", "reason"), [("deepseek_v3", "latent attention"), ("qwen3_moe", "every expert"), ("gpt2", "not have")]
)
def test_vllm_s_lora_support_is_refused_where_it_does_not_suit_the_model(
    tmp_path: Path, model_type: str, reason: str
) -> None:
    def served(name: str) -> JobSpec:
        given = {"path": str(model(tmp_path / name, model_type=name)), "lora": {"serving": "adapter"}}
        return JobSpec.model_validate({"model": given, "dataset": {"path": "d"}})

    check_model(served("qwen2"))
    with pytest.raises(ValueError, match=rf"^spec\.model\.lora\.serving: .*{reason}.*; set serving: merged"):
        check_model(served(model_type))


def split(path: Path, num_gpus: int, **engine_args: int) -> JobSpec:
    given = {name.replace("_", "-"): value for name, value in engine_args.items()}
    rollout = {"resources": {"limits": {"nvidia.com/gpu": num_gpus}}, "engineArgs": given}
    return spec(path).model_validate({"model": {"path": str(path)}, "dataset": {"path": "d"}, "rollout": rollout})


def test_gpus_that_cannot_share_the_heads_are_refused_with_the_most_that_can(tmp_path: Path) -> None:
    path = model(tmp_path / "qwen", model_type="qwen2", num_attention_heads=12, num_key_value_heads=2)
    for num_gpus in (1, 2, 4):
        check_model(split(path, num_gpus))
    for num_gpus, fix in ((8, 4), (6, 4), (3, 2)):
        with pytest.raises(
            ValueError, match=rf"^spec\.rollout\.resources: {num_gpus} GPUs .* 12 attention heads"
        ) as no:
            check_model(split(path, num_gpus))
        assert f"set rollout.resources.limits {{nvidia.com/gpu: {fix}}}" in str(no.value)
    check_model(split(path, 8, tensor_parallel_size=4, data_parallel_size=2))
    with pytest.raises(ValueError, match=r"set rollout\.engineArgs\.tensor-parallel-size: 4"):
        check_model(split(path, 8, tensor_parallel_size=5))


def lengths(path: Path, prompt: int, response: int, **rollout: Any) -> JobSpec:
    return JobSpec.model_validate(
        {
            "model": {"path": str(path)},
            "dataset": {"path": "d", "maxPromptTokens": prompt},
            "rollout": {"maxResponseTokens": response, **rollout},
        }
    )


def test_sequences_longer_than_the_model_supports_are_refused(tmp_path: Path) -> None:
    path = model(tmp_path / "short", model_type="qwen2", max_position_embeddings=128)
    check_model(lengths(path, 64, 64))
    with pytest.raises(ValueError, match=r"^spec\.rollout\.maxResponseTokens: .* 129 tokens, but .* only 128 .*lower"):
        check_model(lengths(path, 64, 65))
    check_model(lengths(path, 64, 65, engineArgs={"max-model-len": 128}))


def test_a_model_whose_positions_are_scaled_is_left_to_the_server(tmp_path: Path) -> None:
    scaling = {"rope_type": "linear", "factor": 2.0}
    path = model(tmp_path / "scaled", model_type="llama", max_position_embeddings=128, rope_scaling=scaling)
    check_model(lengths(path, 64, 150))


def test_a_folder_without_a_model_is_named_with_its_field(tmp_path: Path) -> None:
    (tmp_path / "empty").mkdir()
    with pytest.raises(ValueError, match=r"^spec\.model\.path: cannot read a model from '.*empty'; give a directory"):
        check_model(spec(tmp_path / "empty"))


def test_missing_folder_error_shows_the_resolved_path(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    expected = f"spec.model.path: 'a/b/c' does not exist (looked for {tmp_path}/a/b/c)"
    with pytest.raises(ValueError, match="^" + re.escape(expected)):
        check_model(spec("a/b/c"))
    Path("file").write_text("")
    with pytest.raises(ValueError, match=r"'\./file' is not a directory"):
        check_folder("./file")


def test_a_name_with_one_slash_is_a_hub_id_unless_a_folder_has_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "org" / "here").mkdir(parents=True)
    paths = ["org/name", "gpt2", "org/here", "./name", "../name", "/name", "~/name", "a/b/c", "my model", "modèle"]
    assert [path for path in paths if is_hub_id(path)] == ["org/name", "gpt2"]
    check_folder("org/name")
    check_folder("org/here")


def test_an_unknown_type_is_named_and_no_upgrade_is_advised(tmp_path: Path) -> None:
    with pytest.raises(ValueError, match=r"model type 'qwen99', which transformers 5\.\S+ does not know") as caught:
        check_model(spec(model(tmp_path / "newer", model_type="qwen99")))
    assert "upgrade" not in str(caught.value)
