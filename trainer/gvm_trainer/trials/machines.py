"""The doctor's verdicts on what learner and servers run on. Pure."""

import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Self

from gvm_api.spec import JobSpec
from gvm_api.trial import Check
from gvm_api.wording import counted
from gvm_trainer.process.hardware import RankFacts

_NCCL = re.compile(r"nvidia-nccl-cu\d+")
_SLOWEST_LINK = 5e9
"""Bytes per second. An all-reduce between GPUs that is slower runs over sockets, or over slow PCIe."""
_USE_CUDA = "use a CUDA image (docs/container-images.md), or gvm setup --device cuda; check the driver with nvidia-smi"


@dataclass(frozen=True, kw_only=True, slots=True)
class ServerFacts:
    """What one server says about itself."""

    gpus: tuple[str, ...]
    """Empty if torch cannot use any."""
    driver: str
    versions: dict[str, str]

    @classmethod
    def of(cls, environment: Mapping[str, Any], *, vllm_version: str) -> Self:
        """Read the facts from `system_env` in the answer of vLLM's /server_info."""
        packages = dict(re.findall(r"^([\w.-]+)(?:==|\s+)(\d\S*)", environment.get("pip_packages") or "", re.MULTILINE))
        gpus = re.findall(r"GPU \d+: (.+)", environment.get("nvidia_gpu_models") or "")
        kept = {name: version for name, version in packages.items() if name == "transformers" or _NCCL.fullmatch(name)}
        return cls(
            gpus=(tuple(gpus) or ("GPU",)) if environment.get("is_cuda_available") == "True" else (),
            driver=environment.get("nvidia_driver_version") or "",
            versions={"vllm": vllm_version, "torch": environment["torch_version"], **kept},
        )


def learner_gpus(spec: JobSpec, ranks: Sequence[RankFacts]) -> Check:
    """Whether every rank has a GPU if the job requests them."""
    where = f"{counted(len(ranks), 'rank')} on {counted(len({rank.host for rank in ranks}), 'machine')}"
    devices = _devices((rank.gpu, rank.driver) for rank in ranks)
    check = Check(name="learner's GPUs", found=f"{where}: {devices}")
    if spec.learner.resources.num_gpus and not all(rank.gpu for rank in ranks):
        return check.failed(f"the job requests GPUs, but torch cannot use them; {_USE_CUDA}")
    if len({rank.gpu for rank in ranks}) > 1:
        return check.warned("all ranks wait for the slowest GPU; choose one kind with learner.nodeSelector")
    return check


def server_gpus(spec: JobSpec, servers: Sequence[ServerFacts]) -> Check:
    """Whether every server has GPUs if the job requests them."""
    devices = _devices((server.gpus[0] if server.gpus else "", server.driver) for server in servers)
    check = Check(name="servers' GPUs", found=f"{counted(len(servers), 'server')}: {devices}")
    if spec.rollout.resources.num_gpus and not all(server.gpus for server in servers):
        return check.failed(f"the job requests GPUs, but vLLM cannot use them; {_USE_CUDA}")
    if len(servers) < spec.rollout.replicas:
        return check.warned(f"rollout.replicas is {spec.rollout.replicas}; the others are slow to start, or lack nodes")
    return check


def versions(spec: JobSpec, ranks: Sequence[RankFacts], servers: Sequence[ServerFacts]) -> Check:
    """Whether the libraries of all processes fit together."""
    sides = {"learner": [rank.versions for rank in ranks], "servers": [server.versions for server in servers]}
    listed = {side: dict.fromkeys(map(_format_versions, processes)) for side, processes in sides.items()}
    check = Check(name="versions", found="\n".join(f"{side}: {text}" for side in sides for text in listed[side]))
    nccl = {
        packages[name] for side in sides.values() for packages in side for name in packages if _NCCL.fullmatch(name)
    }
    if spec.weight_sync.backend == "nccl" and len(nccl) > 1:
        return check.failed(
            "NCCL connects equal versions only; install one in both images, or weightSync.backend: http"
        )
    if any(len(variants) > 1 for variants in listed.values()):
        return check.warned("nodes have different images under one tag; name the image by its digest")
    return check


def all_reduce(ranks: Sequence[RankFacts]) -> Check:
    """Whether the ranks reach each other, and at the speed of a GPU's link."""
    if len(ranks) == 1:
        return Check(name="all-reduce", found="not needed with a single rank")
    speed = min(rank.bytes_per_second for rank in ranks)
    check = Check(name="all-reduce", found=f"{speed / 1e9:.3g} GB/s between {len(ranks)} ranks")
    if not all(rank.is_sum_right for rank in ranks):
        return check.failed(
            "the sum is wrong; test the nodes with nccl-tests, and try NCCL_P2P_DISABLE=1 in learner.env"
        )
    if ranks[0].gpu and speed < _SLOWEST_LINK:
        return check.warned(
            "too slow for NVLink or InfiniBand; set NCCL_DEBUG=INFO in learner.env, look for NET/Socket in the log, "
            "and request the nodes' RDMA devices in learner.resources"
        )
    return check


def _devices(devices: Iterable[tuple[str, str]]) -> str:
    names = Counter(f"{gpu}, driver {driver or 'unknown'}" if gpu else "CPU" for gpu, driver in devices)
    return "; ".join(name if len(names) == 1 else f"{num} × {name}" for name, num in names.items())


def _format_versions(by_package: Mapping[str, str]) -> str:
    return ", ".join(f"{name} {version}" for name, version in sorted(by_package.items()))
