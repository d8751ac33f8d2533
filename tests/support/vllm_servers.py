"""Starts a real vLLM server with our plugin, in a process group of its own."""

import json
import os
import subprocess
import sys
from pathlib import Path

import torch

from gvm_operator.children.containers import MIDDLEWARE


def start_server(policy: Path, port: int, backend: str, log: Path, *options: str) -> subprocess.Popen[bytes]:
    env = os.environ | {
        "GVM_PORT": str(port),
        "VLLM_SERVER_DEV_MODE": "1",
        "TORCH_COMPILE_DISABLE": "1",
        "VLLM_CPU_KVCACHE_SPACE": "1",
        "VLLM_CPU_OMP_THREADS_BIND": "nobind",
        "VLLM_NO_USAGE_STATS": "1",
        "HF_HUB_OFFLINE": "1",
        "OMP_NUM_THREADS": "1",
    }
    command = [sys.executable, "-m", "gvm_vllm.serve", "--model", str(policy)]
    command += ["--served-model-name", "policy", "--host", "127.0.0.1", "--port", str(port), "--dtype", "float32"]
    command += ["--enforce-eager", "--max-model-len", "256", "--max-num-seqs", "64"]
    command += ["--weight-transfer-config", json.dumps({"backend": backend}), *options]
    command += [part for middleware in MIDDLEWARE for part in ("--middleware", middleware)]
    command += ["--distributed-executor-backend", "vllm.v1.executor.uniproc_executor.UniProcExecutor"]
    if torch.cuda.is_available():  # both servers share the first GPU
        command += ["--gpu-memory-utilization", "0.2", "--kv-cache-memory-bytes", str(2**28)]
    with log.open("wb") as file:
        return subprocess.Popen(command, env=env, cwd=policy, stdout=file, stderr=file, start_new_session=True)
