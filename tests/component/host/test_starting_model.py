"""A job starts from the model that PEFT loads from its folder, or validate refuses it and names the cause."""

import dataclasses
import json
import shutil
from pathlib import Path

import pytest
import torch
from current_models import write_adapter
from peft import AutoPeftModelForCausalLM, LoraConfig, PeftModel
from safetensors.torch import load_file, save_file
from transformers import AutoModelForCausalLM

from gvm_api.errors import SpecError
from gvm_api.load import InvalidJobError
from gvm_api.spec import GVMTrainingJob, JobSpec, LoraSpec, ModelSpec
from gvm_checks.dry_run.findings import Note, Request
from gvm_checks.dry_run.weights import try_weights
from gvm_checks.job_checks import check_job
from gvm_host import adapter_fields
from gvm_host.model_source import locate
from gvm_runs.pins import NEW_RUN, RunPins
from gvm_trainer.engine.model.pretrained import load_pretrained
from gvm_trainer.engine.model.starting_adapter import StartingAdapter

pytestmark = pytest.mark.filterwarnings("ignore::UserWarning:peft")

POLICY = Path(__file__).parents[3] / "examples/arithmetic/policy"
IDS = torch.tensor([[3, 4, 5, 6, 7]])


def base():
    return AutoModelForCausalLM.from_pretrained(POLICY, dtype=torch.float32)


def edit(file: Path, **settings: object) -> None:
    file.write_text(json.dumps(json.loads(file.read_text()) | settings))


def validate(folder: Path, *, pins: RunPins = NEW_RUN, **rollout: object) -> str:
    """The warnings of validate's checks of a model, or "refused: " and its problems."""
    spec = {"model": {"path": str(folder)}, "dataset": {"path": "org/data", "maxPromptTokens": 32}}
    spec["rollout"] = {"maxResponseTokens": 32, **rollout}
    job = GVMTrainingJob.model_validate(
        {"apiVersion": "gvm.rlhflow.dev/v1alpha1", "kind": "GVMTrainingJob", "metadata": {"name": "a"}, "spec": spec}
    )
    try:
        warnings = check_job(job, runs_here=False, static=True, pins=pins)
    except InvalidJobError as error:
        return f"refused: {error}"
    found = []
    resumes = pins != NEW_RUN
    try_weights(Request(spec=job.spec, runs_here=resumes, has_code=True, calls_services=False), found.append)
    said = ["refused: " * isinstance(each, SpecError) + str(each) for each in found if not isinstance(each, Note)]
    return " ".join(
        said + [text for text in map(str, warnings) if text.startswith(("spec.model", "spec.rollout.engineArgs"))]
    )


def assert_starts_as_in_peft(folder: Path) -> None:
    expected = PeftModel.from_pretrained(base(), folder)(IDS).logits
    source = locate(spec := ModelSpec(path=str(folder)))
    for lora in (None, LoraSpec()):
        model = load_pretrained(spec, source.weights, dtype=torch.float32)
        assert (model(IDS).logits - expected).abs().max() > 1e-3
        adapter = StartingAdapter.read(source.adapter, model)
        adapter.merge_into(model) if lora is None else adapter.add_to(model, lora)
        torch.testing.assert_close(model(IDS).logits, expected, atol=1e-4, rtol=1e-4)


@pytest.fixture(scope="module")
def plain(tmp_path_factory: pytest.TempPathFactory) -> Path:
    write_adapter(folder := tmp_path_factory.mktemp("plain"), base(), target_modules=["o_proj", "up_proj"])
    return folder


def copy(adapter: Path, folder: Path, **settings: object) -> Path:
    shutil.copytree(adapter, folder, dirs_exist_ok=True)
    edit(folder / "adapter_config.json", **settings)
    return folder


@pytest.mark.parametrize(("alpha", "fields"), [(3, []), (5, ["spec.model.lora.alpha"])])
def test_the_alpha_of_a_job_is_compared_with_that_in_the_file(tmp_path: Path, plain: Path, alpha, fields) -> None:
    model = {"path": str(copy(plain, tmp_path, use_rslora=True, lora_alpha=3)), "lora": {"alpha": alpha}}
    spec, found = JobSpec.model_validate({"model": model, "dataset": {"path": "org/data"}}), []
    try_weights(Request(spec=spec, runs_here=False, has_code=True, calls_services=False), found.append)
    assert [each.field for each in found if not isinstance(each, Note)] == fields


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("base_model.", "_orig_mod.base_model."),
        ("base_model.model.", "module.base_model.model._orig_mod."),
        (".weight", ".default.weight"),
    ],
)
def test_an_adapter_saved_from_a_wrapped_model_is_not_lost(tmp_path: Path, plain: Path, old: str, new: str) -> None:
    file = copy(plain, tmp_path) / "adapter_model.safetensors"
    save_file({name.replace(old, new): matrix for name, matrix in load_file(file).items()}, file)
    assert validate(tmp_path) == ""
    StartingAdapter.read(str(tmp_path), model := base()).merge_into(model)
    expected = PeftModel.from_pretrained(base(), plain)(IDS).logits
    torch.testing.assert_close(model(IDS).logits, expected, atol=1e-4, rtol=1e-4)


