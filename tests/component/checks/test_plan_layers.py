"""The plan's figures for each kind of layer, against what torch saves and computes in transformers' real layers.

The plan must never be too low, and at most 30 % too high.
"""

import json
from dataclasses import replace

import numpy as np
import pytest
import torch
from image_models import KINDS, write_image_model, write_rows
from layer_costs import Work, as_on_a_gpu, saved_by_layer
from planned_memory import kept_per_token
from token_batches import collate_tokens
from transformers import AutoConfig, AutoModelForCausalLM

from gvm_api.spec import JobSpec, LoraSpec
from gvm_checks.plan.activations import backward_per_token, kept_by_kind
from gvm_checks.plan.cpus import estimate_on_cpus
from gvm_checks.plan.layer_details import LayerDetails
from gvm_checks.plan.model_shape import _FAMILIES, _GATED_DELTA, _WITH_IMAGES, model_shape
from gvm_checks.plan.operations import forward_operations, masked_operations
from gvm_checks.plan.servers import server_memory
from gvm_tasks.datatypes.samples import TokenSequence
from gvm_tasks.prompts.loading import load_prompts
from gvm_tasks.prompts.tokenizer import load_tokenizer
from gvm_trainer.engine.model.adapter import add_adapter
from gvm_trainer.engine.model.language_part import is_other_part
from gvm_trainer.engine.model.packed_attention import use_packed_attention
from gvm_trainer.engine.model.policy_model import TokenLogprobs
from gvm_trainer.engine.model.pretrained import load_pretrained, switch_off_dropout
from gvm_trainer.engine.model.vision import Vision
from gvm_trainer.losses.batching import collate_sequences

MOST = 1.3


def sizes(width, heads, pairs, head_dim, mlp):
    names = ("hidden_size", "num_attention_heads", "num_key_value_heads", "head_dim", "intermediate_size")
    return dict(zip(names, (width, heads, pairs, head_dim, mlp), strict=True))


def experts(count, used, width, **others):
    return {"num_experts": count, "num_experts_per_tok": used, "moe_intermediate_size": width, **others}


WINDOWED = {"layer_types": ["sliding_attention", "full_attention"]}
HYBRID = {"layer_types": ["linear_attention", "full_attention"]}
PUBLISHED = {
    "Qwen2.5-7B": ("qwen2", sizes(3584, 28, 4, 128, 18_944)),
    "Qwen3-8B": ("qwen3", sizes(4096, 32, 8, 128, 12_288)),
    "Phi-4-mini": ("phi3", sizes(3072, 24, 8, 128, 8192)),
    "Gemma-2-2B": ("gemma2", sizes(2304, 8, 4, 256, 9216) | WINDOWED | {"sliding_window": 4096}),
    "Gemma-3-4B": ("gemma3_text", sizes(2560, 8, 4, 256, 10_240) | WINDOWED | {"sliding_window": 1024}),
    "Mistral-7B": ("mistral", sizes(4096, 32, 8, 128, 14_336) | {"sliding_window": 4096}),
    "Qwen3-30B-A3B": ("qwen3_moe", sizes(2048, 32, 4, 128, 6144) | experts(128, 8, 768)),
    "Qwen3.5-2B": ("qwen3_5_text", sizes(2048, 8, 2, 256, 6144) | HYBRID | {"linear_num_value_heads": 16}),
    "Qwen3.5-4B": ("qwen3_5_text", sizes(2560, 16, 4, 256, 9216) | HYBRID),
    "Qwen3.5-35B-A3B": ("qwen3_5_moe_text", sizes(2048, 16, 2, 256, 512) | HYBRID | experts(256, 8, 512)),
}
"""Two layers in the sizes of published models."""
SMALL = sizes(64, 8, 2, 16, 160)
SMALL_EXPERTS = experts(4, 2, 80, shared_expert_intermediate_size=96)
SMALL_HYBRID = HYBRID | {
    "linear_num_key_heads": 2,
    "linear_num_value_heads": 4,
    "linear_key_head_dim": 16,
    "linear_value_head_dim": 24,
}
MEASURED = {
    **{kind: {} for kind in ("llama", "qwen2", "qwen3", "phi3", "smollm3", "granite", "gemma", "gemma2")},
    "mistral": {"sliding_window": 32},
    "gemma3_text": WINDOWED | {"sliding_window": 32},
    "mixtral": {"num_local_experts": 4, "num_experts_per_tok": 2},
    "qwen2_moe": SMALL_EXPERTS,
    "qwen3_moe": experts(4, 2, 80),
    "qwen3_5_text": SMALL_HYBRID,
    "qwen3_5_moe_text": SMALL_HYBRID | SMALL_EXPERTS,
    "qwen3_next": SMALL_HYBRID | SMALL_EXPERTS,
}


