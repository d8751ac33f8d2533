"""A server's startup checks and setup before it runs vLLM."""

import json
import os
import socket
import threading
import urllib.error
from contextlib import ExitStack, closing
from pathlib import Path
from types import SimpleNamespace

import pytest
import uvicorn
from cluster_in_memory import new_job

from gvm_allocator.app import create_app
from gvm_allocator.service.store import Store
from gvm_api import env
from gvm_api.spec import GVMTrainingJob
from gvm_cli.run.ports import free_ports
from gvm_host import gpus
from gvm_operator.children import containers
from gvm_operator.children.site import Images, cluster_site
from gvm_vllm.serve import check_gpus, main, serve_arguments

POLICY = str(Path(__file__).parents[3] / "examples/arithmetic/policy")


def test_a_server_with_gpus_and_a_vllm_for_cpus_fails_and_names_its_image(monkeypatch: pytest.MonkeyPatch) -> None:
    from vllm.platforms import current_platform

    monkeypatch.setattr(current_platform, "is_cpu", lambda: True)
    manifest = new_job("math")
    manifest["spec"]["rollout"] = {"image": "example.org/rollout:1", "resources": {"limits": {"nvidia.com/gpu": 1}}}
    job = GVMTrainingJob.model_validate(manifest)
    check_gpus()
    for entry in containers.rollout(job, cluster_site(job, Images()))["env"]:
        monkeypatch.setenv(entry["name"], entry.get("value", ""))

    with pytest.raises(
        RuntimeError, match=r"the image example\.org/rollout:1 cannot use them: its vLLM is built for CPUs"
    ):
        check_gpus()
    with pytest.raises(SystemExit) as ended:
        main()
    assert ended.value.code == gpus.CpuBuildError.exit_code


def test_a_server_loads_the_model_of_an_adapter_with_room_for_its_rank(tmp_path: Path) -> None:
    config = {"peft_type": "LORA", "r": 48, "lora_alpha": 8, "base_model_name_or_path": POLICY}
    (tmp_path / "adapter_config.json").write_text(json.dumps(config))
    others = ["--tokenizer-mode", "auto", "--model-impl", "vllm", "--enable-lora"]

    arguments = serve_arguments(["--model", str(tmp_path), *others, "--max-lora-rank", "16"])

    assert arguments[:-2] == ["--model", POLICY, "--tokenizer", POLICY, "--max-lora-rank", "64", *others]


def test_a_server_waits_for_the_allocator_and_loads_the_commit_of_the_run(empty_hub, tmp_path, monkeypatch) -> None:
    first, newest = empty_hub.publish(Path(POLICY)), empty_hub.publish(Path(POLICY))
    (port,), run_dir = free_ports(1), tmp_path / "run"
    monkeypatch.setitem(os.environ, env.ALLOCATOR_URL, f"http://127.0.0.1:{port}")
    monkeypatch.setitem(os.environ, env.ALLOCATOR_TOKEN, "token")

    def loaded_commit() -> str:
        return Path(serve_arguments(["--model", "org/model"])[1]).name

    with closing(Store(tmp_path / "allocator.db")) as store, ExitStack() as stack:
        app = create_app(store=store, token="token", run_dir=run_dir)
        allocator = uvicorn.Server(uvicorn.Config(app, port=port, log_level="warning"))

        def start_allocator(_seconds: float) -> None:
            listener = stack.enter_context(socket.create_server(("127.0.0.1", port)))
            (thread := threading.Thread(target=allocator.run, args=([listener],))).start()
            stack.callback(thread.join)
            stack.callback(setattr, allocator, "should_exit", True)

        monkeypatch.setattr("gvm_host.hub.time", SimpleNamespace(sleep=start_allocator))
        assert loaded_commit() == newest
        (checkpoint := run_dir / "checkpoints/iteration-000001").mkdir(parents=True)
        (checkpoint / "hub.json").write_text(json.dumps({"commits": {"org/model": first}}))
        assert loaded_commit() == first
        os.environ[env.ALLOCATOR_TOKEN] = "another"
        with pytest.raises(urllib.error.HTTPError, match="401") as refused:
            loaded_commit()
        refused.value.close()