def test_the_advice_for_unknown_names_keeps_the_adapter(tmp_path: Path, plain: Path) -> None:
    file = copy(plain, tmp_path) / "adapter_model.safetensors"
    save_file({f"actor.{name}": matrix for name, matrix in load_file(file).items()}, file)
    with pytest.raises(ValueError, match=r"rename the matrices like base_model\.model\.model\.layers\.0\."):
        StartingAdapter.read(str(tmp_path), base())
    save_file({name.removeprefix("actor."): matrix.clone() for name, matrix in load_file(file).items()}, file)
    assert_starts_as_in_peft(tmp_path)


def test_the_advice_for_an_adapter_of_a_quantised_model_keeps_the_adapter(tmp_path: Path, plain: Path) -> None:
    quantised = shutil.copytree(POLICY, tmp_path / "base-4bit")
    edit(quantised / "config.json", quantization_config={"quant_method": "bitsandbytes", "load_in_4bit": True})
    adapter = copy(plain, tmp_path / "qlora", base_model_name_or_path=str(quantised))
    assert f"{str(quantised)!r}, which is quantised" in (refusal := validate(adapter))
    assert "set base_model_name_or_path in its adapter_config.json" in refusal
    edit(adapter / "adapter_config.json", base_model_name_or_path=str(POLICY))
    assert validate(adapter) == ""
    assert_starts_as_in_peft(adapter)


def test_every_field_of_peft_has_a_known_meaning() -> None:
    fields = dataclasses.fields(LoraConfig)
    assert {field.name for field in fields} == adapter_fields.FIELDS
    assert {field.name for field in fields if field.metadata.get("is_lora_variant")} < set(adapter_fields.REFUSED)


@pytest.mark.parametrize(
    "settings",
    [
        *({"init_lora_weights": start} for start in (False, "gaussian", "eva", "orthogonal", "mica", "nora")),
        {"use_rslora": True, "lora_alpha": 2.5},
        {"lora_dropout": 0.5, "fan_in_fan_out": True, "inference_mode": False, "task_type": "CAUSAL_LM"},
        {"ensure_weight_tying": True, "qalora_group_size": 2, "megatron_core": "other", "bias": "lora_only"},
        {"eva_config": {}, "corda_config": {}, "astra_config": {}, "lora_ga_config": {}, "loftq_config": {"a": 4}},
        {"target_modules": "all-linear", "exclude_modules": ["q_proj"], "use_future": False},
        {"target_modules": r".*\.(o|up)_proj"},
        {"layers_to_transform": list(range(8)), "layers_pattern": "layers"},
    ],
    ids=str,
)
def test_an_accepted_adapter_has_the_logits_of_peft(tmp_path: Path, plain: Path, settings) -> None:
    assert validate(copy(plain, tmp_path, **settings)) == ""
    assert_starts_as_in_peft(tmp_path)


@pytest.mark.parametrize(
    ("name", "value"),
    [
        *(("init_lora_weights", v) for v in ("pissa", "pissa_niter_4", "OLoRA", "loftq", "corda", "lora_ga", "new")),
        *((name, {}) for name in ("arrow_config", "kasa_config", "monteclora_config", "use_bdlora", "velora_config")),
        *((name, True) for name in ("use_dora", "use_qalora", "lora_bias")),
        *((name, {"o_proj": 2}) for name in ("rank_pattern", "alpha_pattern")),
        *((name, [0]) for name in ("alora_invocation_tokens", "trainable_token_indices", "layers_to_transform")),
        *((name, ["o_proj"]) for name in ("modules_to_save", "target_parameters", "target_modules", "exclude_modules")),
        *[("lora_alpha", 0), ("lora_alpha", None), ("r", 0), ("r", 8), ("peft_type", "IA3")],
        *[("layer_replication", [[0, 1]]), ("layers_to_transform", 0), ("target_modules", "(")],
    ],
    ids=str,
)
def test_any_other_setting_is_refused_by_name(tmp_path: Path, plain: Path, name: str, value: object) -> None:
    said = validate(copy(plain, tmp_path, **{name: value}))
    assert said.startswith("refused: ")
    assert f" {name}: {value}" in said


