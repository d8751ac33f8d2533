"""Creates the weight sync that a job asks for."""

import shutil
from hashlib import blake2b
from pathlib import Path

from gvm_api.env import LearnerEnv, weights_dir
from gvm_api.spec import WeightSyncSpec
from gvm_trainer.weight_sync.contract import WeightSync
from gvm_trainer.weight_sync.nccl import CudaEndpoint, NcclWeightSync
from gvm_trainer.weight_sync.staged import FilesystemWeightSync, HttpWeightSync


def weight_sync(spec: WeightSyncSpec, settings: LearnerEnv, *, mid_response: bool) -> WeightSync:
    """Create the backend named by `spec`. No job asks nccl to sync in `mid_response`.

    Raises:
        WeightSyncError: nccl was requested without a CUDA device or its library.
    """
    if spec.backend == "nccl":
        return NcclWeightSync(
            settings.rollout_urls,
            endpoint=CudaEndpoint(),
            timeout_seconds=spec.timeout_seconds,
        )
    if spec.backend == "filesystem":
        return FilesystemWeightSync(
            settings.rollout_urls,
            directory=settings.run_dir / "weights",
            timeout_seconds=spec.timeout_seconds,
            mid_response=mid_response,
        )
    return HttpWeightSync(
        settings.rollout_urls,
        directory=_own_directory(settings.run_dir),
        advertise_host=settings.weights_host,
        port=settings.weights_port,
        bind_host="127.0.0.1" if settings.weights_host == "127.0.0.1" else "",
        timeout_seconds=spec.timeout_seconds,
        mid_response=mid_response,
    )


def _own_directory(run_dir: Path) -> Path:
    """An empty directory for the shards of this run. What a killed learner left there is deleted.

    It is not in the run directory, which may be a slow shared volume.
    """
    name = blake2b(str(run_dir.absolute()).encode(), digest_size=8).hexdigest()
    directory = weights_dir() / f"gvm-weights-{name}"
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(mode=0o700)
    return directory
