"""NCCL weight sync without GPUs: threads stand in for NCCL, and a C library records its calls.

Cases: who is told what, in vLLM's own types; weights arrive in order; groups are kept, and made anew; a server that
fails frees those who wait; the types of the C functions.
"""

import asyncio
import base64
import ctypes
import json
import queue
import subprocess
import threading
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import torch
from listed_weights import ListedWeights
from needed import HAS_COMPILER, NO_COMPILER
from torch import Tensor
from weight_server import FakeServer

from gvm_api.errors import InvalidInputError
from gvm_trainer.weight_sync.contract import WeightSyncError
from gvm_trainer.weight_sync.nccl import CudaEndpoint, NcclWeightSync, run_in_daemon
from gvm_trainer.weight_sync.nccl_library import Communicator, NcclError, NcclLibrary

WEIGHTS = [
    ("embed", torch.arange(12.0).reshape(3, 4)),
    ("norm", torch.ones(4, dtype=torch.bfloat16)),
    ("head", torch.arange(6.0).reshape(2, 3).T),
]


class Nccl:
    """Rank 0's endpoint and group, and the workers of two servers, which do as vLLM's do."""

    def __init__(self, *servers: FakeServer) -> None:
        self.sizes: list[int] = []
        self.received: dict[str, dict[str, Tensor]] = {}
        self.is_aborted = threading.Event()
        self._ids: list[bytes] = []
        self._met = threading.Barrier(1 + len(servers), timeout=2)
        self._sent = {server.url: queue.Queue[Tensor]() for server in servers}
        for server in servers:
            server.fail = partial(self.step, server)

    def version(self) -> int:
        return 22907

    def unique_id(self) -> bytes:
        self._ids.append(bytes([len(self._ids)]) * 128)
        return self._ids[-1]

    def join(self, unique_id: bytes, num_ranks: int) -> Nccl:
        assert unique_id == self._ids[-1]
        self.sizes.append(num_ranks)
        self._met.wait()
        return self

    def send(self, tensor: Tensor) -> None:
        for sent in self._sent.values():
            sent.put(tensor.clone())

    def abort(self) -> None:
        self.is_aborted.set()

    def step(self, server: FakeServer, step: str) -> tuple[int, str] | None:
        if step == "init_weight_transfer_engine":
            assert base64.b64decode(server.bodies[step]["init_info"]["nccl_unique_id_b64"]) == self._ids[-1]
            self._met.wait()
        if step == "update_weights":
            info = server.bodies[step]["update_info"]
            self.received[server.url] = {name: self._sent[server.url].get(timeout=5) for name in info["names"]}
        return None


@pytest.fixture
def pair() -> Iterator[tuple[FakeServer, FakeServer]]:
    servers = FakeServer(), FakeServer()
    yield servers
    for server in servers:
        server.close()


def open_sync(nccl: Nccl, *servers: FakeServer) -> NcclWeightSync:
    return NcclWeightSync([server.url for server in servers], endpoint=nccl, timeout_seconds=5)


def push(sync: NcclWeightSync, version: int) -> Any:
    return asyncio.run(sync.push(ListedWeights(WEIGHTS), version))


def test_different_versions_of_nccl_are_named_before_a_group_is_built(pair: tuple[FakeServer, FakeServer]) -> None:
    nccl, pair[1].nccl_version = Nccl(*pair), 23007
    with pytest.raises(InvalidInputError, match=rf"learner has 2\.29\.7 and rollout server {pair[1].url} has 2\.30\.7"):
        push(open_sync(nccl, *pair), 3)
    assert (nccl.sizes, pair[1].calls[-1]) == ([], "resume")


def test_every_server_receives_every_weight_under_the_new_version(pair: tuple[FakeServer, FakeServer]) -> None:
    nccl = Nccl(*pair)
    result = push(open_sync(nccl, *pair), 3)
    assert (result.num_bytes, result.num_servers) == (48 + 8 + 24, 2)
    for server in pair:
        assert server.calls == [
            "pause?mode=wait&clear_cache=true",
            "finish_weight_update",
            "shutdown_weight_transfer_engine",
            "init_weight_transfer_engine",
            "update_weight_version",
            "start_weight_update",
            "update_weights",
            "finish_weight_update",
            "resume",
        ]
        assert server.version == "3"
        assert all(torch.equal(nccl.received[server.url][name], tensor) for name, tensor in WEIGHTS)


