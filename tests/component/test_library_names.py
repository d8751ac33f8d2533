"""The names that we use from libraries, and that an upgrade may remove without notice.

These are private names, names that we replace, and names that only some objects have, which `getattr` or `hasattr`
would take for absent after a renaming. The libraries' sources are parsed, because importing them takes much longer.
So `make test-newest` can also check vLLM's newest wheel, which only runs on GPUs.
"""

import ast
import re
from collections.abc import Iterator
from importlib.util import find_spec
from pathlib import Path

import pytest
from packaging.specifiers import SpecifierSet

ROOT = Path(__file__).parents[2]
NAMES = {
    "accelerate.data_loader": "base_dataloader",
    "deepspeed.accelerator.cuda_accelerator": "available_memory",
    "deepspeed.ops.__init__": "__compatible_ops__",
    "deepspeed.runtime.engine": "_do_optimizer_sanity_check allreduce_gradients",
    "deepspeed.runtime.zero.partition_parameters": "ds_id ds_shape ds_status ds_tensor",
    "deepspeed.runtime.zero.stage3": "averaged_gradients fp32_partitioned_groups_flat optimizer",
    "deepspeed.runtime.zero.stage_1_and_2": """
        _hp_optimizer_states_linked _lazy_init_hp_params_optimizer_state _link_all_hp_params averaged_gradients
        bit16_groups optimizer process_gradients round_robin_bit16_groups round_robin_gradients
        single_partition_of_fp32_groups""",
    "deepspeed.utils.groups": "_WORLD_GROUP",
    "deepspeed.utils.mixed_precision_linkage": "_hp_mapping",
    "mpmath.ctx_mp_python": "_mpf_",
    "torch._dynamo.decorators": "mark_static",
    "torch._functorch.config": "force_non_lazy_backward_lowering",
    "torch._inductor.config": "mix_order_reduction",
    "torch.autograd.graph": "_sequence_nr",
    "torch.fx.experimental._config": "use_duck_shape",
    "torch.nn.modules.module": "_non_persistent_buffers_set",
    "transformers.configuration_utils": "is_encoder_decoder",
    "transformers.integrations.heterogeneity.configuration_utils": "is_heterogeneous",
    "transformers.modeling_layers": "gradient_checkpointing",
    "transformers.modeling_utils": """
        _can_set_attn_implementation _gradient_checkpointing_func _init_weights _supports_attention_backend
        _supports_flash_attn _supports_sdpa""",
    "transformers.models.cohere.configuration_cohere": "logit_scale",
    "transformers.models.deepseek_v3.configuration_deepseek_v3": "kv_lora_rank num_experts_per_tok",
    "transformers.models.falcon.modeling_falcon": "FalconLinear",
    "transformers.models.gemma2.configuration_gemma2": "final_logit_softcapping sliding_window",
    "transformers.models.gemma3.modeling_gemma3": "embed_scale language_model",
    "transformers.models.granite.configuration_granite": "logits_scaling",
    "transformers.models.idefics3.modeling_idefics3": "text_model",
    "transformers.models.phi3.modeling_phi3": "rope_type",
    "transformers.models.qwen2_moe.configuration_qwen2_moe": "layer_types rope_parameters",
    "transformers.models.qwen2_moe.modeling_qwen2_moe": "config",
    "transformers.models.qwen3_vl.modeling_qwen3_vl": "deepstack_features",
    "transformers.processing_utils": "get_attributes tokenizer",
    "transformers.tokenization_utils_tokenizers": "backend_tokenizer",
    "transformers.trainer": "_get_dataloader _get_output_dir _load_optimizer_and_scheduler _save_checkpoint",
    "trl.trainer.grpo_trainer": "_calculate_rewards _get_train_sampler _metrics",
    "vllm._cpu_ops": "_supports_onednn",
    "vllm._custom_ops": "_supports_onednn",
    "vllm.config.parallel": "enable_eplb enable_expert_parallel",
    "vllm.distributed.weight_transfer.factory": "_registry",
    "vllm.engine.protocol": "is_paused",
    "vllm.model_executor.layers.fused_moe.fused_moe_method_base": "moe_kernel",
    "vllm.model_executor.layers.fused_moe.routed_experts": "_expert_map quant_method",
    "vllm.model_executor.layers.mamba.mamba_mixer2": "conv_weights",
    "vllm.model_executor.layers.utils": "_cpu_unpacked_conv_weight cpu_unquantized_gemm",
    "vllm.model_executor.model_loader.weight_utils": "make_attention_sink",
    "vllm.model_executor.models.gemma3_mm": "hf_to_vllm_mapper",
    "vllm.model_executor.models.idefics3": "_parse_and_validate_image_input",
    "vllm.model_executor.models.registry": "_MULTIMODAL_MODELS _TEXT_GENERATION_MODELS _TRANSFORMERS_SUPPORTED_MODELS",
    "vllm.tokenizers.hf": "AutoTokenizer",
    "vllm.utils.cpu_triton_utils": "_expand_kernel_impl",
}
"""By the module that defines them."""
IN_RELEASES = {
    "vllm.model_executor.model_loader.weight_utils": ">=0.36",
    "vllm._cpu_ops": ">=0.34",
    "vllm._custom_ops": "<0.34",
    "vllm.utils.cpu_triton_utils": "<0.34",
}
"""The modules that we only use in some releases of vLLM."""
OF_PYTHON = {"_Hash", "_asdict", "_exit", "_fields", "_make", "_replace", "__dict__", "__func__", "errno"}
IN_MODEL_FILES = {"auto_map", "quantization_config"}
OF_TENSORS = {"_base", "variable"}  # written in C, so no source defines them; other tests read them
SET_BY_US = {"_loaded_values", "_snapshot_data", "_utf8", "video_processor"}
ON_LIBRARIES = re.compile(r"gvm_trainer/(engine|export|weight_sync)/|gvm_tasks/images/|gvm_vllm/|gvm_trl/")
"""The code in which `getattr` and `hasattr` look at libraries' objects. Elsewhere those are mostly the user's."""
is_private = re.compile(r"_[A-Za-z]").match


