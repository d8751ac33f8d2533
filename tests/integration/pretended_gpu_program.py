"""Takes the engine through its methods: pretended_gpu_program.py cuda|cpu FOLDER CASE…, with torchrun's variables.

It reads the models in FOLDER, and writes what each case gave to FOLDER/cuda.pt or FOLDER/cpu.pt.
"""

import sys

import pretend_cuda

if sys.argv[1] == "cuda":
    pretend_cuda.install()

import gc
import io
import random
from dataclasses import replace
from pathlib import Path
from unittest import mock

import numpy as np
import PIL.Image
import torch
import torch.distributed as dist
from deepspeed.accelerator import cuda_accelerator
from listed_weights import ListedWeights
from torch.multiprocessing.reductions import StorageWeakRef
from transformers.modeling_layers import GradientCheckpointingLayer

from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.samples import TrainingSample
from gvm_tasks.images.image import Image
from gvm_tasks.images.processor import ImageProcessor
from gvm_trainer.engine.engine import Engine
from gvm_trainer.engine.gang import Gang
from gvm_trainer.engine.sketches import HeadSketch
from gvm_trainer.factory.engine import build_engine
from gvm_trainer.weight_sync.fingerprints import Fingerprinted
from gvm_trainer.weight_sync.shards import Staging, write_shards

ZERO_3 = {"stage3_param_persistence_threshold": 100, "stage3_max_reuse_distance": 0, "stage3_prefetch_bucket_size": 300}
"""Limits with which so small a model is fetched and released like a large one."""
STAGE_3, LORA = {"zeroStage": 3}, {"lora": {"rank": 4}}
INPUTS = {"offloadActivations": True}
ONCE = {"reduceOncePerUpdate": True, "processesPerNode": 2}
IMAGES = {"imageField": "image"}
GSPO = {"loss": "gspo", "oldLogprobs": "learner", "maskMismatchAbove": 1.0}
TAUGHT = {"algorithm": {"teacher": {"path": f"{sys.argv[2]}/qwen2"}}, "allocation": {"policy": "uniform"}}
CASES = {
    "zero2": ("qwen2", {"algorithm": {"baseline": "weighted"}, "rollout": {"temperature": 0.7}}),
    "zero3": ("qwen3", {"learner": STAGE_3, "algorithm": {"loss": "cispo", "baseline": "weighted"}}),
    "zero3-inputs": ("qwen3", {"learner": STAGE_3 | INPUTS, "algorithm": {"loss": "cispo", "baseline": "weighted"}}),
    "lora2-inputs": ("qwen3", {"model": LORA, "learner": INPUTS}),
    "zero3-tied": ("qwen2", {"learner": STAGE_3, "algorithm": {"baseline": "weighted"}}),
    "lora2": ("qwen3", {"model": LORA}),
    "lora3": ("qwen3", {"model": LORA, "learner": STAGE_3, "algorithm": GSPO}),
    "teacher2": ("qwen3", TAUGHT),
    "teacher3": (
        "qwen3",
        TAUGHT | {"learner": STAGE_3, "algorithm": TAUGHT["algorithm"] | {"loss": "objectives:cispo"}},
    ),
    "offload2": ("qwen2", {"learner": {"offload": "optimizer"}}),
    "offload2-resident": ("qwen2", {"learner": {"offload": "optimizer"}}),
    "once": ("qwen2", {"learner": ONCE}),
    "once-offload": ("qwen2", {"learner": ONCE | {"offload": "optimizer"}}),
    "offload3": ("qwen3", {"learner": STAGE_3 | {"offload": "all"}}),
    "experts3": ("qwen3_moe", {"learner": STAGE_3}),
    "qwen3_5": ("qwen3_5", {"learner": STAGE_3}),
    "gemma3-merged": ("adapter", {"learner": STAGE_3}),
    "gemma3-adapter": ("adapter", {"model": LORA}),
    "images3": ("images-qwen2_5_vl", {"learner": STAGE_3, "dataset": IMAGES}),
    "images-lora2": ("images-idefics3", {"model": LORA, "dataset": IMAGES}),
    "images-offload3": ("images-gemma3", {"learner": STAGE_3 | {"offload": "all"}, "dataset": IMAGES}),
}
"""The model's folder, and changes to the job."""