def test_workers_have_ranks_of_their_own_behind_rank_0(pair: tuple[FakeServer, FakeServer]) -> None:
    nccl = Nccl(*pair)
    push(open_sync(nccl, *pair), 3)
    infos = [server.bodies["init_weight_transfer_engine"]["init_info"] for server in pair]
    assert [info["rank_offset"] for info in infos] == [1, 3], "two workers each"
    assert [info["world_size"] for info in infos] == nccl.sizes * 2 == [5, 5]


def test_request_bodies_are_parsed_by_vllm(pair: tuple[FakeServer, FakeServer]) -> None:
    from vllm.distributed.weight_transfer.nccl_engine import NCCLWeightTransferEngine

    push(open_sync(Nccl(*pair), *pair), 3)
    server, engine = pair[0], NCCLWeightTransferEngine.__new__(NCCLWeightTransferEngine)
    init = engine.parse_init_info(server.bodies["init_weight_transfer_engine"]["init_info"])
    assert init.nccl_unique_id_bytes == bytes(128)
    assert (init.rank_offset, init.world_size, init.packed) == (1, 5, False)
    update = engine.parse_update_info(server.bodies["update_weights"]["update_info"])
    assert update.names == ["embed", "norm", "head"]
    assert [getattr(torch, name) for name in update.dtype_names] == [torch.float32, torch.bfloat16, torch.float32]
    assert update.shapes == [[3, 4], [4], [3, 2]]


def test_a_group_is_kept_until_a_server_was_restarted(pair: tuple[FakeServer, FakeServer]) -> None:
    nccl = Nccl(*pair)
    sync = open_sync(nccl, *pair)
    push(sync, 3)
    push(sync, 4)
    assert nccl.sizes == [5]
    pair[1].version = "default"
    push(sync, 5)
    assert nccl.sizes == [5, 5]
    assert nccl.is_aborted.is_set(), "the old one is left"
    assert [server.version for server in pair] == ["5", "5"]


class Stuck(Nccl):
    """Sending waits for the second server, which refuses to receive."""

    def send(self, tensor: Tensor) -> None:
        assert self.is_aborted.wait(5)
        raise NcclError("ncclBroadcast: unhandled system error")

    def step(self, server: FakeServer, step: str) -> tuple[int, str] | None:
        if step == "update_weights":
            return (500, "no parameter of that name") if server.calls.count(step) == 1 else None
        return super().step(server, step)


def test_a_server_that_refuses_is_named_and_nobody_waits_for_it(pair: tuple[FakeServer, FakeServer]) -> None:
    nccl = Stuck(*pair)
    sync = open_sync(nccl, *pair)
    with pytest.raises(WeightSyncError, match=r"update_weights failed .*no parameter of that name"):
        push(sync, 3)
    assert nccl.is_aborted.is_set()
    assert {server.version for server in pair} == {"undefined"}
    assert all(server.calls[-1] == "resume" for server in pair)


def test_a_server_that_cannot_join_is_named_before_the_others_have_waited(pair: tuple[FakeServer, FakeServer]) -> None:
    nccl = Nccl(*pair)
    pair[1].fail = {"init_weight_transfer_engine": (500, "unhandled system error")}.get
    with pytest.raises(WeightSyncError, match=rf"{pair[1].url}: init_weight_transfer_engine failed .*unhandled"):
        push(open_sync(nccl, *pair), 3)


@pytest.mark.skipif(torch.cuda.is_available(), reason="shows what happens without CUDA")
def test_nccl_without_a_gpu_is_an_error_that_says_what_to_do() -> None:
    with pytest.raises(WeightSyncError, match="no CUDA device; set backend: http"):
        CudaEndpoint()


def test_work_that_hangs_in_a_thread_becomes_an_error() -> None:
    release = threading.Event()
    with pytest.raises(WeightSyncError, match=r"building did not end within 0.05 s"):
        asyncio.run(run_in_daemon(release.wait, "building", 0.05))
    release.set()


def test_work_in_a_thread_returns_its_result_or_fails_by_name() -> None:
    def fails() -> None:
        raise RuntimeError("unhandled system error")

    assert asyncio.run(run_in_daemon(lambda: 42, "building", 5)) == 42
    with pytest.raises(WeightSyncError, match="building failed: unhandled system error"):
        asyncio.run(run_in_daemon(fails, "building", 5))


