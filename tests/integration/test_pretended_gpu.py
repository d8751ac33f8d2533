"""The learner's CUDA code on a pretended GPU, see `pretend_cuda`: DeepSpeed's CUDA accelerator, NCCL, flash attention.

Some cases run on one rank. The slow test takes all of them on two ranks, and compares with one rank on the CPU.
"""

import os
import subprocess
import sys
from pathlib import Path

import numpy as np
import pytest
import torch
from current_models import write_adapter, write_model
from image_models import write_image_model
from transformers import AutoConfig, AutoModelForCausalLM

from gvm_checks.plan.model_shape import model_shape
from gvm_checks.plan.traffic import bytes_between_ranks, bytes_through_host
from gvm_cli.run.ports import free_ports

PROGRAM = Path(__file__).with_name("pretended_gpu_program.py")
SMALL = {
    "vocab_size": 300,
    "hidden_size": 32,
    "intermediate_size": 64,
    "num_hidden_layers": 2,
    "num_attention_heads": 4,
    "num_key_value_heads": 2,
    "head_dim": 8,
    "initializer_range": 0.1,
}
MODELS = {
    "qwen2": {"tie_word_embeddings": True},
    "qwen3": {},
    "qwen3_moe": {"num_experts": 4, "num_experts_per_tok": 2, "moe_intermediate_size": 16},
}
WIDE = SMALL | {"model_type": "qwen3", "intermediate_size": 1024}
"""Has so many weights that its batches hardly count in the traffic."""
QUICK = ["zero2", "offload2", "offload2-resident", "once", "lora3", "zero3", "offload3", "zero3-inputs", "teacher3"]
ALL = [
    *QUICK,
    "once-offload",
    "zero3-tied",
    "lora2",
    "lora2-inputs",
    "teacher2",
    "experts3",
    "qwen3_5",
    "gemma3-merged",
    "gemma3-adapter",
    "images3",
    "images-lora2",
    "images-offload3",
]


def write_models(folder: Path) -> Path:
    for kind, overrides in MODELS.items():
        torch.manual_seed(0)
        config = AutoConfig.for_model(kind, **SMALL, **overrides)
        AutoModelForCausalLM.from_config(config, dtype=torch.bfloat16).save_pretrained(folder / kind)
    AutoModelForCausalLM.from_config(AutoConfig.for_model(**WIDE)).save_pretrained(folder / "wide")
    return folder


def run(device: str, folder: Path, names: list[str], *, num_ranks: int = 1) -> dict:
    support = str(PROGRAM.parents[1] / "support")
    paths = [support, str(PROGRAM.parents[2] / "examples/own_loss"), os.environ.get("PYTHONPATH", "")]
    variables = {"OMP_NUM_THREADS": "1", "PYTHONPATH": os.pathsep.join(paths)}
    variables |= {"RANK": "0", "LOCAL_RANK": "0", "WORLD_SIZE": "1", "CUDA_VISIBLE_DEVICES": ""}
    variables |= {"MASTER_ADDR": "127.0.0.1", "MASTER_PORT": str(free_ports(1)[0])}
    torchrun = ["-m", "torch.distributed.run", "--standalone", f"--nproc-per-node={num_ranks}"] * (num_ranks > 1)
    command = [sys.executable, *torchrun, str(PROGRAM), device, str(folder), *names]
    done = subprocess.run(
        command, env=os.environ | variables, capture_output=True, text=True, timeout=1800, check=False
    )
    assert done.returncode == 0, done.stderr[-6000:]
    return torch.load(folder / f"{device}.pt", weights_only=False)


def check(name: str, report: dict) -> None:
    first, *others = report["collectives"]
    assert report["device"] == "cuda"
    assert first
    assert all(each == first for each in others)
    assert (report["flash_attention"] > 0) == (name != "qwen3_5")  # its linear attention needs padding
    if name == "qwen3_5":  # its kernels are only installed for real GPUs
        (warning,) = report["warnings"]
        assert "fla-core is not installed" in warning
    else:
        assert report["warnings"] == []
    assert report["shared_flash_attention"] > 0 or name == "qwen3_5" or name.startswith("images")  # too long to share
    shared, separate = report["group_grad_norms"]
    assert shared == pytest.approx(separate, rel=0.02)
    assert all(0 < norm < np.inf for norm in (*report["grad_norms"], report["sft_grad_norm"]))
    assert report["grad_norms"][-1] == report["grad_norms"][-2], "the same update, before and after loading the state"
    if name == "zero2":  # the first engine of its process, so that no other one is freed meanwhile
        before, after = report["bytes"]
        assert after < 0.1 * before