def model_and_shape(kind, fields, dtype=torch.bfloat16):
    config = AutoConfig.for_model(kind, vocab_size=64, pad_token_id=0, **{"num_hidden_layers": 2} | fields)
    shape = model_shape(json.loads(config.to_json_string()))
    return AutoModelForCausalLM.from_config(config, dtype=dtype).train(), shape


def on_meta(name):
    with torch.device("meta"):
        return model_and_shape(*PUBLISHED[name])


def forward_on_a_gpu(model, length):
    """One sequence, with the arguments that the learner gives a packed or a padded micro-batch."""
    with torch.device("meta"):
        arguments = {"input_ids": torch.zeros(1, length, dtype=torch.long), "position_ids": torch.arange(length)[None]}
        if use_packed_attention(model):
            arguments |= {"cu_seq_lens_q": torch.empty(2, dtype=torch.int32), "max_length_q": length}
        else:
            masks = torch.ones(1, 1, length, length, dtype=torch.bool), torch.ones(1, length, dtype=torch.bool)
            arguments["attention_mask"] = dict(zip(("full_attention", "linear_attention"), masks, strict=True))
    if model.config.model_type == "gemma2":  # without flash attention, the lengths are read
        arguments["cu_seq_lens_q"] = torch.tensor([0, length])
    with as_on_a_gpu():
        return model(**arguments, use_cache=False).logits


def assert_covers(planned, counted):
    assert 1 <= planned / counted <= MOST, f"the plan has {planned / counted:.4f} times the count of {counted:,.0f}"


def assert_covers_layers(shape, saved, *, tokens, **settings):
    planned = sorted(size for count, size in kept_by_kind(shape, **settings) for _ in range(count))
    for size, counted in zip(planned, sorted(saved), strict=True):
        assert_covers(size, counted / tokens)


def test_every_type_that_counts_as_measured_is_measured_here():
    assert {*MEASURED, *KINDS, "qwen3_5_moe"} == {*_FAMILIES, *_GATED_DELTA, *_WITH_IMAGES}


@pytest.mark.parametrize("dtype", [torch.bfloat16, torch.float32])
@pytest.mark.parametrize("kind", MEASURED)
def test_a_layer_on_a_cpu_keeps_what_the_plan_says(kind, dtype):
    model, shape = model_and_shape(kind, SMALL | MEASURED[kind], dtype)
    policy = TokenLogprobs(model)
    lengths = [150] if policy.takes_rows else [150, 149]
    with saved_by_layer(model) as saved:
        policy(collate_tokens([([5] * length, ()) for length in lengths]), without_head=True)
    assert not shape.details.unmeasured_factor
    assert_covers_layers(shape, saved, tokens=150 * len(lengths), value_bytes=dtype.itemsize, length=150, on_gpu=False)


GRANITE_4 = {"layer_types": ["attention"] * 2, "num_local_experts": 0, "num_experts_per_tok": 0}
GRANITE_4 |= {"shared_intermediate_size": 160, "position_embedding_type": "rope", "head_dim": 8}
LIKE_LLAMA = {"granitemoehybrid": GRANITE_4, "seed_oss": {}}


@pytest.mark.parametrize("dtype", [torch.bfloat16, torch.float32])
@pytest.mark.parametrize("kind", LIKE_LLAMA)
def test_another_family_with_llamas_layers_counts_as_measured(kind, dtype):
    model, shape = model_and_shape(kind, SMALL | LIKE_LLAMA[kind], dtype)
    switch_off_dropout(model)
    with saved_by_layer(model) as saved:
        TokenLogprobs(model)(collate_tokens([([5] * 150, ())]), without_head=True)
    assert not shape.details.unmeasured_factor
    assert_covers_layers(shape, saved, tokens=150, value_bytes=dtype.itemsize, length=150, on_gpu=False)


