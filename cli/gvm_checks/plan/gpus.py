"""The GPUs that `--gpu` accepts."""

from gvm_api.gpu_time.gpus import GB as GB
from gvm_api.gpu_time.gpus import GPUS as GPUS
from gvm_api.gpu_time.gpus import Gpu as Gpu

DEFAULT_GPU = "A100-80"
GPUS_PER_NODE = 8


def gpu_named(name: str, *, source: str = "--gpu") -> str:
    """The spelling of a name in the table. `source` says where the name was given.

    Raises:
        ValueError: the GPU is not in the table.
    """
    wanted = name.upper().replace(" ", "-").replace("_", "-").removesuffix("GB")
    if wanted not in GPUS:
        raise ValueError(f"{source} {name!r} is not known; give one of {', '.join(GPUS)}")
    return wanted
