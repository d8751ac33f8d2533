"""The `vllm serve` command of a model that was trained on episodes. test_served_agent.py runs it."""

import json
import shlex

import pytest
from scripted_episodes import call, spec_with, tokenizer_with
from transformers import AutoTokenizer
from vllm.entrypoints.openai.chat_completion.protocol import ChatCompletionRequest
from vllm.parser.parser_manager import ParserManager

from gvm_cli.export.base import Base
from gvm_cli.export.serve_command import prepare_for_episodes
from gvm_tasks.environments.chat_format import ChatFormat

ON_HUB = Base(path="org/base", revision="abc", is_on_hub=True)
AGENT = {"agent": "own:run"}


def options_of(folder, template, environment=AGENT, base=ON_HUB, **model):
    tokenizer_with(template).save_pretrained(folder)
    spec = spec_with(environment, model={"path": "policy", **model})
    command = prepare_for_episodes(folder, spec, base, name="my model")
    lines = [shlex.split(line) for line in command.text.split(" \\\n")]
    return {first: values for first, *values in lines}, " ".join(command.notes)


def test_the_policy_has_every_name_under_which_it_answered_but_not_an_external_judges(tmp_path):
    models = {"gpt-4o": "policy", "the user": "untrained", "judge": "external"}
    options, notes = options_of(tmp_path, "qwen2_5", AGENT | {"models": models})
    assert (options["vllm"], options["--served-model-name"]) == (
        ["serve", "my model"],
        ["policy", "gpt-4o", "the user"],
    )
    assert options["--enable-auto-tool-choice"] == ["--tool-call-parser", "hermes"]
    assert ("--reasoning-parser" in options, notes) == (False, "")


def test_the_parser_of_reasoning_learns_that_the_template_turns_it_off(tmp_path):
    options, _ = options_of(tmp_path, "qwen3_5_nothink", chatTemplateKwargs={"style": "it's plain"})
    assert options["--reasoning-parser"] == ["qwen3"]
    assert json.loads(*options["--default-chat-template-kwargs"]) == {"style": "it's plain", "enable_thinking": False}
    options, _ = options_of(tmp_path, "qwen3_5_nothink", chatTemplateKwargs={"enable_thinking": True})
    assert json.loads(*options["--default-chat-template-kwargs"]) == {"enable_thinking": True}


def test_the_card_says_if_vllm_has_no_parser(tmp_path):
    options, notes = options_of(tmp_path, "smollm2")
    assert ("--enable-auto-tool-choice" in options, "no parser" in notes) == (False, True)


def test_an_adapter_is_served_on_its_base_with_its_own_tokenizer_and_no_directory_is_named(tmp_path):
    (tmp_path / "adapter_config.json").write_text(
        json.dumps({"peft_type": "LORA", "r": 24, "base_model_name_or_path": "x"})
    )
    options, _ = options_of(tmp_path, "qwen2_5")
    assert (options["vllm"], options["--revision"][0], options["--tokenizer"]) == (
        ["serve", "org/base"],
        "abc",
        ["my model"],
    )
    assert (options["--lora-modules"], options["--enable-lora"]) == (["policy=my model"], ["--max-lora-rank", "32"])
    options, _ = options_of(tmp_path, "qwen2_5", base=Base(path="/home/me/base", revision=None, is_on_hub=False))
    assert (options["vllm"], options["--served-model-name"]) == (["serve", "base"], ["base-of-policy"])


TOOLS = [{"type": "function", "function": {"name": "f", "parameters": {"type": "object", "properties": {}}}}]
GO = {"role": "user", "content": "Go."}


@pytest.mark.parametrize(
    ("template", "reasoning", "written_call"),
    [
        ("qwen2_5", "", call("f")),
        ("qwen3", "<think>\nHm.\n</think>\n\n", call("f")),
        ("qwen3_5_think", "Hm.\n</think>\n\n", "<tool_call>\n<function=f>\n</function>\n</tool_call>"),
    ],
)
def test_a_turn_that_vllm_has_parsed_comes_back_as_the_prompt_of_training(tmp_path, template, reasoning, written_call):
    spec, tokenizer = spec_with(AGENT), tokenizer_with(template)
    chat = ChatFormat(spec, tokenizer)
    tokenizer.save_pretrained(tmp_path)
    for _ in range(2):  # as after training the exported model further
        prepare_for_episodes(tmp_path, spec, ON_HUB, name="model")
    exported = AutoTokenizer.from_pretrained(tmp_path)
    parser = ParserManager.get_parser(*chat.turn_format[2:4], enable_auto_tools=True)
    request = ChatCompletionRequest(model="policy", messages=[GO], tools=TOOLS, tool_choice="auto")

    for reply in (written_call, f"So.\n{written_call}", f"So.\n\n{written_call}", "It is 7.", " It is 7.\n"):
        token_ids = tokenizer.encode(reasoning + reply + tokenizer.eos_token)
        trained = chat.read(token_ids, after=chat.text_of([GO], TOOLS, {}), tools=TOOLS)
        thoughts, content, _ = parser(tokenizer, request.tools).parse(
            reasoning + reply, request, enable_auto_tools=True
        )
        served = trained | {"content": content or ""} | ({"reasoning_content": thoughts} if thoughts else {})
        following = {"role": "tool" if "tool_calls" in trained else "user", "content": "More."}
        for dropped in ("", "reasoning_content"):
            one, other = ([GO, {k: v for k, v in m.items() if k != dropped}, following] for m in (trained, served))
            prompt = exported.apply_chat_template(other, tools=TOOLS, add_generation_prompt=True, tokenize=False)
            assert prompt == chat.text_of(one, TOOLS, {})