@pytest.mark.parametrize(
    "others", [{"layer_types": ["mamba", "attention"]}, {"num_local_experts": 4, "num_experts_per_tok": 2}]
)
def test_granite_4_with_other_layers_is_not_measured(others):
    assert model_and_shape("granitemoehybrid", SMALL | GRANITE_4 | others)[1].details.unmeasured_factor


@pytest.mark.parametrize("length", [1000, 4000, pytest.param(16_000, marks=pytest.mark.slow)])
@pytest.mark.parametrize("name", PUBLISHED)
def test_a_layer_on_a_gpu_keeps_and_computes_what_the_plan_says(name, length):
    model, shape = on_meta(name)
    with saved_by_layer(model) as saved, Work() as work:
        forward_on_a_gpu(model, length)
    assert_covers_layers(shape, saved, tokens=length, value_bytes=2, length=length)
    assert_covers(forward_operations(shape, length) + masked_operations(shape, length), work.operations / length)


@pytest.mark.parametrize("name", ["Qwen3-8B", "Gemma-3-4B", "Qwen3.5-4B"])
def test_a_layer_with_an_adapter_keeps_no_more(name):
    model, shape = on_meta(name)
    with torch.device("meta"):
        add_adapter(model, LoraSpec(rank=64))
    model.get_input_embeddings().requires_grad_()  # so that the first layer is like all others
    with saved_by_layer(model) as saved:
        forward_on_a_gpu(model, 1000)
    assert max(saved) / 1000 <= kept_per_token(shape, value_bytes=2, length=1000)


@pytest.mark.parametrize("name", ["Qwen3-8B", "Gemma-3-4B", "Qwen3-30B-A3B"])
def test_other_layers_than_linear_attention_move_bytes_in_proportion_to_the_length(name):
    model, _ = on_meta(name)
    per_token = []
    for length in (1000, 16_000):
        with Work() as work:
            forward_on_a_gpu(model, length).sum().backward()
        per_token.append(work.moved / length)
    assert per_token[1] <= per_token[0]


@pytest.mark.parametrize("name", ["Qwen3.5-2B", "Qwen3.5-4B"])
def test_the_peak_of_a_recomputed_layer_with_linear_attention_is_what_the_plan_says(name):
    model, shape = on_meta(name)
    layer = model.model.layers[0]
    inputs = torch.empty(15, 1000, shape.width, dtype=torch.bfloat16, device="meta", requires_grad=True)
    with Work([*layer.parameters()]) as work:
        layer(inputs, position_embeddings=None).sum().backward()
    assert_covers(kept_per_token(shape, value_bytes=2, length=1000) + backward_per_token(shape), work.peak / 15_000)


@pytest.mark.parametrize(("kind", "num_gpus"), [*((kind, 0) for kind in KINDS), ("gemma3", 1)])
def test_a_layer_that_reads_images_keeps_what_the_plan_says_and_the_encoder_nothing(tmp_path, kind, num_gpus):
    folder, limits = write_image_model(tmp_path / "model", kind), {"nvidia.com/gpu": num_gpus} if num_gpus else {}
    spec = JobSpec.model_validate(
        {
            "model": {"path": str(folder)},
            "dataset": {"path": str(write_rows(tmp_path, 4)), "imageField": "images"},
            "algorithm": {"promptsPerIteration": 4},
            "rollout": {"resources": {"limits": limits}},
        }
    )
    prompts = [prompt.token_ids for prompt in load_prompts(spec, load_tokenizer(spec.model))[0].prompts[:2]]
    model = load_pretrained(spec.model, str(folder), dtype=torch.bfloat16).train()
    policy = TokenLogprobs(model, vision=Vision(spec, model))
    responses = [np.full(length - len(prompt), 5, np.int32) for prompt, length in zip(prompts, (256, 255), strict=True)]
    batch = collate_sequences(
        [TokenSequence(prompt_token_ids=p, response_token_ids=r) for p, r in zip(prompts, responses, strict=True)]
    )
    encoder_needs_gradients = []
    for name, module in model.named_modules():
        if is_other_part(model, name) and isinstance(module, torch.nn.Linear):
            module.register_forward_hook(lambda _, __, output: encoder_needs_gradients.append(output.requires_grad))
    with saved_by_layer(model) as saved:
        policy(batch, without_head=True)
    assert set(encoder_needs_gradients) == {False}
    shape = model_shape(json.loads((folder / "config.json").read_text())).in_job(spec)
    assert shape.details.is_padded == (not policy.takes_rows)
    assert_covers_layers(shape, saved, tokens=512, value_bytes=2, length=256, on_gpu=False)


