"""`gvm export` of every release's run, of LoRA runs in the format that they did not write, and to a hub."""

import json
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import torch
import yaml
from earlier_releases import ARCHIVES, NEWEST, ROOT, release_of, unpack
from markdown_it import MarkdownIt
from safetensors.torch import load_file, save_file
from transformers import AutoModelForCausalLM, AutoTokenizer
from typer.testing import CliRunner, Result
from upload_hub import TOKEN, UploadHub

from gvm_api.spec import LoraSpec, ModelSpec
from gvm_cli.main import app
from gvm_runs.directory import RunDirectory
from gvm_runs.pins import RunPins
from gvm_tasks.prompts.loading import load_prompts
from gvm_tasks.prompts.tokenizer import load_tokenizer
from gvm_trainer.engine.model.adapter import adapter_parameters, add_adapter, weights, write_adapter

TOKENS = torch.tensor([[1, 5, 6, 7]])
LAST = Path("run/checkpoints/iteration-000004")


@pytest.fixture
def run(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """An interrupted run with the checkpoint of iteration 4, in the working directory."""
    monkeypatch.chdir(unpack(getattr(request, "param", NEWEST.with_name("0.5.0.tar.gz")), tmp_path))


def export(*options: str) -> Result:
    return CliRunner().invoke(app, ["export", "run", "out", *options])


def logits(folder: str | Path) -> torch.Tensor:
    return AutoModelForCausalLM.from_pretrained(folder)(TOKENS).logits


def record(accuracies: dict[int, float], **spec: object) -> None:
    job = yaml.safe_load(Path("run/job.yaml").read_text())
    job["spec"]["evaluation"]["datasets"] = [{"name": "test", "path": "prompts.jsonl"}]
    for section, fields in spec.items():
        job["spec"][section] |= fields
    for file in Path("run").rglob("job.yaml"):
        file.write_text(json.dumps(job))
    lines = [{"iteration": at, "eval": {"test": {"accuracy": x, "num_prompts": 20}}} for at, x in accuracies.items()]
    Path("run/metrics.jsonl").write_text("".join(f"{json.dumps(line)}\n" for line in lines))


@pytest.mark.parametrize("run", ARCHIVES, ids=release_of, indirect=True)
def test_the_run_of_every_release_is_exported(run: None) -> None:
    result = export("--checkpoint", "final")
    assert result.exit_code == 0, result.output
    assert "run has not finished, so this is its latest checkpoint" in result.stderr
    assert torch.equal(logits("out"), logits(LAST / "model"))
    assert AutoTokenizer.from_pretrained("out")("1+2").input_ids
    assert "torch_dtype" in json.loads(Path("out/config.json").read_text()), "for transformers 4"
    assert "after iteration 4" in Path("out/README.md").read_text()


def test_best_model_is_the_default_and_its_card_has_caveats_and_no_secrets(run: None) -> None:
    secret = {"env": [{"name": "KEY", "value": "a-secret"}]}
    prompt = "Use ``` for code, and https://me:a-secret@search for facts."
    record({0: 0.4, 3: 0.5, 4: 0.45}, learner=secret, dataset={"systemPrompt": prompt})
    assert export().stdout.startswith("wrote the best model of")
    assert torch.equal(logits("out"), logits("run/checkpoints/iteration-000003/model"))
    card = Path("out/README.md").read_text()
    assert yaml.safe_load(card.split("---")[1]).keys() == {"library_name", "pipeline_tag", "tags"}
    for said in ("no measurable change on 20 prompts", "the highest of 2 evaluations is probably too high", "````yaml"):
        assert said in card
    assert "a-secret" not in card
    assert str(Path.cwd()) not in card


@pytest.mark.parametrize("name", ["a`<img src=x>`.jsonl", "`<img src=x>``", "a\n\n<img src=x>.jsonl"])
def test_the_name_of_a_file_stays_text_in_the_card(run: None, name: str) -> None:
    record({4: 0.5}, dataset={"path": name})
    assert export().exit_code == 0
    html = MarkdownIt().render(Path("out/README.md").read_text())
    assert "<img" not in html
    assert "&lt;img src=x&gt;" in html


def test_final_is_the_model_that_a_run_ended_with_also_without_its_checkpoint(run: None) -> None:
    record({0: 0.4, 3: 0.5, 4: 0.45})
    (LAST / "model").rename("run/checkpoints/final")
    shutil.rmtree(LAST)
    Path("run/status.json").write_text('{"phase": "Succeeded"}')
    assert "from iteration 4" in export("--checkpoint", "final").stdout
    assert torch.equal(logits("out"), logits("run/checkpoints/final"))


@pytest.mark.parametrize(
    ("options", "said"),
    [
        (("--checkpoint", "best"), "iteration 2 was not kept; the run has the models of these iterations: 3, 4"),
        (("--checkpoint", "7"), "run has no such checkpoint"),
        (("--checkpoint", "3"), "config.json: is missing or has changed"),
        (("--format", "adapter"), "trained all weights"),
        (("--public",), "has no effect without --push"),
        (("--push", "a/b/c"), "is not the name of a repository"),
    ],
)
def test_what_cannot_be_exported_is_refused_and_leaves_nothing(run: None, options: tuple[str, ...], said: str) -> None:
    record({0: 0.4, 2: 0.5, 4: 0.45})
    Path("run/checkpoints/iteration-000003/model/config.json").write_text("{}")
    before = set(Path().iterdir())
    result = export(*options)
    assert (result.exit_code, set(Path().iterdir())) == (2, before)
    assert said in result.stderr


def test_the_card_has_the_settings_of_the_checkpoint_and_no_sft_that_did_not_happen(run: None) -> None:
    record({4: 0.5}, algorithm={"klCoefficient": 0.02}, model={"dtype": "auto"})
    for file in Path("run").rglob("job.yaml"):
        job = json.loads(file.read_text())
        job["spec"]["sft"] = {"steps": 3}
        if file.parent.name == "run":  # as release 0.7.0 left it after a job that trained nothing
            job["spec"]["algorithm"] |= {"name": "grpo", "klCoefficient": 0.5}
        file.write_text(json.dumps(job))
    Path("run/metrics.jsonl").write_text(Path("run/metrics.jsonl").read_text().replace("20", '20, "reward_mean": 0.5'))
    assert export().exit_code == 0
    card = Path("out/README.md").read_text()
    assert all(
        said in card for said in ("Algorithm: raftpp", "KL coefficient: 0.02", "dtype float32", "accuracy 0.500")
    )
    assert not any(word in card.lower() for word in ("grpo", "sft", "mean reward", "changed after"))


def test_a_directory_with_files_is_left_alone(run: None) -> None:
    Path("out").mkdir()
    assert export().exit_code == 0
    assert "is not an empty directory" in export().stderr


@pytest.mark.parametrize(("written", "wanted"), [("merged", "adapter"), ("adapter", "merged"), ("adapter", "adapter")])
def test_a_lora_run_gives_the_trained_model_in_either_format(run: None, written: str, wanted: str) -> None:
    lora = {"rank": 2, "alpha": 6, "export": written}
    record({4: 0.5}, model={"path": "policy", "lora": lora})
    for folder in ("policy", LAST / "model"):  # the run's own model has no layers to adapt
        shutil.copytree(ROOT / "examples/arithmetic/policy", folder, dirs_exist_ok=True)
    model = AutoModelForCausalLM.from_pretrained("policy")
    torch.manual_seed(0)
    add_adapter(model, LoraSpec(**lora))
    for matrix in adapter_parameters(model):
        torch.nn.init.normal_(matrix, std=0.2)
    for name in ("SHA256SUMS", "model/model.safetensors"):
        (LAST / name).unlink()
    state = {f"model.{name}/weight": each.detach() for name, each in model.named_parameters() if each.requires_grad}
    save_file(state, LAST / "state/0000-0000.safetensors")
    if written == "merged":
        save_file({each.name: each.read() for each in weights(model)}, LAST / "model/model.safetensors")
    else:
        (LAST / "model/config.json").unlink()
        write_adapter(model, LAST / "model", ModelSpec(path="policy"))
    Path("policy").rename("moved")
    assert "--base-model: is needed" in export("--format", wanted).stderr
    result = export("--format", wanted, "--base-model", "moved")
    assert result.exit_code == 0, result.output
    assert "cannot be checked, because the run has recorded no fingerprint" in result.stderr
    assert "a LoRA adapter of rank 2" in Path("out/README.md").read_text()
    (file,) = Path("out").glob("*.safetensors")
    assert any("lora_A" in name for name in load_file(file)) == (wanted == "adapter")
    assert torch.allclose(logits("out"), model(TOKENS).logits, atol=1e-5)
    assert not torch.allclose(logits("out"), logits("moved"), atol=1e-2)
    asked = run_snippet()
    assert torch.allclose(asked["model"](TOKENS).logits, model(TOKENS).logits, atol=1e-5)


def run_snippet(question: str = "12+25=") -> dict:
    """The variables of the card's program after it has run."""
    (code,) = (each.content for each in MarkdownIt().parse(Path("out/README.md").read_text()) if each.info == "python")
    variables: dict = {}
    exec(code.replace("Your question", question), variables)
    return variables


@pytest.mark.parametrize(
    "settings",
    [
        {"dataset": {"useChatTemplate": False, "systemPrompt": "7;", "promptTemplate": "1+{prompt}#{prompt}"}},
        {
            "dataset": {"useChatTemplate": True, "systemPrompt": "7;", "promptTemplate": "{prompt};"},
            "model": {
                "chatTemplate": "{% for m in messages %}{{ m.content }}#{% endfor %}{{ end * add_generation_prompt }}",
                "chatTemplateKwargs": {"end": "=="},
            },
        },
    ],
)
def test_the_cards_program_asks_as_training_did_and_ends_at_a_stop_text(run: None, settings: dict) -> None:
    settings["dataset"]["maxPromptTokens"] = 32
    record({4: 0.5}, **settings, rollout={"stop": list("0123456789+=;#"), "maxResponseTokens": 30})
    spec = RunDirectory(Path("run")).read_job().spec
    with_overlap = RunPins(left_out=())
    training, _ = load_prompts(spec, tokenizer := load_tokenizer(spec.model), with_overlap)
    (LAST / "SHA256SUMS").unlink()
    tokenizer.save_pretrained(LAST / "model")  # as the learner does
    assert export().exit_code == 0
    asked = run_snippet(training.prompts[12].question)
    assert asked["ids"] == list(training.prompts[12].token_ids)
    assert asked["output"].shape[1] == len(asked["ids"]) + 1


@pytest.fixture
def hub() -> Iterator[UploadHub]:
    started = UploadHub()
    yield started
    started.close()


def push(hub: UploadHub, token: str) -> subprocess.CompletedProcess[str]:
    """In a process of its own, because the hub's client reads its variables when it is imported."""
    variables = {name: value for name, value in os.environ.items() if not name.startswith("HF_")}
    variables |= {"HF_ENDPOINT": hub.url, "HF_TOKEN": token, "HF_HOME": "hf", "HF_HUB_DISABLE_XET": "1"}
    command = [sys.executable, "-m", "gvm_cli", "export", "run", "out", "--push", "me/sums", "--endpoint", hub.url]
    return subprocess.run(command, env=variables, capture_output=True, text=True, timeout=120, check=False)


def test_a_push_replaces_the_model_in_a_private_repository(run: None, hub: UploadHub) -> None:
    kept = dict.fromkeys(("LICENSE", "models/v1/model.safetensors", "adapter_model.old/config.json"), b"mine")
    hub.files = {"adapter_config.json": b"{}", "model-00001-of-00002.safetensors": b"old"} | kept
    done = push(hub, TOKEN)
    assert done.stdout.endswith(f"pushed to {hub.url}/me/sums\n"), done.stderr
    assert hub.created.get("private") or hub.created["visibility"] == "private"
    assert hub.files == {file.name: file.read_bytes() for file in Path("out").iterdir()} | kept


def test_a_push_that_is_refused_keeps_the_exported_model(run: None, hub: UploadHub) -> None:
    done = push(hub, "hf_wrong")
    assert (done.returncode, hub.files, Path("out/README.md").exists()) == (1, {}, True)
    assert done.stderr.endswith("repeat with hf upload me/sums out\n")
