"""Supervised steps on two ranks against TRL's SFTTrainer, which gets the same rows as text, and the KL reference."""

import json
import os
import subprocess
from contextlib import chdir
from pathlib import Path

import pytest
import torch
from benchmarks.versus_trl.sft import train_with_trl
from peft import PeftModel
from tests.support.sequences import project
from transformers import AutoModelForCausalLM
from warm_python import warm_python

from gvm_api.load import load_job

ROWS = [{"prompt": f"{7**n}+2=", "response": f"{n}+2;" * (n % 3) + f"#{7**n + 2}"} for n in range(5)]
RATE = 0.01
COMMON = {
    "sft": {"dataset": {"path": "sft.jsonl"}, "steps": 3, "batchSize": len(ROWS), "learningRate": 0.02},
    "rollout": {"maxResponseTokens": 16, "temperature": 0.7},
    "algorithm.klCoefficient": 0.1,
    "learner.microBatchTokens": 32,
    "learner.learningRate": RATE,
    "learner.adamEpsilon": 1e-3,  # so that the weights depend on the size of each gradient, not only on its sign
}
LORA = {"model.lora": {"rank": 2, "export": "adapter"}}
CASES = {
    "plain-0": {"dataset.useChatTemplate": False},
    "chat-3": {"learner.zeroStage": 3},
    "lora-2": LORA | {"learner.zeroStage": 2},
    "lora-3": LORA | {"learner.zeroStage": 3, "learner.gradientCheckpointing": True},
}
TURNS = (
    "{% for m in messages %}{% if m.role == 'user' %}{{ m.content }}"
    "{% else %}{% generation %}{{ m.content }}{{ eos_token }}{% endgeneration %}{% endif %}{% endfor %}"
)
CONVERSATIONS = [
    {
        "messages": [
            {"role": role, "content": row[key]}
            for row in (first, ROWS[0])
            for role, key in (("user", "prompt"), ("assistant", "response"))
        ]
    }
    for first in ROWS
]
OTHERS = {
    "turns": {"model.chatTemplate": TURNS, "sft.dataset": {"path": "turns.jsonl"}},
    "bfloat16": LORA | {"learner.zeroStage": 2, "model.dtype": "bfloat16"},
    "one-example": {"learner.zeroStage": 2, "sft.batchSize": 1, "learner.adamEpsilon": 1e-15},
}


@pytest.fixture(scope="module", autouse=True)
def _trained(tmp_path_factory):
    with chdir(tmp_path_factory.mktemp("sft")):
        Path("sft.jsonl").write_text("".join(json.dumps(row) + "\n" for row in ROWS))
        Path("turns.jsonl").write_text("".join(json.dumps(row) + "\n" for row in CONVERSATIONS))
        for name, changes in (CASES | OTHERS).items():
            project.write_project(Path(), COMMON | changes)
            Path("job.yaml").rename(f"{name}.yaml")
        torchrun = [*warm_python(), "-m", "torch.distributed.run", "--standalone", "--nproc-per-node=2"]
        program = Path(__file__).with_name("sft_program.py")
        subprocess.run([*torchrun, program, "."], env=os.environ | {"OMP_NUM_THREADS": "1"}, timeout=600, check=True)
        yield


def result(name):
    return json.loads(Path(name, "result.json").read_text())


@pytest.mark.parametrize("name", CASES)
def test_losses_gradient_norms_and_weights_are_those_of_trl(name):
    spec, steps = load_job(Path(f"{name}.yaml")).spec, []
    model = AutoModelForCausalLM.from_pretrained("base")
    if spec.model.lora:
        model = PeftModel.from_pretrained(model, f"{name}/initial", is_trainable=True)

    def said(role, text):
        return [{"role": role, "content": text}] if spec.dataset.use_chat_template else text

    rows = [{"prompt": said("user", row["prompt"]), "completion": said("assistant", row["response"])} for row in ROWS]
    model = train_with_trl(spec, rows, lambda *step: steps.append(list(step)), model=model)
    torch.testing.assert_close(result(name)["steps"], steps, rtol=1e-4, atol=0)
    expected = (model.merge_and_unload() if spec.model.lora else model).state_dict()
    torch.testing.assert_close(project.read_weights(Path(name, "tuned")), dict(expected), rtol=0, atol=1e-5)


def test_the_loss_of_conversations_is_that_of_trl_with_assistant_only_loss():
    spec, steps = load_job(Path("turns.yaml")).spec, []
    model = AutoModelForCausalLM.from_pretrained("base")
    train_with_trl(spec, CONVERSATIONS, lambda *step: steps.append(list(step)), model=model)
    torch.testing.assert_close(result("turns")["steps"], steps, rtol=1e-4, atol=0)


@pytest.mark.parametrize("name", CASES | OTHERS)
def test_the_result_is_the_reference_also_after_a_resume(name):
    first, second, resumed = result(name)["kl"]
    assert first == pytest.approx(0, abs=1e-9)
    assert second > 1e-3
    assert resumed == pytest.approx(second, rel=1e-5)


def test_adam_starts_anew_so_its_first_step_has_the_size_of_the_learning_rate():
    tuned, updated = (project.read_weights(Path("one-example", at))["model.norm.weight"] for at in ("tuned", "updated"))
    assert (updated - tuned).abs().tolist() == pytest.approx([RATE] * 8, rel=1e-3)