UNMEASURED = {
    "gpt2": {"num_key_value_heads": 8, "intermediate_size": 256},
    "gpt_neox": {},
    "glm4": {},
    "olmo2": {},
    "helium": {},
    "ernie4_5": {},
    "phi": {},
    "cohere2": {},
    "olmoe": {"num_experts": 4, "num_experts_per_tok": 2},
    "lfm2": {"layer_types": ["conv", "full_attention"]},
    "olmo_hybrid": SMALL_HYBRID,
}


@pytest.mark.parametrize("kind", UNMEASURED)
def test_a_layer_that_is_not_measured_gets_more_than_an_ordinary_one(kind):
    model, shape = model_and_shape(kind, SMALL | {"head_dim": 8} | UNMEASURED[kind])
    switch_off_dropout(model)
    with saved_by_layer(model) as saved:
        TokenLogprobs(model)(collate_tokens([([5] * 128, ())]), without_head=True)
    ordinary = kept_per_token(replace(shape, details=LayerDetails()), value_bytes=2, length=128)
    assert shape.needs_checkpointing
    assert kept_per_token(shape, value_bytes=2, length=128) >= max(2 * ordinary, max(saved) / 128)


@pytest.mark.parametrize("kind", ["mamba2", "bamba", "falcon_h1"])
def test_the_guess_for_a_state_space_layer_is_not_too_low_at_its_default_size(kind):
    with torch.device("meta"):
        model, shape = model_and_shape(kind, {"num_hidden_layers": 1})
    mixer = next(module for module in model.modules() if type(module).__name__.endswith("Mixer"))
    with Work([*mixer.parameters()]) as work:
        mixer(torch.empty(1, 4096, shape.width, dtype=torch.bfloat16, device="meta", requires_grad=True))
    assert kept_per_token(shape, value_bytes=2, length=4096) >= work.peak / 4096


def test_a_sequence_on_a_server_also_needs_the_state_of_its_linear_attention():
    model, shape = model_and_shape("qwen3_5_text", SMALL | SMALL_HYBRID, torch.float32)
    recurrent, full = model(torch.zeros(1, 10, dtype=torch.long), use_cache=True).past_key_values.layers
    limits = {"dataset": {"path": "d", "maxPromptTokens": 5}, "rollout": {"maxResponseTokens": 5}}
    planned = server_memory(JobSpec.model_validate({"model": {"path": "m"}} | limits), shape, 10**10).cache_per_sequence
    assert_covers(planned, full.keys.nbytes + full.values.nbytes + recurrent.recurrent_states[0].nbytes)


def test_a_measured_family_with_a_new_kind_of_layer_is_not_measured():
    config = AutoConfig.for_model("qwen3", num_hidden_layers=2).to_dict()
    assert model_shape(config | {"layer_types": ["full_attention", "sparse_attention"]}).details.unmeasured_factor == 4


def test_the_plan_for_cpus_counts_the_model_into_which_an_adapter_is_merged():
    shape = model_shape(AutoConfig.for_model("llama", num_hidden_layers=2).to_dict())
    jobs = [
        {"model": {"path": "m", "lora": {"export": form}}, "dataset": {"path": "d"}} for form in ("merged", "adapter")
    ]
    merged, apart = (estimate_on_cpus(JobSpec.model_validate(job), shape).needs.memory for job in jobs)
    assert merged - apart == pytest.approx(4 * shape.num_parameters, rel=0.05)