def spec(folder: Path, name: str) -> JobSpec:
    model, changes = CASES[name]
    deepspeed = {"zero_optimization": ZERO_3 | {"reduce_bucket_size": 100_000}}
    sections = {
        "model": {"path": str(folder / model), "dtype": "bfloat16"},
        "dataset": {"path": "unused", "maxPromptTokens": 8},
        "algorithm": {"name": "grpo", "promptsPerIteration": 8, "updatesPerIteration": 4, "klCoefficient": 0.1},
        "allocation": {
            "policy": "gvm_auto",
            "gradNorm": {"parameters": "adapter" if "model" in changes else "embeddings"},
        },
        "rollout": {"maxResponseTokens": 32},
        "learner": {
            "microBatchTokens": 48,
            "learningRate": 1e-3,
            "gradientCheckpointing": True,
            "deepspeed": deepspeed,
        },
    }
    return JobSpec.model_validate({key: values | changes.get(key, {}) for key, values in sections.items()})


def prompt(job: JobSpec, number: int, token_ids: list[int]) -> tuple[int, ...]:
    """With images, two of the five prompts have one, so that some micro-batches have none."""
    if not job.has_images or number % 3:
        return tuple(token_ids)
    processor = ImageProcessor(job.model, job.model.path)
    PIL.Image.new("RGB", (96, 64), (80 * number, 200, 0)).save(file := io.BytesIO(), "PNG")
    image = Image.of(file.getvalue(), max_pixels=2**20)
    placeholders = [processor.config.image_token_id] * processor.num_features(image)
    return processor.with_images([*token_ids[:2], *placeholders, *token_ids[2:]], [image])


def samples(job: JobSpec) -> list[TrainingSample]:
    """Every third one has tokens without a loss, as the results of tools are."""
    draw = random.Random(0)
    return [
        TrainingSample(
            key=(str(number), "main", 0),
            prompt_token_ids=prompt(job, number, draw.choices(range(3, 300), k=5)),
            response_token_ids=np.array(draw.choices(range(3, 300), k=length), np.int32),
            loss_mask=np.arange(length) % 4 != 1 if number % 3 == 2 else None,
            old_logprobs=np.full(length, -5.7, np.float32),
            rollout_logprobs=np.full(length, -5.7, np.float32),
            advantages=np.full(length, 1.0 if number % 4 else -1.0),
            weight=0.01,
        )
        for number, length in enumerate((7, 19, 12, 3, 16))
    ]


def case(folder: Path, name: str, gang: Gang) -> dict:
    """Figures that do not depend on the device, and what happened on it."""
    job, out, held = spec(folder, name), folder / sys.argv[1] / name, pretend_cuda.gpu_bytes()
    engine, batch = build_engine(job, gang), samples(job)
    pretend_cuda.COUNTS.clear()  # the engine has tried the kernel
    report = {"device": gang.device.type, "logprobs": [each.logprobs for each in engine.score(batch, None, False)[0]]}
    report["features"] = engine.prompt_features([each.prompt_token_ids for each in batch])
    report["norms"] = engine.score(batch, np.ones((len(batch), 2)), True)[1]
    report["layer_inputs"] = watch_layer_inputs(engine)
    updates = [engine.update(batch), engine.update(batch[:1])]  # in the second, a rank has no sample
    report["weights"] = sync(engine, out / "shards")
    if job.learner.zero_stage == 2 and not name.endswith("resident"):  # as with rollout.colocate
        gc.collect()
        report["bytes"] = [pretend_cuda.gpu_bytes() - held]
        engine.leave_gpu()
        gc.collect()
        report["bytes"].append(pretend_cuda.gpu_bytes() - held)
        engine.take_gpu()
    engine.save_state(str(out)).result()
    engine.save_model(str(out / "model"))
    updates.append(engine.update(batch))
    engine.load_state(str(out))
    updates.append(engine.update(batch))
    report["grad_norms"] = [update.grad_norm for update in updates]
    group = [replace(sample, prompt_token_ids=prompt(job, 0, list(range(3, 23)))) for sample in batch]
    report["warnings"], report["group_grad_norms"] = list(map(str, engine.warnings)), []
    for shares in (engine.shares_prefixes, False):
        engine.load_state(str(out))
        engine.shares_prefixes = shares
        report["group_grad_norms"].append(engine.update(group).grad_norm)
    _, report["sft_grad_norm"] = engine.sft_update(batch, job.learner.learning_rate)
    report["shared_flash_attention"] = pretend_cuda.COUNTS["flash attention with longer keys, backward"]
    report["collectives"] = [None] * gang.size
    dist.all_gather_object(report["collectives"], pretend_cuda.COLLECTIVES, group=gang.control)
    report["flash_attention"] = pretend_cuda.COUNTS["flash attention, backward"]
    pretend_cuda.COLLECTIVES.clear()
    pretend_cuda.COUNTS.clear()
    return report


