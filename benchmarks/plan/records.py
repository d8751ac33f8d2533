"""Published runs on GPUs, from records.csv, and the job of ours that does the same work as each.

A row has a run's settings, its mean lengths, and the seconds of its stages: medians, if its source has several steps.
`notes` says what the source does not state and was assumed. Rows without `sampling_s` only train, and rows without
`update_s` only sample.
"""

import csv
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from tests.support.job_files import with_fixed_defaults
from tests.support.public_configs import CONFIGS

from gvm_api.cost import Prices
from gvm_api.gpu_time.gpus import GB, GPUS, Gpu
from gvm_api.load import validate_job
from gvm_api.spec import JobSpec
from gvm_checks.plan.model_shape import ModelShape, model_shape

_CARDS = GPUS | {
    "RTX-4080": Gpu(memory=16 * GB, bandwidth=717e9, bfloat16=97e12, float32=49e12),
    "RTX-A6000": Gpu(memory=48 * GB, bandwidth=768e9, bfloat16=155e12, float32=39e12),
}


@dataclass(frozen=True)
class Record:
    """One row."""

    row: dict[str, str]

    def number(self, column: str, otherwise: float = 0) -> float:
        """A column's value, or `otherwise` if it is empty."""
        return float(self.row[column] or otherwise)

    def count(self, column: str, otherwise: int = 0) -> int:
        """Likewise for a whole number."""
        return int(self.row[column] or otherwise)

    @property
    def source(self) -> str:
        """Who published it. Runs of one source share their software and their hardware."""
        return self.row["source"]

    @property
    def gpu(self) -> Gpu:
        """The data sheet of its GPUs."""
        return _CARDS[self.row["gpu"]]

    @cached_property
    def shape(self) -> ModelShape:
        """Its model's sizes."""
        return model_shape(CONFIGS[self.row["model"]])

    @property
    def has_graphs(self) -> bool:
        """Whether its servers used CUDA graphs, as ours do."""
        return self.row["cuda_graphs"] == "1"

    @property
    def sampling_seconds(self) -> float:
        """Prefill and decoding, until the last response has ended."""
        return self.number("sampling_s")

    @property
    def training_seconds(self) -> float:
        """The update and the reference pass. We take the old log-probabilities from the servers."""
        return self.number("update_s") + self.number("reference_s")

    @property
    def prices(self) -> Prices | None:
        """What it really paid. `prefilled` is its pass for the old log-probabilities, or 0 if that was not timed."""
        if not (self.sampling_seconds and self.training_seconds):
            return None
        response = self.number("response_mean")
        generated = self.sampling_seconds * self.count("gpus_sampling") / response
        per_second = self.count("gpus_training") / (self.number("prompt_mean") + response) / generated
        return Prices(prefilled=self.number("old_logprob_s") * per_second, trained=self.training_seconds * per_second)

    @cached_property
    def spec(self) -> JobSpec:
        """The job with the run's GPUs and batch. FSDP counts as ZeRO 3, and Megatron as ZeRO 1."""
        server_gpus, learner_gpus = self.count("tensor_parallel", 1), self.count("gpus_training", 1)
        per_node, group_size = min(8, learner_gpus), self.count("group_size")
        stage = {"Megatron": 1, "DeepSpeed ZeRO 2": 2}.get(self.row["trainer"], 3 if learner_gpus > 1 else 1)
        memory: dict[str, float] = {"gpu-memory-utilization": self.number("gpu_memory_utilization", 0.9)}
        if self.row["cache_gb"]:
            memory = {"kv-cache-memory-bytes": round(self.number("cache_gb") * GB)}
        rank, longest = self.count("lora_rank"), self.count("max_prompt") + self.count("max_response")
        spec = {
            "model": {"path": self.row["model"], **({"lora": {"rank": rank}} if rank else {})},
            "dataset": {"path": "org/data", "maxPromptTokens": self.count("max_prompt")},
            "algorithm": {
                "name": "grpo" if group_size > 1 else "raftpp",
                "promptsPerIteration": self.count("samples") // group_size,
                "updatesPerIteration": self.count("updates"),
                "klCoefficient": 0.001 * self.count("kl"),
            },
            "allocation": {"policy": "uniform", "samplesPerPrompt": group_size},
            "rollout": {
                "replicas": self.count("gpus_sampling", 1) // server_gpus,
                "maxResponseTokens": self.count("max_response"),
                "concurrency": self.count("max_num_seqs", 256),
                "engineArgs": memory,
                "resources": {"limits": {"nvidia.com/gpu": server_gpus}},
            },
            "learner": {
                "replicas": learner_gpus // per_node,
                "processesPerNode": per_node,
                "zeroStage": stage,
                "gradientCheckpointing": bool(self.count("checkpointing")),
                "microBatchTokens": max(self.count("micro_batch_tokens"), longest),
                "resources": {"limits": {"nvidia.com/gpu": per_node}},
            },
            "storage": {"accessModes": ["ReadWriteMany"]},
        }
        header = {"apiVersion": "gvm.rlhflow.dev/v1alpha1", "kind": "GVMTrainingJob", "metadata": {"name": "record"}}
        return validate_job({**header, "spec": with_fixed_defaults(spec)}).spec


def read_records() -> list[Record]:
    with Path(__file__).with_name("records.csv").open(encoding="utf-8") as file:
        return [Record(row) for row in csv.DictReader(file)]
