"""The model card's program has the run's prompt tokens, and gives its greedy response."""

import json
import shutil
from pathlib import Path

import pytest
import torch
from current_models import write_adapter
from tokenizers import Tokenizer, normalizers
from transformers import AutoModelForCausalLM

from gvm_api.spec import JobSpec
from gvm_cli.export.serving import adapt_for_serving
from gvm_cli.export.snippet import frame_notes, snippet
from gvm_runs.inputs import RunInputs
from gvm_tasks.prompts.loading import load_prompts
from gvm_tasks.prompts.tokenizer import load_tokenizer
from gvm_trainer.export.merging import merge_adapter
from gvm_trainer.records.inputs import describe_inputs

POLICY = Path(__file__).parents[3] / "examples/arithmetic/policy"
TEMPLATE = (
    "{% for tool in tools or [] %}{{ tool.function.name }}{% endfor %}{{ mark }}"
    "{% for m in messages %}{{ m.role | length }}{{ m.content }};{% endfor %}{{ '=' * add_generation_prompt }}"
)
SYSTEM, QUESTION = {"role": "system", "content": "7#"}, {"role": "user", "content": "12+25"}
REPLY = {"role": "assistant", "content": "3+4"}
ROWS = {
    "text": {"prompt": "12+25"},
    "system": {"prompt": [SYSTEM, QUESTION]},
    "examples": {"prompt": [SYSTEM, {"role": "user", "content": "1+1"}, REPLY, QUESTION]},
    "prefill": {"prompt": [QUESTION, REPLY]},
    "columns": {
        "prompt": [QUESTION],
        "chat_template_kwargs": {"mark": "##"},
        "tools": [{"type": "function", "function": {"name": "88"}}],
    },
}


def start_run(folder: Path, rows: list[dict], template: str = "#{prompt}"):
    """The job, its first prompt's tokens, and the recorded inputs. The tokenizer has a rule that its class lacks."""
    shutil.copytree(POLICY, model := folder / "model")
    backend = Tokenizer.from_file(str(model / "tokenizer.json"))
    backend.normalizer = normalizers.Replace("25", "52")
    backend.save(str(model / "tokenizer.json"))
    (folder / "d.jsonl").write_text("".join(json.dumps(row | {"answer": "37"}) + "\n" for row in rows))
    (folder / "e.jsonl").write_text(json.dumps(rows[0] | {"prompt": "1+1=", "answer": "2"}))
    spec = JobSpec.model_validate(
        {
            "model": {"path": str(model), "chatTemplate": TEMPLATE, "dtype": "float32"},
            "dataset": {"path": str(folder / "d.jsonl"), "systemPrompt": "0+", "promptTemplate": template},
            "algorithm": {"promptsPerIteration": 1, "updatesPerIteration": 1},
            "rollout": {"maxResponseTokens": 12},
            "evaluation": {"datasets": [{"name": "test", "path": str(folder / "e.jsonl")}]},
        }
    )
    training, _ = load_prompts(spec, load_tokenizer(spec.model))
    describe_inputs(spec, folder, training, {}).write(folder)
    return spec, list(training.prompts[0].token_ids), RunInputs.read(folder)


@pytest.mark.parametrize("form", ["adapter", "merged"])
@pytest.mark.parametrize("kind", ROWS)
def test_the_program_asks_and_ends_as_the_run_did(tmp_path: Path, kind: str, form: str) -> None:
    spec, prompt, inputs = start_run(tmp_path, [ROWS[kind]])
    policy = write_adapter(
        tmp_path / "adapter", AutoModelForCausalLM.from_pretrained(spec.model.path, dtype=torch.float32)
    )
    (tokenizer := load_tokenizer(spec.model)).save_pretrained(tmp_path / "adapter")
    response: list[int] = []
    while len(set(response)) < 3 and len(response) < 12 and tokenizer.eos_token_id not in response:
        response.append(int(policy(torch.tensor([prompt + response])).logits[0, -1].argmax()))
    response = response[: response.index(response[-1]) + 1]
    ignored = {"suppress_tokens": response[:1], "min_new_tokens": 11, "num_beams": 2, "pad_token_id": prompt[-1]}
    (tmp_path / "model/generation_config.json").write_text(json.dumps({"eos_token_id": response[-1:], **ignored}))
    if form == "merged":
        merge_adapter(tmp_path / "adapter", tmp_path / form, spec)
    adapt_for_serving(folder := tmp_path / form, spec)

    variables: dict = {}
    exec(snippet(folder, spec, name=str(folder), inputs=inputs).replace("Your question", "12+25"), variables)

    assert variables["ids"] == prompt
    assert variables["output"][0].tolist() == prompt + response
    assert bool(frame_notes(spec, inputs.frame)) == (kind != "text")


def test_the_program_has_a_value_for_each_column_of_the_template_and_keeps_other_braces(tmp_path: Path) -> None:
    row = {"prompt": "12+25", "Staff No.": "7", "x": "8", "hint": "9", "options": ["3", "4"]}
    spec, prompt, inputs = start_run(tmp_path, [row], "{Staff No.}#{prompt}{x}\n{hint?}\n{options:1}={unknown}")
    shutil.copytree(spec.model.path, folder := tmp_path / "exported")
    load_tokenizer(spec.model).save_pretrained(folder)
    adapt_for_serving(folder, spec)
    program = snippet(folder, spec, name=str(folder), inputs=inputs)
    values = {"question": "12+25", "Staff No.": "7", "x": "8", "hint": "9", "first item": "3", "second item": "4"}
    for name, value in values.items():
        program = program.replace(f"Your {name}", value)
    exec(program, variables := {})
    assert (variables["prompt"], variables["ids"]) == ("7#12+258\n9\n1. 3\n2. 4={unknown}", prompt)


def test_the_program_of_a_run_that_recorded_no_columns_names_what_may_be_one(tmp_path: Path) -> None:
    spec, _, _ = start_run(tmp_path, [{"prompt": "12+25", "hint": "9"}], "{prompt} {hint}")
    program = snippet(Path(spec.model.path), spec, name="model")
    assert "# If these are columns, replace them with your values: {hint}\nprompt = question + ' {hint}'" in program


def test_system_messages_that_differ_are_mentioned_but_not_published(tmp_path: Path) -> None:
    rows = [{"prompt": [SYSTEM | {"content": text}, QUESTION]} for text in ("4711", "4712")]
    spec, _, inputs = start_run(tmp_path, rows)
    frame = inputs.frame
    assert frame_notes(spec, frame) == ["The training rows differed in their system message, so add your own."]
    assert frame.system == []
