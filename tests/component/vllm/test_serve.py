"""A server's startup checks and setup before it runs vLLM."""

import json
from pathlib import Path

import pytest
from cluster_in_memory import new_job

from gvm_api.spec import GVMTrainingJob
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
    assert gpus.ended_as_cpu_build(ended.value.code, "")


def test_a_server_loads_the_model_of_an_adapter_with_room_for_its_rank(tmp_path: Path) -> None:
    config = {"peft_type": "LORA", "r": 48, "lora_alpha": 8, "base_model_name_or_path": POLICY}
    (tmp_path / "adapter_config.json").write_text(json.dumps(config))
    others = ["--tokenizer-mode", "auto", "--model-impl", "vllm", "--enable-lora"]

    arguments = serve_arguments(["--model", str(tmp_path), *others, "--max-lora-rank", "16"])

    assert arguments == ["--model", POLICY, "--tokenizer", POLICY, "--max-lora-rank", "64", *others]
