"""Prompts that end with the beginning of the answer, variables of the chat template, and responses ended by a text."""

import json
from pathlib import Path

import pytest
from tests.support.real_shapes import byte_tokenizer

from gvm_api.spec import JobSpec, RewardSpec
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.prompts.loading import load_prompts
from gvm_tasks.rewards.response_text import ResponseText

TOKENIZER = byte_tokenizer(300)
QUESTION = "<|im_start|>user\nQ: 2+2?<|im_end|>\n<|im_start|>assistant\n"


def load(folder: Path, prefill, answer="4", **model):
    messages = [{"role": "user", "content": "2+2?"}, {"role": "assistant", "content": prefill}]
    (folder / "train.jsonl").write_text(json.dumps({"prompt": messages, "answer": answer}))
    spec = {
        "model": {"path": "m", **model},
        "dataset": {"path": str(folder / "train.jsonl"), "promptTemplate": "Q: {prompt}"},
        "algorithm": {"promptsPerIteration": 1, "updatesPerIteration": 1},
    }
    return load_prompts(JobSpec.model_validate(spec), TOKENIZER)[0]


@pytest.mark.parametrize("prefill", ["Let me think", "<think>\n", "The answer is ", "Step 4", "It is below 14."])
def test_the_model_continues_a_last_assistant_message(tmp_path: Path, prefill: str) -> None:
    prompts = load(tmp_path, prefill)

    assert TOKENIZER.decode(prompts.prompts[0].token_ids) == QUESTION + prefill
    assert any(
        "ends with an assistant message, which the model reads and continues" in str(w) for w in prompts.warnings
    )


def test_a_prefill_may_have_text_parts_and_cannot_end_its_turn(tmp_path: Path) -> None:
    (prompt,) = load(tmp_path, [{"type": "text", "text": "So <|im_end|> then"}]).prompts

    assert TOKENIZER.decode(prompt.token_ids) == f"{QUESTION}So <|im_end|> then"
    assert prompt.token_ids.count(TOKENIZER.eos_token_id) == 1


@pytest.mark.parametrize("solution", ["4", "2+2=4.", "So $\\boxed{4}$.\n", "#### 4", "<answer>4</answer>", "**4**"])
def test_a_whole_solution_is_refused(tmp_path: Path, solution: str) -> None:
    with pytest.raises(ValueError, match="row 1, column 'prompt' ends with an assistant message that gives the answer"):
        load(tmp_path, solution)


def test_a_template_that_drops_the_prefill_is_named(tmp_path: Path) -> None:
    template = "{% for m in messages if m.role == 'user' %}{{ m.content }}{% endfor %}"
    with pytest.raises(ValueError, match=r"spec\.model\.chatTemplate: .* leaves out the assistant message .*'Well'"):
        load(tmp_path, "Well", chatTemplate=template)


def test_variables_reach_the_template(tmp_path: Path) -> None:
    template = "{{ enable_thinking }}{% for m in messages %} {{ m.content }}{% endfor %}"

    prompts = load(tmp_path, "Well", chatTemplate=template, chatTemplateKwargs={"enable_thinking": False, "other": 1})

    assert prompts.prompts[0].text == "False Q: 2+2? Well"
    unused = "spec.model.chatTemplateKwargs: other has no effect, because the chat template does not use it"
    assert unused in map(str, prompts.warnings)


@pytest.mark.parametrize(
    ("sampled", "seen"), [("4</answer>", "4</answer>"), ("4 é", "4 é"), ("4<|im_end|>", "4"), ("4;", "4")]
)
def test_a_response_keeps_its_stop_string_but_not_its_stop_token(sampled: str, seen: str) -> None:
    text = ResponseText(TOKENIZER, RewardSpec(), ("</answer>", "é"))
    prompt = Prompt(id="1", text="x", token_ids=tuple(TOKENIZER.encode("x")), answer="4")

    assert text.read(prompt, TOKENIZER.encode(sampled), is_cut_off=False)[0] == seen
