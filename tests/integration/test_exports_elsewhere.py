"""Exported models in transformers 4, which is installed from the index, and in vLLM without our plugin."""

import asyncio
import base64
import json
import os
import re
import signal
import subprocess
import sys
import time
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import httpx2
import pytest
import torch
from end_tokens import PAIRS, verdict, write_qwen
from image_models import encoded, picture, write_image_model
from tests.integration import read_exports
from transformers import AutoProcessor, AutoTokenizer

from gvm_api.spec import JobSpec
from gvm_cli.export.serving import adapt_for_serving
from gvm_cli.run.ports import free_ports
from gvm_trainer.checkpoints import model_files
from gvm_trainer.engine.model.pretrained import load_pretrained, save_pretrained
from gvm_trainer.extensions.teacher.server import TeacherServer
from gvm_vllm.without_torchvision import use_pillow

pytestmark = pytest.mark.slow

KINDS = ("qwen3", "qwen2_vl", "qwen2_5_vl", "qwen3_vl", "gemma3", "idefics3")
SMALL_TILES = {"do_image_splitting": False, "max_image_size": {"longest_edge": 32}, "image_seq_len": 1}
QUESTION = "How many blocks of each colour does the picture have?"
TRANSFORMERS_4 = ("transformers==4.57.6", "huggingface_hub==0.36.0", "tokenizers==0.22.1")


def export(root, kind, *, has_image=True, **model):
    """Export a model to root/kind, and return what it answered before."""
    given, folder = root / f"given-{kind}", root / kind
    write_qwen(given, "chat") if kind == "qwen3" else write_image_model(given, kind)
    config = json.loads((given / "config.json").read_text())
    rope = config.get("text_config", config)["rope_parameters"]
    rope.get("full_attention", rope)["rope_theta"] = 300.0  # no default of either release
    rope.get("full_attention", {}).update(rope_type="linear", factor=8.0)
    (given / "config.json").write_text(json.dumps(config))
    spec = JobSpec.model_validate({"model": {"path": str(given), **model}, "dataset": {"path": "d"}})
    loaded, tokenizer = (
        load_pretrained(spec.model, str(given), dtype=torch.float32),
        AutoTokenizer.from_pretrained(given),
    )
    save_pretrained(loaded, folder, loaded.state_dict())
    tokenizer.save_pretrained(folder)
    model_files.complete(folder, turn_end=None)
    model_files.set_processor(folder, spec.model.processor_kwargs or {})
    adapt_for_serving(folder, spec)
    parts = [{"type": "image"}] * has_image + [{"type": "text", "text": QUESTION}]
    text = tokenizer.apply_chat_template(
        [{"role": "user", "content": parts}], tokenize=False, add_generation_prompt=True
    )
    use_pillow()
    encode = partial(AutoProcessor.from_pretrained(folder), images=[picture(0)]) if has_image else tokenizer
    inputs = dict(encode(text=text, return_tensors="pt"))
    torch.save(inputs, root / f"{kind}.pt")
    return read_exports.read(given, inputs)


def test_both_releases_of_transformers_compute_what_the_learner_did(tmp_path):
    # transformers 4.57 rounds the positions of SmolVLM's patches differently, also for the published model.
    expected = {kind: export(tmp_path, kind, has_image=kind not in ("qwen3", "idefics3")) for kind in KINDS}
    install = [sys.executable, "-m", "pip", "install", "-q", "--no-deps", "--no-compile", "--target", tmp_path / "old"]
    subprocess.run([*install, *TRANSFORMERS_4], check=True, timeout=900)
    env = os.environ | {"PYTHONPATH": str(tmp_path / "old")}
    old = json.loads(subprocess.check_output([sys.executable, read_exports.__file__, tmp_path], env=env, timeout=900))
    assert old["version"] == "4.57.6"
    for kind, before in expected.items():
        for after in (read_exports.read(tmp_path / kind, torch.load(tmp_path / f"{kind}.pt")), old[kind]):
            assert after == before | {"logprobs": pytest.approx(before["logprobs"], abs=1e-4)}, kind


@contextmanager
def plain_vllm(folder):
    (port,) = free_ports(1)
    env = {"VLLM_PLUGINS": "", "VLLM_CPU_KVCACHE_SPACE": "1", "VLLM_CPU_OMP_THREADS_BIND": "nobind"}
    env |= {"TORCH_COMPILE_DISABLE": "1", "VLLM_NO_USAGE_STATS": "1", "HF_HUB_OFFLINE": "1"}
    command = [sys.executable, "-m", "vllm.entrypoints.launchers.api_server.entry", "--model", str(folder)]
    command += ["--host", "127.0.0.1", "--port", str(port), "--dtype", "float32", "--enforce-eager"]
    command += ["--max-model-len", "256", "--return-tokens-as-token-ids"]
    command += ["--distributed-executor-backend", "vllm.v1.executor.uniproc_executor.UniProcExecutor"]
    log, deadline = Path(f"{folder}.log"), time.monotonic() + 900
    with log.open("wb") as file:
        server = subprocess.Popen(command, env=os.environ | env, stdout=file, stderr=file, start_new_session=True)
    try:
        while "startup complete" not in log.read_text():
            assert server.poll() is None, log.read_text()[-3000:]
            assert time.monotonic() < deadline
            time.sleep(1)
        yield f"http://127.0.0.1:{port}"
    finally:
        if server.poll() is None:
            os.killpg(server.pid, signal.SIGKILL)
        server.wait()


def assert_served_alike(url, expected, *parts):
    messages = [{"role": "user", "content": [*parts, {"type": "text", "text": QUESTION}]}]
    body = {"messages": messages, "max_tokens": 1, "temperature": 0, "logprobs": True, "top_logprobs": 10}
    with httpx2.Client(transport=httpx2.HTTPTransport(retries=5), timeout=300) as http:
        (choice,) = http.post(f"{url}/v1/chat/completions", json=body).raise_for_status().json()["choices"]
    served = {
        int(each["token"].split(":")[1]): each["logprob"] for each in choice["logprobs"]["content"][0]["top_logprobs"]
    }
    assert len(served) == 10
    assert served == pytest.approx({token: expected["logprobs"][token] for token in served}, abs=1e-3)


def test_plain_vllm_serves_smolvlm_with_the_tiles_of_its_training(tmp_path):
    expected = export(tmp_path, "idefics3", processorKwargs=SMALL_TILES)
    image = f"data:image/png;base64,{base64.b64encode(encoded(picture(0))).decode()}"
    with plain_vllm(tmp_path / "idefics3") as url:
        assert_served_alike(url, expected, {"type": "image_url", "image_url": {"url": image}})


def check_teacher(url, student):
    spec = {
        "model": {"path": str(student)},
        "dataset": {"path": "d", "maxPromptTokens": 8},
        "algorithm": {"teacher": {"url": url}, "rewardWeight": 0},
        "allocation": {"policy": "uniform"},
        "rollout": {"maxResponseTokens": 8},
    }

    async def check():
        async with TeacherServer(JobSpec.model_validate(spec), AutoTokenizer.from_pretrained(student)) as server:
            return await server.check()

    return asyncio.run(check())


def test_plain_vllm_serves_an_exported_chat_model_that_passes_the_same_teacher_checks(tmp_path):
    expected = export(tmp_path, "qwen3", has_image=False)
    with plain_vllm(tmp_path / "qwen3") as url:
        assert_served_alike(url, expected)
        for student, _, says in (pair for pair in PAIRS if pair[1] == "chat"):
            assert re.search(says, verdict(partial(check_teacher, url, write_qwen(tmp_path / student, student))))
