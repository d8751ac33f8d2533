"""Keeps a pod's compiled kernels on the job's volume, so that the next attempt need not compile them again.

Extensions of torch are left out, because they are built for the node's processor.
"""

import os
import sys
from pathlib import Path

from gvm_api import env

_FOLDERS = {
    "VLLM_CACHE_ROOT": "vllm",
    "TRITON_HOME": "triton",
    "TORCHINDUCTOR_CACHE_DIR": "inductor",
    "FLASHINFER_WORKSPACE_BASE": "flashinfer",
    "CUDA_CACHE_PATH": "cuda",
}


def keep_caches(job_name: str, node_rank: int) -> None:
    """Set the variables of the compilers for this process and its children, unless the user has chosen a place."""
    if env.CACHE_DIR not in os.environ or "XDG_CACHE_HOME" in os.environ:
        return
    # Triton's cache is not safe for several nodes on a network file system.
    folder = Path(os.environ[env.CACHE_DIR], "compiled", job_name, str(node_rank))
    try:
        folder.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        print(f"no compiled kernels are kept in {folder}: {error}", file=sys.stderr)
        return
    for variable, name in _FOLDERS.items():
        os.environ.setdefault(variable, str(folder / name))