@pytest.mark.parametrize(
    "settings", [{"bias": "all"}, {"target_modules": ["embed_tokens"]}, {"target_modules": ["lm_head"]}]
)
def test_tensors_beside_those_of_inner_layers_are_refused(tmp_path: Path, settings) -> None:
    write_adapter(tmp_path, base(), **settings)
    said = validate(tmp_path)
    assert said.startswith("refused: ")
    assert next(iter(settings)) in said


def test_the_advice_for_pissa_gives_the_trained_model_and_an_earlier_run_goes_on(tmp_path: Path) -> None:
    trained = write_adapter(tmp_path, base(), init_lora_weights="pissa", task_type="CAUSAL_LM")
    assert "AutoPeftModelForCausalLM.from_pretrained(PATH).merge_and_unload()" in validate(tmp_path)
    merged = AutoPeftModelForCausalLM.from_pretrained(tmp_path, dtype=torch.float32).merge_and_unload()
    torch.testing.assert_close(merged(IDS).logits, trained(IDS).logits, atol=1e-3, rtol=1e-3)
    assert validate(tmp_path, pins=RunPins(is_new=False)) == ""


def test_an_unknown_field_is_ignored_with_a_warning_as_in_peft(tmp_path: Path, plain: Path) -> None:
    assert "the unknown field use_future: True, which is ignored" in validate(copy(plain, tmp_path, use_future=True))
    assert_starts_as_in_peft(tmp_path)


@pytest.mark.parametrize(
    ("named", "says"), [(None, "refused: "), (str(POLICY), "refused: "), ("org/a", "unless it is")]
)
def test_verls_adapter_is_not_overlooked(tmp_path: Path, plain: Path, named: str | None, says: str) -> None:
    shutil.copytree(POLICY, tmp_path, dirs_exist_ok=True)
    adapter = copy(plain, tmp_path / "lora_adapter", base_model_name_or_path=named)
    assert says in (said := validate(tmp_path))
    assert "lora_adapter' would be left out; give that folder" in said
    if named is None:
        assert validate(adapter) == ""
        assert_starts_as_in_peft(adapter)


def test_verls_checkpoint_is_recognised(tmp_path: Path, plain: Path) -> None:
    (tmp_path / "actor").mkdir()
    (tmp_path / "actor/model_world_size_2_rank_0.pt").touch()
    assert "convert it with verl.model_merger" in validate(tmp_path)
    copy(plain, tmp_path / "actor/lora_adapter")
    assert "actor/lora_adapter' would be left out" in validate(tmp_path)


def test_an_adapter_may_have_its_models_configuration_but_not_its_weights(tmp_path: Path, plain: Path) -> None:
    shutil.copy(POLICY / "config.json", copy(plain, tmp_path))
    assert validate(tmp_path) == ""
    assert_starts_as_in_peft(tmp_path)
    shutil.copytree(POLICY, tmp_path, dirs_exist_ok=True)
    assert "has both a model and an adapter" in validate(tmp_path)


def test_dynamic_rope_beyond_its_length_gets_a_warning(tmp_path: Path) -> None:
    rope = {"rope_parameters": {"rope_type": "dynamic", "factor": 2.0, "rope_theta": 1e4}}
    shutil.copytree(POLICY, tmp_path, dirs_exist_ok=True)
    edit(tmp_path / "config.json", **rope, max_position_embeddings=64)
    assert validate(tmp_path) == ""
    assert "beyond 64 the model's dynamic RoPE" in validate(tmp_path, maxResponseTokens=33)


@pytest.mark.parametrize("factor", [1, 2])
def test_tied_matrices_that_differ_get_a_warning(tmp_path: Path, factor: int) -> None:
    shutil.copytree(POLICY, tmp_path, dirs_exist_ok=True)
    edit(tmp_path / "config.json", tie_word_embeddings=True)
    weights = load_file(POLICY / "model.safetensors")
    save_file(
        weights | {"lm_head.weight": factor * weights["model.embed_tokens.weight"]}, tmp_path / "model.safetensors"
    )
    assert ("set tie_word_embeddings to false" in validate(tmp_path)) == (factor == 2)