def watch_layer_inputs(engine: Engine) -> list[bool]:
    """A list that says after each forward pass whether the last layer's input is still on the device."""
    decoder, inputs, are_kept = engine.policy.decoder, [], []
    last = [module for module in decoder.modules() if isinstance(module, GradientCheckpointingLayer)][-1]
    last.register_forward_pre_hook(lambda _, given: inputs.append(StorageWeakRef(given[0].untyped_storage())))
    decoder.register_forward_hook(lambda *_: are_kept.append(not inputs[-1].expired()))
    return are_kept


def sync(engine: Engine, folder: Path) -> list[str]:
    """The names of the weights that the servers would get."""
    if not engine.gang.is_leader:
        engine.follow_weights(True)
        return []
    noted = Fingerprinted(ListedWeights([]), {})
    write_shards(folder, noted._record(engine.each_weight(True)), staging=Staging(1 << 20))
    return list(noted.fingerprints)


def traffic(folder: Path, gang: Gang) -> list[tuple[JobSpec, dict[str, int]]]:
    """Each way to train a model, with the bytes that a rank moved in an update of three micro-batches."""
    counted, stages = [], ({}, ONCE, STAGE_3)
    learners = [stage | {"offload": offload} for stage in stages for offload in ("none", "optimizer")]
    jobs = [("bfloat16", learner) for learner in (*learners, STAGE_3 | {"offload": "all"})]
    for dtype, learner in (*jobs, ("float32", {"offload": "optimizer"}), ("float32", ONCE | {"offload": "optimizer"})):
        fields = spec(folder, "offload2").model_dump(by_alias=True, exclude_unset=True)
        fields["model"] = {"path": str(folder / "wide"), "dtype": dtype}
        fields["algorithm"] |= {"klCoefficient": 0, "updatesPerIteration": 1}
        fields["algorithm"]["baseline"] = "group"  # the constant matrices of sketches would outweigh so small a model
        fields["learner"] |= {"processesPerNode": gang.size, "offload": "none", "microBatchTokens": 40, **learner}
        job = JobSpec.model_validate(fields)
        engine, longest = build_engine(job, gang), samples(job)[1]  # no two fit in a micro-batch
        batch = [longest] * 3 * gang.size
        engine.update(batch)  # ZeRO 3 needs more than one micro-batch to learn the order of the weights
        pretend_cuda.TRAFFIC.clear()
        engine.update(batch)
        counted.append((job, pretend_cuda.TRAFFIC.copy()))
        del engine
        gc.collect()
    return counted


def oversized_gradients(folder: Path, gang: Gang) -> list[bool]:
    """For each gradient that exceeds the bucket, whether its memory is reserved for the stream that reduces it."""
    fields, bucket = spec(folder, "zero2").model_dump(by_alias=True, exclude_unset=True), 8000
    fields["model"]["path"] = str(folder / "qwen3")  # its head is not tied
    fields["learner"]["deepspeed"] = {"zero_optimization": {"reduce_bucket_size": bucket}}
    job = JobSpec.model_validate(fields)
    engine, recorded = build_engine(job, gang), []
    zero = engine.engine.optimizer
    with (
        mock.patch.object(torch.Tensor, "record_stream", lambda *arguments: recorded.append(arguments)),
        mock.patch.object(zero, "average_tensor", wraps=zero.average_tensor) as reduce,
    ):
        engine.update(samples(job))
    reserved = {id(tensor) for tensor, stream in recorded if stream is zero.reduction_stream}
    return [id(call.args[0]) in reserved for call in reduce.call_args_list if call.args[0].numel() > bucket]


def planted_fault(folder: Path, gang: Gang) -> str:
    """The error if the maps of the sketches are left on the CPU."""
    job = spec(folder, "zero2")
    with mock.patch("gvm_trainer.engine.engine.HeadSketch", lambda **given: HeadSketch(**given | {"device": "cpu"})):
        engine = build_engine(job, gang)
    try:
        engine.update(samples(job))
    except RuntimeError as error:
        return str(error)
    return "no error"


def main(device: str, folder: Path, names: list[str]) -> None:
    gc.freeze()  # DeepSpeed collects garbage often, and would look at all modules each time
    gang, results = Gang(collective_timeout_seconds=600.0), {}
    cuda_accelerator.pynvml = mock.Mock(**{"nvmlDeviceGetMemoryInfo.side_effect": PermissionError("as on a MIG slice")})
    for name in names:
        special = {"fault": planted_fault, "traffic": traffic, "oversized": oversized_gradients}.get(name)
        results[name] = special(folder, gang) if special else case(folder, name, gang)
        gc.collect()  # one engine at a time: sharded loading is a switch of the whole process
    if gang.is_leader:
        torch.save(results, folder / f"{device}.pt")
    gang.close()


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]), sys.argv[3:])
