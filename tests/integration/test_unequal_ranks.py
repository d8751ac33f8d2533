"""Whatever one rank does on its own, two ranks get the gradient of one eager process.

Cases: an empty share, shared prefixes, an image, a constrained turn, recomputation, an unused expert, module or
adapter, and compiling that fails or meets many cases, each on the ZeRO stages on which a rank can differ in that way.
"""

import os
import subprocess
from pathlib import Path

import pytest
import torch
from image_models import write_image_model
from transformers import AutoConfig, AutoModelForCausalLM
from warm_python import warm_python

PROGRAM = Path(__file__).with_name("unequal_ranks_program.py")
SIZES = {"vocab_size": 100, "hidden_size": 32, "intermediate_size": 48, "num_hidden_layers": 2, "head_dim": 8}
HEADS = {"num_attention_heads": 4, "num_key_value_heads": 2}
MODELS = {
    "qwen3": ("qwen3", {}),
    "qwen3_moe": ("qwen3_moe", {"num_experts": 4, "num_experts_per_tok": 2, "moe_intermediate_size": 16}),
    "gemma3": ("gemma3_text", {"sliding_window": 40, "layer_types": ["sliding_attention", "full_attention"]}),
}
BELOW_3 = ["0", "1", "1-overlap", "2", "2-bfloat16", "once-bfloat16", "offload-bfloat16"]
BOTH, NEITHER = [True, True], [False, False]
COMPILED = {
    "compiled_constraint": [BOTH, BOTH],
    "failure_at_start": [NEITHER],
    "later_failure": [BOTH, NEITHER, NEITHER],
    "later_failure_of_backward": [BOTH, NEITHER, NEITHER],
    "many_cases": [BOTH] * 4,
    "too_many_cases": [BOTH, NEITHER, NEITHER],
}
"""Whether the two ranks compile after each update."""


def cases(events, shardings):
    return [f"{event}/{sharding}" for event in events for sharding in shardings]


def write_models(folder):
    for name, (kind, options) in MODELS.items():
        torch.manual_seed(0)
        config = AutoConfig.for_model(kind, **SIZES, **HEADS, **options, initializer_range=0.1)
        AutoModelForCausalLM.from_config(config).save_pretrained(folder / name)
    write_image_model(folder / "gemma3_images", "gemma3")


def results(folder, num_ranks, names):
    command = [*warm_python(), "-m", "torch.distributed.run", "--standalone", f"--nproc-per-node={num_ranks}"]
    support = PROGRAM.parents[1] / "support"
    environment = os.environ | {"OMP_NUM_THREADS": "1", "PYTHONPATH": str(support)}
    environment.pop("TORCH_COMPILE_DISABLE", None)
    done = subprocess.run(
        [*command, PROGRAM, folder, *names], env=environment, capture_output=True, text=True, timeout=900, check=False
    )
    assert done.returncode == 0, done.stderr[-6000:]
    return torch.load(folder / f"{num_ranks}.pt")


@pytest.mark.parametrize(
    "names",
    [
        pytest.param(
            ["later_failure/2", "failure_at_start/2", *cases(["unused_module"], ["2", "once-bfloat16", "3"])],
            id="typical",
        ),
        pytest.param(
            [
                *cases(
                    ["shares", "experts", "image", "constraint", "unused_module", "unused_adapter"], [*BELOW_3, "3"]
                ),
                *cases(["recomputation"], BELOW_3),
            ],
            id="eager",
            marks=pytest.mark.slow,
        ),
        pytest.param(
            [*cases(COMPILED, ["2-bfloat16"]), *cases(["later_failure"], ["0", "1-overlap", "once-bfloat16"])],
            id="compiled",
            marks=pytest.mark.slow,
        ),
    ],
)
def test_two_unequal_ranks_get_the_gradient_of_one_process(tmp_path, names):
    write_models(tmp_path)
    two, one = results(tmp_path, 2, names), results(tmp_path, 1, names)
    for name in names:
        event, sharding = name.split("/")
        if event.startswith("unused") and sharding == "3":
            assert two[name]["refusal"].startswith("spec.learner.zeroStage: 3")
            assert "gradients" in one[name]
            continue
        tolerance = 0.03 if sharding.endswith("bfloat16") else 1e-4
        for found, expected in zip(two[name]["gradients"], one[name]["gradients"], strict=True):
            assert (found - expected).norm() < tolerance * expected.norm(), name
        if event in COMPILED:
            assert two[name]["compiled"] == COMPILED[event], name
        assert len(two[name]["warnings"]) == (event == "failure_at_start"), two[name]["warnings"]