# nccl.h's own signatures; each call is written down as a line of JSON.
LIBRARY = r"""
#include <stddef.h>
#include <stdio.h>
#include <string.h>
typedef struct { char internal[128]; } ncclUniqueId;
typedef struct comm* ncclComm_t;
typedef struct stream* cudaStream_t;
typedef int ncclResult_t, ncclDataType_t, ncclRedOp_t;
char calls[4096];
static void tell(const char* name, long a, long b, long c, long d, long e, long f) {
  sprintf(calls + strlen(calls), "[\"%s\", %ld, %ld, %ld, %ld, %ld, %ld]\n", name, a, b, c, d, e, f);
}
const char* ncclGetErrorString(ncclResult_t result) { return result == 3 ? "internal error" : "other"; }
ncclResult_t ncclGetVersion(int* version) { *version = 22907; return 0; }
ncclResult_t ncclGetUniqueId(ncclUniqueId* id) { for (int i = 0; i < 128; i++) id->internal[i] = i; return 0; }
ncclResult_t ncclCommInitRank(ncclComm_t* comm, int nranks, ncclUniqueId id, int rank) {
  *comm = (ncclComm_t)(1L << 40);
  tell("init", nranks, rank, id.internal[0], id.internal[127], 0, 0);
  return nranks > 100 ? 3 : 0;
}
ncclResult_t ncclAllReduce(const void* s, void* r, size_t n, ncclDataType_t t, ncclRedOp_t op, ncclComm_t c,
                           cudaStream_t stream) {
  tell("all_reduce", n, t, op, (long)c >> 40, (long)stream, s != r);
  return 0;
}
ncclResult_t ncclBroadcast(const void* s, void* r, size_t n, ncclDataType_t t, int root, ncclComm_t c,
                           cudaStream_t stream) {
  tell("broadcast", n, t, root, (long)c >> 40, (long)stream, s == r && *(const short*)s == 0x3f80);
  return 0;
}
ncclResult_t ncclCommAbort(ncclComm_t comm) { tell("abort", (long)comm >> 40, 0, 0, 0, 0, 0); return 0; }
"""


@pytest.fixture(scope="module")
def library(tmp_path_factory: pytest.TempPathFactory) -> Path:
    if not HAS_COMPILER:
        pytest.skip(NO_COMPILER)
    folder = tmp_path_factory.mktemp("nccl")
    (folder / "nccl.c").write_text(LIBRARY)
    subprocess.run(["cc", "-shared", "-fPIC", "-o", folder / "libnccl.so", folder / "nccl.c"], check=True)
    return folder / "libnccl.so"


def test_the_c_functions_get_what_their_header_asks_for(library: Path) -> None:
    nccl = NcclLibrary(str(library))
    unique_id = nccl.unique_id()
    assert (unique_id, nccl.version()) == (bytes(range(128)), 22907)
    group = Communicator(nccl, unique_id, num_ranks=5)
    group.greet(torch.zeros(1), stream=2**40 + 1)
    group.broadcast(torch.ones(3, 2, dtype=torch.bfloat16), stream=7)
    group.abort()
    group.abort()
    told = ctypes.c_char_p.in_dll(ctypes.CDLL(str(library)), "calls")
    lines = ctypes.string_at(ctypes.addressof(told)).decode().splitlines()
    assert [json.loads(line) for line in lines] == [
        ["init", 5, 0, 0, 127, 0, 0],
        ["all_reduce", 1, 7, 0, 1, 2**40 + 1, 1],
        ["broadcast", 6, 9, 0, 1, 7, 1],
        ["abort", 1, 0, 0, 0, 0, 0],
    ]
    with pytest.raises(NcclError, match="ncclCommInitRank: internal error"):
        Communicator(nccl, unique_id, num_ranks=101)


@pytest.mark.gpu
@pytest.mark.skipif(not torch.cuda.is_available(), reason="needs a GPU, and the NCCL that torch brings")
def test_on_a_gpu_the_real_library_takes_a_group_of_one() -> None:
    endpoint = CudaEndpoint()
    group = endpoint.join(endpoint.unique_id(), 1)
    tensor = torch.arange(6.0, device="cuda").to(torch.bfloat16)
    group.send(tensor)
    group.send(tensor.cpu())
    assert tensor.tolist() == [0, 1, 2, 3, 4, 5]
    group.abort()


def test_a_library_that_is_not_there_is_named() -> None:
    with pytest.raises(NcclError, match=r"libnone\.so cannot be loaded"):
        NcclLibrary("libnone.so")


def test_nccl_dtype_codes_match_vllm() -> None:
    from vllm.distributed.device_communicators.pynccl_wrapper import ncclDataTypeEnum

    from gvm_trainer.weight_sync.nccl_library import _DTYPES

    assert {dtype: ncclDataTypeEnum.from_torch(dtype) for dtype in _DTYPES} == _DTYPES
