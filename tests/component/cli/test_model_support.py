"""What `gvm init`, `gvm plan` and `gvm validate` do with linear attention, unmeasured layers and unknown types."""

import json
import os
import re
import shutil
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path

import pytest
from flaky_hub import FlakyHub
from job_cases import ROOT
from nvidia_stand_in import nvidia_driver
from tests.support.real_shapes import SHAPES
from transformers import CONFIG_MAPPING
from typer.testing import CliRunner

from gvm_api.load import load_job
from gvm_api.spec import API_VERSION, KIND
from gvm_checks.model_support import _served_architectures
from gvm_cli.main import app
from gvm_host.model_verdict import verdicts

QWEN3_5 = dict(SHAPES["Qwen3.5-4B"], architectures=["Qwen3_5ForCausalLM"])
DENSE = dict(SHAPES["Qwen2.5-0.5B"], architectures=["Qwen2ForCausalLM"])
UNKNOWN = DENSE | {"model_type": "qwen99", "architectures": ["Qwen99ForCausalLM"]}
NOT_SERVED = {"model_type": "rwkv", "architectures": ["RwkvForCausalLM"], "context_length": 8192}
HYBRID = {"model_type": "bamba", "architectures": ["BambaForCausalLM"], "attn_layer_indices": [9]}
NO_ATTENTION = {"model_type": "xlstm", "architectures": ["xLSTMForCausalLM"]}


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    shutil.copytree(ROOT / "examples/arithmetic/policy", "model")
    Path("rows.csv").write_text("prompt,answer\n" + "".join(f"{n}+1=,{n + 1}\n" for n in range(2000)))


def gvm(*arguments):
    return CliRunner().invoke(app, arguments, catch_exceptions=False)


def configure(config):
    Path("model/config.json").write_text(json.dumps(config))


def init(config, options="--gpus=2 --gpu=H100"):
    configure(config)
    return gvm("init", "--model=model", "--dataset=rows.csv", *options.split())


def validate(config, *overrides):
    """A job on GPUs for this model."""
    configure(config)
    on_gpu = {"resources": {"limits": {"nvidia.com/gpu": 1}}}
    spec = {"model": {"path": "model"}, "dataset": {"path": "rows.csv"}, "learner": on_gpu, "rollout": on_gpu}
    job = {"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": "job"}, "spec": spec}
    Path("job.json").write_text(json.dumps(job))
    return gvm("validate", "job.json", "--static", *(f"--set={override}" for override in overrides))


@pytest.mark.slow
def test_a_job_with_linear_attention_fits_without_its_kernels():
    init(QWEN3_5, "--gpus=8 --gpu=H200")
    learner = load_job(Path("job.yaml")).spec.learner
    assert learner.gradient_checkpointing
    planned = json.loads(gvm("plan", "job.yaml", "--gpu=H200", "--json").stdout)
    assert planned["problems"] == []
    without = gvm(
        "plan",
        "job.yaml",
        "--gpu=H200",
        "--set=learner.gradientCheckpointing=false",
        "--set=learner.microBatchTokens=16384",
    )
    assert "gradientCheckpointing: true" in without.stderr


@pytest.mark.slow
@pytest.mark.parametrize("options", ["--gpus=2 --gpu=H200", "--gpus=0"])
def test_unmeasured_layers_get_gradient_checkpointing_and_a_remark(options):
    config = {"model_type": "mamba", "architectures": ["MambaForCausalLM"], "num_hidden_layers": 2}
    assert "has not measured the layers of mamba models" in init(config, options).stdout
    learner = load_job(Path("job.yaml")).spec.learner
    assert learner.gradient_checkpointing
    assert not learner.resources.num_gpus or learner.micro_batch_tokens == 4096
    (remark,) = json.loads(gvm("plan", "job.yaml", "--set=learner.gradientCheckpointing=false", "--json").stdout)[
        "remarks"
    ]
    assert "set learner.gradientCheckpointing: true" in remark


