"""Syncs adapters through the methods of vLLM's worker for GPUs, on a CPU, and prints what each sync has left in use.

The worker's and the runner's methods, the LoRA manager and our engine are the real ones.
"""

import json
import sys
from contextlib import ExitStack
from pathlib import Path
from unittest.mock import patch

import torch
import vllm.v1.worker.cpu.shm  # noqa: F401  # stands in for the calls that need CUDA
from vllm.config import set_current_vllm_config
from vllm.distributed import ensure_model_parallel_initialized, init_distributed_environment
from vllm.engine.arg_utils import EngineArgs
from vllm.model_executor.model_loader import get_model
from vllm.platforms import current_platform
from vllm.v1.worker.gpu.model_runner import GPUModelRunner
from vllm.v1.worker.gpu_worker import Worker

from gvm_trainer.weight_sync.shards import Staging, write_shards
from gvm_vllm import engines, served_adapter
from gvm_vllm.fingerprints import fingerprint
from gvm_vllm.fingerprints_endpoint import of_worker
from gvm_vllm.plugin import register

FOLDER, CPU = Path(sys.argv[1]), torch.device("cpu")
LAYER = "model.layers.0.mlp"
SHAPES = {"down_proj": (384, 128), "up_proj": (128, 384)}
"""Inputs and outputs. vLLM fuses the second layer with another, which has no adapter here."""


def new_worker(config):
    runner = GPUModelRunner.__new__(GPUModelRunner)
    vars(runner).update(vllm_config=config, lora_config=config.lora_config, speculator=None)
    runner.model = runner.load_lora_model(get_model(vllm_config=config), config, CPU)
    worker = Worker.__new__(Worker)
    vars(worker).update(
        vllm_config=config,
        model_config=config.model_config,
        parallel_config=config.parallel_config,
        model_runner=runner,
        weight_transfer_engine=engines.FilesystemWeightEngine(None, config, CPU, runner.model),
        _weight_update_active=False,
        _incomplete_weight_updates=set(),
        _kv_cache_reclaimable=False,
        _weight_update_kv_cache_loan=ExitStack(),
    )
    return worker


def sync(worker, version):
    """Returns the version with which a step then computes, and whether the fingerprints are those that were sent."""
    adapter = {}
    for name, (inputs, outputs) in SHAPES.items():
        adapter[f"{LAYER}.{name}.lora_A"] = torch.rand(8, inputs)
        adapter[f"{LAYER}.{name}.lora_B"] = version + torch.rand(outputs, 8) / 4
    shards = write_shards(FOLDER / str(version), adapter.items(), staging=Staging(2**24))
    worker.init_weight_transfer_engine({"directory": str(FOLDER)})
    worker.start_weight_update()
    worker.update_weights({"stage": "fetch", "shards": [s.announce(f"{version}/{s.path.name}") for s in shards]})
    worker.update_weights({"stage": "load"})
    worker.finish_weight_update()
    agrees = of_worker(worker)["adapter"] == {name: fingerprint(matrix) for name, matrix in adapter.items()}
    request = served_adapter._request("policy")
    worker.model_runner._set_active_loras((request.lora_int_id,), (request.lora_int_id,), {request})
    return int(worker.get_model().get_submodule(f"{LAYER}.down_proj").lora_b_stacked[0].max()), agrees


def main():
    register()
    arguments = EngineArgs(
        model="examples/arithmetic/policy", dtype="bfloat16", enforce_eager=True, enable_lora=True, max_lora_rank=8
    )
    with patch.object(type(current_platform), "check_and_update_config"):  # it sets up the kernels for CPUs
        config = arguments.create_engine_config()
    torch.manual_seed(0)
    with set_current_vllm_config(config), torch.no_grad():
        init_distributed_environment(1, 0, f"file://{FOLDER}/store", 0, "gloo")
        ensure_model_parallel_initialized(1, 1)
        worker = new_worker(config)
        results = [sync(worker, version) for version in range(3)]
        with patch.object(worker.get_model().lora_manager, "remove_all_adapters"):
            results.append(sync(worker, 3))
    (FOLDER / "results.json").write_text(json.dumps(results))


if __name__ == "__main__":
    main()