@pytest.fixture(scope="module")
def quick(tmp_path_factory: pytest.TempPathFactory) -> dict:
    return run("cuda", write_models(tmp_path_factory.mktemp("pretended")), [*QUICK, "fault"])


@pytest.mark.parametrize("name", QUICK)
def test_the_engine_runs_on_a_gpu(quick: dict, name: str) -> None:
    check(name, quick[name])


def test_offloaded_activations_leave_the_gpu_and_give_the_same_gradients(quick: dict) -> None:
    kept, offloaded = quick["zero3"], quick["zero3-inputs"]
    assert (set(kept["layer_inputs"]), set(offloaded["layer_inputs"])) == ({True}, {False})
    assert offloaded["grad_norms"] == kept["grad_norms"], "also of the later updates, which follow from the first"
    assert np.array_equal(offloaded["norms"], kept["norms"])


def test_a_learner_with_an_offloaded_optimizer_takes_turns_without_changing_its_updates(quick: dict) -> None:
    before, after = quick["offload2"]["bytes"]
    largest_matrix = 2 * SMALL["vocab_size"] * SMALL["hidden_size"]  # DeepSpeed keeps a buffer for its gradient
    assert after < 1.1 * largest_matrix < 0.2 * before
    assert quick["offload2"]["grad_norms"] == quick["offload2-resident"]["grad_norms"]


def test_reducing_once_per_update_gives_the_same_updates_and_leaves_the_gpu(quick: dict) -> None:
    assert quick["once"]["grad_norms"] == pytest.approx(quick["offload2"]["grad_norms"], rel=1e-4)
    before, after = quick["once"]["bytes"]
    assert after < 0.1 * before


def test_tensors_that_are_left_on_the_cpu_are_caught(quick: dict) -> None:
    assert "Expected all tensors to be on the same device" in quick["fault"]


@pytest.fixture(scope="module")
def both(tmp_path_factory: pytest.TempPathFactory) -> tuple[dict, dict]:
    folder = write_models(tmp_path_factory.mktemp("pretended"))
    write_model(folder / "qwen3_5", "qwen3_5")
    for kind in ("qwen2_5_vl", "idefics3", "gemma3"):
        write_image_model(folder / f"images-{kind}", kind)
    write_adapter(folder / "adapter", AutoModelForCausalLM.from_pretrained(write_model(folder / "gemma3", "gemma3")))
    return run("cuda", folder, ALL, num_ranks=2), run("cpu", folder, ALL)


@pytest.mark.slow
@pytest.mark.parametrize("name", ALL)
def test_two_gpus_compute_what_one_cpu_does(both: tuple[dict, dict], name: str) -> None:
    on_gpus, on_cpu = (each[name] for each in both)
    check(name, on_gpus)
    assert on_gpus["weights"] == on_cpu["weights"]
    assert np.abs(np.concatenate(on_gpus["logprobs"]) - np.concatenate(on_cpu["logprobs"])).mean() < 0.01
    assert np.abs(on_gpus["features"] - on_cpu["features"]).mean() < 0.02 * np.abs(on_cpu["features"]).mean()
    assert on_gpus["norms"] == pytest.approx(on_cpu["norms"], rel=0.02)
    first, *later = on_cpu["grad_norms"]
    assert on_gpus["grad_norms"][0] == pytest.approx(first, rel=0.02)
    # After a step the weights differ by rounding, and a gradient of which most is clipped is little more than that.
    assert on_gpus["grad_norms"][1:] == pytest.approx(later, abs=0.05 * first)


@pytest.mark.slow
def test_two_gpus_move_the_planned_bytes(tmp_path: Path) -> None:
    """ZeRO 3 moves less than planned here, because it need not gather all of so small a model twice."""
    shape = model_shape(WIDE)
    for spec, counted in run("cuda", write_models(tmp_path), ["traffic"], num_ranks=2)["traffic"]:
        sent = counted["allreduce_"] + (counted["_allgather_base_"] + counted["_reduce_scatter_base_"]) / 2
        # gloo copies the result of a reduce-scatter, which looks like a copy from the host.
        copied = 2 * counted["host"] - counted["_reduce_scatter_base_"]
        is_exact = spec.learner.zero_stage == 2 and spec.model.dtype == "bfloat16"
        for planned, moved in ((bytes_between_ranks, sent), (bytes_through_host, copied)):
            batches = 0.1 * shape.num_parameters
            size = planned(spec, shape, tokens_trained=3 * 2 * 40)
            assert moved - batches <= size <= (1 if is_exact else 1.25) * moved, spec.learner


@pytest.mark.slow
def test_a_large_gradient_is_not_freed_while_it_is_being_reduced(tmp_path: Path) -> None:
    assert set(run("cuda", write_models(tmp_path), ["oversized"], num_ranks=2)["oversized"]) == {True}