def test_validate_says_what_missing_kernels_cost(tmp_path, monkeypatch):
    monkeypatch.setattr("gvm_checks.model_support.KERNELS", "a_module_that_is_not_installed")
    nvidia_driver(tmp_path, monkeypatch, "NVIDIA H100, 81559")
    assert re.search("warning: .*fla-core is not installed.*square of the length", validate(QWEN3_5).stderr)
    assert "fla-core" not in validate(DENSE).stderr
    monkeypatch.setattr("gvm_checks.model_support.KERNELS", "json")
    assert "fla-core" not in validate(QWEN3_5).stderr


@pytest.mark.parametrize("command", [init, validate])
@pytest.mark.parametrize(
    ("config", "library"), [(UNKNOWN, "transformers"), (NOT_SERVED, "vLLM"), (HYBRID, "vLLM"), (NO_ATTENTION, "vLLM")]
)
def test_a_type_that_a_library_does_not_know_is_refused(command, config, library):
    done = command(config)
    assert done.exit_code == 2
    assert re.search(rf"model type '{config['model_type']}'.* which {library} \d+\.\d+\.\d+ does not know", done.stderr)
    assert "requirements/cuda-newest.txt" in done.stderr
    assert "--upgrade" not in done.stderr
    assert not Path("job.yaml").exists()


@pytest.mark.parametrize("config", [UNKNOWN, NOT_SERVED])
def test_a_job_with_other_container_images_may_know_the_type(config):
    done = validate(config, "learner.image=newest", "rollout.image=newest")
    assert done.exit_code == 0
    assert "does not know here; try the job's container images" in done.stderr


@pytest.mark.parametrize(
    ("config", "given", "missing"),
    [(UNKNOWN, "learner", "rollout"), (UNKNOWN, "rollout", "learner"), (NOT_SERVED, "learner", "rollout")],
)
def test_an_image_for_another_role_does_not_help(config, given, missing):
    done = validate(config, f"{given}.image=newest")
    assert (done.exit_code, f"{missing}.image names no newer image" in done.stderr) == (2, True)


def test_a_model_with_ordinary_attention_may_run_on_the_code_of_transformers():
    done = validate({"model_type": "helium", "architectures": ["HeliumForCausalLM"]})
    assert (done.exit_code, "so it will run transformers' code" in done.stderr) == (0, True)


@pytest.mark.parametrize("command", [init, validate])
@pytest.mark.parametrize(
    ("config", "words"),
    [
        (
            {"model_type": "mistral3", "architectures": ["Mistral3ForConditionalGeneration"]},
            "of the type 'mistral3', which the learner cannot train",
        ),
        ({"model_type": "llava", "text_config": UNKNOWN}, "model type 'qwen99', which transformers"),
        ({"model_type": "bert", "architectures": ["BertForMaskedLM"], "max_position_embeddings": 8192}, "not a causal"),
        (DENSE | {"architectures": ["Qwen2ForSequenceClassification"]}, "not a causal"),
        (DENSE | {"architectures": ["Qwen2Model"]}, "not a causal"),
        (DENSE | {"quantization_config": {"quant_method": "awq"}}, "is quantised (awq)"),
        ({"model_type": "laguna", "architectures": ["LagunaForCausalLM"]}, "laguna models cannot be trained"),
    ],
)
def test_a_model_that_the_learner_would_refuse_is_refused_at_once(command, config, words):
    done = command(config)
    assert (done.exit_code, words in done.stderr) == (2, True), done.stderr


@pytest.mark.parametrize(
    ("config", "words"),
    [
        ({"model_type": "ernie4_5_moe", "architectures": ["Ernie4_5_MoeForCausalLM"]}, "set model.lora"),
        ({"model_type": "mixtral", "architectures": ["MixtralForCausalLM"]}, "set model.lora"),
        ({"architectures": ["Qwen2ForCausalLM"]}, "model_type"),
    ],
)
def test_validate_checks_every_uncommon_architecture_that_has_no_code_of_its_own(config, words):
    done = validate(config, "model.trustRemoteCode=true")
    assert (done.exit_code, words in done.stderr) == (2, True), done.stderr


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_configuration_with_a_byte_order_mark_is_refused_with_the_fix(encoding):
    validate(DENSE)
    Path("model/config.json").write_text(json.dumps(DENSE), encoding=encoding)
    for done in (
        gvm("validate", "job.json", "--static"),
        gvm("init", "--model=model", "--dataset=rows.csv", "--gpus=0"),
    ):
        assert (done.exit_code, "save it as UTF-8 without BOM" in done.stderr) == (2, True), done.stderr


