"""A model's format of calls and reasoning is recognised by what its chat template renders."""

import pytest
from scripted_episodes import END, call, spec_with, tokenizer_with
from trl import chat_template_utils
from vllm.reasoning import ReasoningParserManager
from vllm.tool_parsers import ToolParserManager

from gvm_tasks.environments import turn_format
from gvm_tasks.environments.chat_format import ChatFormat
from gvm_tasks.environments.turn_format import recognise

AGENT = spec_with({"agent": "own:run"})
TOOLS = [{"type": "function", "function": {"name": "f", "parameters": {"type": "object", "properties": {}}}}]
GO = [{"role": "user", "content": "Go."}]
# Qwen's calls between other tags of roles, as Granite 4 has them.
OTHER_ROLES = """\
{%- for m in messages %}<|role|>{{ m.role }}<|text|>{{ m.content }}
{%- for c in m.tool_calls or [] %}<tool_call>{{ c.function | tojson }}</tool_call>{% endfor %}<|end|>
{%- endfor %}{% if add_generation_prompt %}<|role|>assistant<|text|>OPENING{% endif %}"""


def edited(name):
    return "{# edited #}" + getattr(chat_template_utils, f"{name}_chat_template")


def read(tokenizer, turn):
    chat = ChatFormat(AGENT, tokenizer)
    token_ids = tokenizer.encode(turn + tokenizer.eos_token)
    return chat.read(token_ids, after=chat.text_of(GO, TOOLS, {}), tools=TOOLS)


@pytest.mark.parametrize(
    ("name", "calls", "reasoning", "key"),
    [
        ("qwen2_5", "hermes", None, None),
        ("qwen3", "hermes", "qwen3", "reasoning_content"),
        ("qwen3_instruct_2507_v2", "hermes", None, "reasoning_content"),  # its replies have no </think>
        ("qwen3_5_think", "qwen3_coder", "qwen3", "reasoning_content"),
        ("qwen3_coder", "qwen3_coder", None, None),
        ("glm4moe", "glm45", "glm45", "reasoning_content"),
        ("llama3_1", "llama3_json", None, None),
        ("gemma4", "gemma4", "gemma4", "reasoning_content"),
        ("gptoss", "openai", "openai_gptoss", "thinking"),
        ("deepseek_r1_distill", None, "qwen3", "reasoning_content"),
        ("smollm3", None, "qwen3", "reasoning_content"),
        ("smollm2", None, None, None),
    ],
)
def test_a_template_has_its_format_also_when_edited_and_once_it_is_saved(name, calls, reasoning, key):
    for tokenizer in (tokenizer_with(name), tokenizer_with(edited(name))):
        found = recognise(tokenizer, AGENT.model)
        assert (found.tool_call_parser, found.reasoning_parser, found.reasoning_key) == (calls, reasoning, key)
        assert found.reads_calls == (calls is not None)
        tokenizer.response_template = found.response_template
        assert recognise(tokenizer, AGENT.model) == found


def test_vllm_has_every_parser_that_is_named():
    calls, reasoning = zip(*turn_format._VLLM_PARSERS.values(), strict=True)
    assert {*calls, "hf"} <= set(ToolParserManager.list_registered())
    assert {*filter(None, reasoning), "hf", "olmo3"} <= set(ReasoningParserManager.list_registered())


@pytest.mark.parametrize(("opening", "reasoning"), [("", ""), ("<think>", "Hm.</think>")])
def test_a_familys_calls_are_read_between_other_tags(opening, reasoning):
    tokenizer = tokenizer_with(OTHER_ROLES.replace("OPENING", opening), ("<|role|>", "<|text|>", "<|end|>"))
    message = read(tokenizer, f"{reasoning}So.\n{call('f', text=' a ')}")
    assert (message["content"], message.get("reasoning_content")) == ("So.", "Hm." if reasoning else None)
    assert message["tool_calls"] == [{"type": "function", "function": {"name": "f", "arguments": {"text": " a "}}}]
    assert read(tokenizer, f"{reasoning}It is 7.")["content"] == "It is 7."


def test_tags_of_reasoning_are_text_for_a_model_that_does_not_know_them():
    assert read(tokenizer_with("qwen2_5"), "<think>Hm.</think>7")["content"] == "<think>Hm.</think>7"


def test_calls_in_an_unknown_format_are_not_taken_for_a_familys():
    unknown = OTHER_ROLES.replace("OPENING", "").replace("tool_call>", "use>")
    chat = ChatFormat(AGENT, tokenizer_with(unknown, ("<|role|>", "<|text|>", "<|end|>")))
    assert (chat.why_no_tools.field, chat.turn_format.tool_call_parser) == ("spec.model.responseTemplate", None)


@pytest.mark.parametrize(("reasoning", "parser"), [("thinking", "hf"), ("reasoning_content", None)])
def test_the_jobs_own_response_template_is_kept_and_served_if_vllm_takes_its_fields(reasoning, parser):
    fields = {
        reasoning: {"open": "[", "close": "]"},
        "tool_calls": {"open": "<use>", "close": "</use>", "content": "json"},
        "content": {"close": END},
    }
    own = {"start_anchor": "<|text|>", "fields": fields}
    spec = spec_with({"agent": "own:run"}, model={"path": "policy", "responseTemplate": own})
    found = recognise(tokenizer_with(OTHER_ROLES.replace("tool_call>", "use>")), spec.model)
    assert found[:4] == (own, None, parser, parser)