def defined(nodes: list[ast.AST], *, on_any_object: bool) -> Iterator[str]:
    for node in nodes:
        match node:
            case ast.FunctionDef() | ast.AsyncFunctionDef() | ast.ClassDef():
                yield node.name
            case ast.Name(name, ast.Store()) | ast.Attribute(ast.Name("self"), name, ast.Store()):
                yield name
            case ast.Attribute(_, name, ast.Store()) | ast.Subscript(_, ast.Constant(name), ast.Store()):
                yield from [name] * on_any_object
            case ast.alias(name):
                yield from [name] * on_any_object
            case ast.Call(ast.Attribute(_, "register_buffer"), [ast.Constant(name), *_]):
                yield name


def used(nodes: list[ast.AST], *, is_on_libraries: bool) -> Iterator[tuple[str, bool]]:
    """Each name, and whether it is a library's even if we define the same one."""
    for node in nodes:
        match node:
            case ast.Attribute(owner, name) if is_private(name):
                yield name, is_on_libraries and ast.unparse(owner) == "super()"
            case ast.Call(ast.Name("getattr" | "hasattr" | "setattr" | "replace"), [_, ast.Constant(name), *_]):
                if is_on_libraries or is_private(name):
                    yield name, is_on_libraries
            case ast.alias(path) | ast.ImportFrom(str(path)):
                yield from ((part, True) for part in path.split(".") if is_private(part))


def foreign_names(sources: dict[str, str]) -> set[str]:
    own, uses = set(), set()
    for path, text in sources.items():
        nodes = list(ast.walk(ast.parse(text)))
        own.update(defined(nodes, on_any_object=False))
        uses.update(used(nodes, is_on_libraries=bool(ON_LIBRARIES.search(path))))
    return {name for name, is_foreign in uses if is_foreign or name not in own}


def file_of(module: str) -> Path | None:
    library, *parts = module.split(".")
    path = Path(find_spec(library).origin).parent.joinpath(*parts)
    return next((file for file in (path.with_suffix(".py"), path / "__init__.py") if file.is_file()), None)


def is_used(module: str) -> bool:
    release = re.search(r"version = ['\"](\d+\.\d+)", file_of("vllm._version").read_text())[1]
    return release in SpecifierSet(IN_RELEASES.get(module, ""))


@pytest.mark.parametrize("module", list(filter(is_used, NAMES)))
def test_the_library_still_defines_the_names(module: str) -> None:
    nodes = list(ast.walk(ast.parse(file_of(module).read_text())))
    assert set(NAMES[module].split()) - set(defined(nodes, on_any_object=True)) == set()


def test_vllm_has_all_that_the_plugin_imports() -> None:
    imports = {
        (node.module, alias.name)
        for file in ROOT.glob("trainer/gvm_vllm/**/*.py")
        for node in ast.walk(ast.parse(file.read_text()))
        if isinstance(node, ast.ImportFrom) and node.module.partition(".")[0] == "vllm"
        for alias in node.names
    }
    assert ("vllm.exceptions", "RetryableRequestError") in imports
    missing = [
        f"{module}.{name}"
        for module, name in imports
        if is_used(f"{module}.{name}")
        and file_of(f"{module}.{name}") is None
        and not ((file := file_of(module)) and re.search(rf"\b{name}\b", file.read_text()))
    ]
    assert missing == []


def test_every_such_name_in_our_source_is_listed() -> None:
    listed = {name for module, names in NAMES.items() for name in (*module.split("."), *names.split())}
    found = foreign_names({str(file): file.read_text() for file in ROOT.glob("*/gvm_*/**/*.py")})
    assert "_WORLD_GROUP" in found
    assert found - listed - OF_PYTHON - OF_TENSORS - IN_MODEL_FILES - SET_BY_US == set()


def test_names_are_found_however_they_are_used() -> None:
    source = """
from library._module import _imported
class Ours(Theirs):
    def _overridden(self):
        self._own = library._assigned = self._inherited
        return super()._overridden(self._own, getattr(self, "optional", None))
"""
    expected = {"_module", "_imported", "_overridden", "_assigned", "_inherited", "optional"}
    assert foreign_names({"gvm_trl/new.py": source}) == expected
