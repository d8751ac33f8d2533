"""A run directory with small checkpoints and its mirror, without a learner."""

import asyncio
from pathlib import Path
from typing import Any
from unittest import mock

from job_cases import job_with

from gvm_api.load import validate_job
from gvm_api.spec import AllocationSpec, GVMTrainingJob, ModelSpec
from gvm_api.wire import Snapshot
from gvm_host.model_fingerprint import describe_model
from gvm_operator.children.manifests import job_file
from gvm_runs.inputs import ModelInput, RunInputs
from gvm_trainer.checkpoints import Checkpoints, LoopState, write_final
from gvm_trainer.checkpoints.mirror.bucket import connect
from gvm_trainer.checkpoints.mirror.uploading import Uploader
from gvm_trainer.records.startup import Startup
from gvm_trainer.steps.starting_point import prepare


def inputs_of(job: GVMTrainingJob) -> RunInputs:
    """The record of a job. A model that does not exist has the last part of its path as its content."""

    def described(model: ModelSpec) -> ModelInput:
        if Path(model.path).is_dir():
            return describe_model(model)
        return ModelInput(
            path=model.path, base=model.path, is_on_hub=False, is_pinned=False, weights=Path(model.path).name
        )

    teacher = described(job.spec.teacher_model) if job.spec.teacher_model else None
    return RunInputs(
        working_directory="/", run_directory="run", model=described(job.spec.model), teacher=teacher, training=""
    )


class MirroredRun:
    """What a learner does with its run directory and the mirror."""

    def __init__(self, path: Path, mirror: dict[str, Any], changes: dict[str, Any] | None = None) -> None:
        self.path, self.job = path, validate_job(job_with({"spec/storage/mirror": mirror, **(changes or {})}))
        assert self.job.spec.storage.mirror is not None
        self.bucket = connect.__wrapped__(self.job.spec.storage.mirror)
        self.checkpoints = Checkpoints(path, keep_last=2, keep_best=True)
        self.troubles: list[str] = []
        self.uploader = Uploader(
            self.bucket, path, self.checkpoints, on_trouble=self.troubles.append, deadline_seconds=0
        )
        self.startup = Startup(self.job)
        (path / "plans").mkdir(parents=True, exist_ok=True)
        (path / "job.yaml").write_text(job_file(self.job))
        inputs_of(self.job).write(path)

    def train(self, iteration: int, *, best: int | None = None, weights: bytes = b"weights", data: str = "") -> None:
        """Write an iteration's records and its checkpoint."""

        def write(directory: Path) -> None:
            (directory / "state").mkdir()
            (directory / "state" / "weights").write_bytes(weights)

        (self.path / "plans" / f"{iteration:06}.json").write_text("{}")
        with (self.path / "metrics.jsonl").open("a") as file:
            file.write(f'{{"iteration": {iteration}}}\n')
        state = LoopState(
            **dict.fromkeys(("iteration", "step", "samples_total", "tokens_total", "elapsed_seconds"), iteration),
            best_iteration=best,
            metrics_line={"iteration": iteration},
            prompt_order={},
            data_checksum=data,
            allocator=Snapshot(allocation=AllocationSpec(), state={}),
        )
        self.checkpoints.save(state, write)

    def finish(self, model: bytes = b"model") -> None:
        """Write the trained model, and upload everything."""
        write_final(self.path, lambda directory: (directory / "model.safetensors").write_bytes(model))
        asyncio.run(self.uploader.finish())

    def restore(self) -> str:
        """Start as a learner does, with the newest checkpoint of the volume and the mirror."""
        with mock.patch(
            "gvm_trainer.steps.starting_point.connect", return_value=self.bucket
        ):  # its keys are only read once
            warning = asyncio.run(prepare(self.job, self.path, self.checkpoints, self.startup, inputs_of(self.job)))
        if (latest := self.checkpoints.latest()) is not None:
            self.checkpoints.prune(self.checkpoints.load(latest).best_iteration)
        return warning

    def upload(self) -> None:
        """One pass of the uploader."""
        asyncio.run(self.uploader._upload_pass())


def checkpoint_names(run_dir: Path) -> list[str]:
    """The checkpoints that have files."""
    return sorted({file.relative_to(run_dir).parts[1] for file in run_dir.glob("checkpoints/**/*") if file.is_file()})