def test_the_plan_remarks_on_the_layers_of_a_teacher():
    validate(DENSE)
    shutil.copytree("model", "teacher")
    Path("teacher/config.json").write_text(json.dumps(HYBRID))
    changes = (
        "--set=allocation={policy: uniform, samplesPerPrompt: 8}",
        "--set=algorithm.name=grpo",
        "--set=algorithm.teacher.path=teacher",
    )
    (remark,) = json.loads(gvm("plan", "job.json", "--json", *changes).stdout)["remarks"]
    assert "so the teacher may need more" in remark


@pytest.mark.slow
def test_a_type_that_the_models_own_code_defines_needs_trust():
    config = UNKNOWN | {"auto_map": {"AutoConfig": "code.Config", "AutoModelForCausalLM": "code.Model"}}
    written, refused = init(config), validate(config)
    assert (written.exit_code, refused.exit_code) == (2, 2)
    assert all("set model.trustRemoteCode: true" in done.stderr for done in (written, refused))
    assert validate(config, "model.trustRemoteCode=true").exit_code == 0


def test_a_teacher_of_an_unknown_type_is_refused():
    shutil.copytree("model", "teacher")
    Path("teacher/config.json").write_text(json.dumps(UNKNOWN))
    assert (
        "spec.algorithm.teacher.path: 'teacher' has the model type"
        in validate(
            DENSE,
            "algorithm.name=grpo",
            "allocation={policy: uniform, samplesPerPrompt: 8}",
            "algorithm.teacher.path=teacher",
        ).stderr
    )


@pytest.mark.slow
def test_validate_fetches_the_configuration_of_a_hub_model(tmp_path):
    validate(UNKNOWN)
    hub = FlakyHub()
    hub.publish(tmp_path / "model")
    variables = {name: value for name, value in os.environ.items() if not name.startswith(("HF_", "GVM_"))}
    variables |= {"HF_ENDPOINT": hub.url, "HF_HOME": str(tmp_path / "cache")}
    command = [sys.executable, "-m", "gvm_cli", "validate", "job.json", "--set=model.path=org/model"]
    try:
        done = subprocess.run(command, env=variables, capture_output=True, text=True, timeout=300)
    finally:
        hub.close()
    assert done.returncode == 2
    assert "'org/model' has the model type 'qwen99'" in done.stderr


def test_both_libraries_know_every_type_that_is_not_looked_up():
    served = _served_architectures(Path(find_spec("vllm").origin).parent)
    assert [kind for kind, row in verdicts().items() if row.architecture not in served] == []
    assert verdicts().keys() <= set(CONFIG_MAPPING)


@pytest.mark.parametrize("options", ["--gpus=0", pytest.param("--gpus=8 --gpu=H100", marks=pytest.mark.slow)])
@pytest.mark.parametrize(
    "kind",
    [
        "mixtral",
        *(
            pytest.param(kind, marks=pytest.mark.slow)
            for kind in ("ernie4_5_moe", "glm4_moe", "gpt_oss", "qwen3_5_text", "zamba2")
        ),
    ],
)
def test_validate_accepts_the_job_that_init_writes(kind, options):
    verdict, layers = verdicts()[kind], {} if kind == "zamba2" else {"num_hidden_layers": 4}
    config = json.loads(CONFIG_MAPPING[kind](**layers).to_json_string()) | {"architectures": [verdict.architecture]}
    written = init(config, options)
    checked = gvm("validate", "job.yaml", "--static")
    assert (written.exit_code, checked.exit_code) == (0, 0), written.stderr + checked.stderr
    assert (load_job(Path("job.yaml")).spec.model.lora is not None) == verdict.needs_adapter
    assert all(("has not been tried" in done.stderr) == (kind == "zamba2") for done in (written, checked))


def test_init_says_that_a_configuration_alone_cannot_be_trained():
    for file in Path("model").glob("*.safetensors"):
        file.unlink()
    done = init(DENSE)
    assert (done.exit_code, "'model' has no weights" in done.stderr) == (2, True)
