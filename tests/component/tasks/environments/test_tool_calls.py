"""Calls of tools are read as by vLLM's own parsers, for each family that the manual lists."""

import json
from functools import cache
from typing import Any

import pytest
from scripted_episodes import END, call, spec_with, tokenizer_with
from vllm.entrypoints.openai.chat_completion.protocol import ChatCompletionRequest
from vllm.parser.parser_manager import ParserManager

from gvm_tasks.environments.chat_format import ChatFormat
from gvm_tasks.environments.tool_calls import converted_arguments, looks_like_call, with_declared_types

PROPERTIES = {
    "text": {"type": "string"},
    "count": {"type": "integer"},
    "share": {"type": "number"},
    "flag": {"type": "boolean"},
    "items": {"type": "array"},
    "maybe": {"anyOf": [{"type": "string"}, {"type": "null"}]},
    "level": {"enum": [1, 2]},
}
TOOLS = [{"type": "function", "function": {"name": "f", "parameters": {"type": "object", "properties": PROPERTIES}}}]
GO = [{"role": "user", "content": "Go."}]
QWEN = ("<|im_start|>", END)
GLM = ("[gMASK]", "<sop>", "<|system|>", "<|assistant|>", "<|user|>", "<|observation|>")
LLAMA = ("<|start_header_id|>", "<|end_header_id|>", "<|python_tag|>", "<|eom_id|>", "<|eot_id|>")
SERVED = {  # special tokens, --tool-call-parser, --reasoning-parser
    "qwen2_5": (QWEN, "hermes", None),
    "qwen3": (QWEN, "hermes", "qwen3"),
    "qwen3_5_think": (QWEN, "qwen3_coder", "qwen3"),
    "glm4moe": (GLM, "glm45", "glm45"),
    "llama3_1": (LLAMA, "llama3_json", None),
}

VALUES = [
    *(("text", each) for each in ("    return 1\n", "\n\ta\n\n", "", "007", "null", '"a"')),
    *(("count", each) for each in ("140", "140.0", " 7 ", "1.5", "seven", "null", "1e999")),
    *(("share", each) for each in ("2", "2.0", "0.50", "1e3", "nan")),
    *(("flag", each) for each in ("true", "False", "1", "yes")),
    *(("items", each) for each in ('[1, "a"]', "['a']", "[NaN]")),
    *(("maybe", each) for each in ("null", "None", "7")),
    ("level", "2"),
    ("undescribed", "7"),
]


def xml(key: str, value: str, name: str = "f") -> str:
    return f"<tool_call>\n<function={name}>\n<parameter={key}>\n{value}\n</parameter>\n</function>\n</tool_call>"


def glm(key: str, value: str, name: str = "f") -> str:
    return f"<tool_call>{name}\n<arg_key>{key}</arg_key>\n<arg_value>{value}</arg_value>\n</tool_call>"


def llama(key: str, value: str, name: str = "f") -> str:
    return json.dumps({"name": name, "parameters": {key: value}})


def hermes(key: str, value: str, name: str = "f") -> str:
    return call(name, **{key: value})


def turns(write: Any, thoughts: str = "") -> list[str]:
    one = write("count", "1")
    forms = [f"Before. {one} After.", f"{one}\n{one}", write("count", "1", "other"), one.removesuffix("</tool_call>")]
    return [thoughts + each for each in (*(write(*pair) for pair in VALUES), *forms, "It is 7.", "<tool_call>")]


THOUGHTS = "<think>\nHm.\n</think>\n\n"
BROKEN = ['<tool_call>\n{"name": "f"}\n</tool_call>', f"{call('f')}\n<tool_call>\n{{\n</tool_call>"]
TURNS = {
    "qwen2_5": [*turns(hermes), *BROKEN],
    "qwen3": [*turns(hermes, THOUGHTS), f"<think>\n{call('f')}\n</think>\n\nIt is 7."],
    "qwen3_5_think": [
        *turns(xml, "Hm.\n</think>\n\n"),
        f"Hm. {xml('count', '1')}",
        "Hm.</think><function=f><parameter=text>a<parameter=count>1</parameter></function>",
    ],
    "glm4moe": [*turns(glm, THOUGHTS), f"{THOUGHTS}<tool_call>f</tool_call>", f"<think>Hm. {glm('count', '1')}"],
    "llama3_1": [
        *turns(llama),
        *turns(llama, "<|python_tag|>"),
        '<|python_tag|>{\n "type": "function",\n "name": "f",\n "arguments": {"count": 1}\n}',
        "It is \\boxed{7}.",
    ],
}


@cache
def chat_of(template: str) -> tuple[ChatFormat, Any]:
    tokenizer = tokenizer_with(template, SERVED[template][0])
    return ChatFormat(spec_with({"class": "own:Tools"}), tokenizer), tokenizer


def read(template: str, turn: str, end: str = "", messages: Any = GO) -> dict[str, Any]:
    chat, tokenizer = chat_of(template)
    token_ids = tokenizer.encode(turn + (end or tokenizer.eos_token))
    prompt = chat.text_of(messages, TOOLS, {}, continues_last=messages[-1]["role"] == "assistant")
    return chat.read(token_ids, after=prompt, tools=TOOLS)


def calls_in(message: dict[str, Any]) -> list[tuple[str, Any]]:
    return [(each["function"]["name"], each["function"]["arguments"]) for each in message.get("tool_calls", ())]


@pytest.mark.parametrize("template", SERVED)
def test_calls_are_read_as_vllm_reads_them_but_with_declared_types(template: str) -> None:
    (_, tool_parser, reasoning_parser), (_, tokenizer) = SERVED[template], chat_of(template)
    parser = ParserManager.get_parser(tool_parser, reasoning_parser, enable_auto_tools=True)
    recognised = chat_of(template)[0].turn_format
    assert (recognised.tool_call_parser, recognised.reasoning_parser) == (tool_parser, reasoning_parser)
    request = ChatCompletionRequest(model="policy", messages=GO, tools=TOOLS, tool_choice="auto")
    served = {}
    for turn in TURNS[template]:
        *_, calls = parser(tokenizer, request.tools).parse(turn, request, enable_auto_tools=True)
        parsed = [{"name": each.name, "arguments": json.loads(each.arguments)} for each in calls or ()]
        served[turn] = [tuple(with_declared_types(each, TOOLS).values()) for each in parsed]
    assert sum(map(bool, served.values())) > len(VALUES)
    ours = {turn: calls_in(read(template, turn)) for turn in served}
    assert {turn: (ours[turn], calls) for turn, calls in served.items() if ours[turn] != calls} == {}


def test_text_keeps_its_white_space_and_a_whole_number_is_an_integer() -> None:
    message = read(
        "qwen3_5_think", f"Hm.\n</think>\n\nSo. {xml('text', '    return 1' + chr(10))}{xml('count', '140.0')}"
    )
    assert repr(calls_in(message)) == repr([("f", {"text": "    return 1\n"}), ("f", {"count": 140})])
    assert (message["reasoning_content"], message["content"]) == ("Hm.", "So.")


@pytest.mark.parametrize(("template", "write"), [("qwen2_5", hermes), ("llama3_1", llama)])
@pytest.mark.parametrize(
    ("key", "written", "passed"),
    [
        ("count", "3", 3),
        ("count", 3, 3),
        ("count", "1.5", "1.5"),
        ("share", "2.0", 2.0),
        ("flag", "False", False),
        ("items", '[1, "a"]', [1, "a"]),
        ("text", "007", "007"),
        ("maybe", "null", "null"),
        ("undescribed", "7", "7"),
    ],
)
def test_a_quoted_argument_gets_its_declared_type_and_is_counted(template, write, key, written, passed) -> None:
    (function,) = (each["function"] for each in read(template, write(key, written))["tool_calls"])
    assert repr(function["arguments"]) == repr({key: passed})
    assert converted_arguments([function], write(key, written)) == [key] * (written != passed)


def test_an_agent_gets_a_quoted_argument_as_vllm_would_give_it() -> None:
    tokenizer = tokenizer_with()
    chat = ChatFormat(spec_with({"agent": "own:Agent"}), tokenizer)
    token_ids = tokenizer.encode(hermes("count", "3") + tokenizer.eos_token)
    assert calls_in(chat.read(token_ids, after=chat.text_of(GO, TOOLS, {}), tools=TOOLS)) == [("f", {"count": "3"})]


def test_tags_of_thoughts_stay_in_an_argument_although_vllm_removes_them() -> None:
    assert calls_in(read("qwen3", THOUGHTS + hermes("text", "<think>a</think>"))) == [
        ("f", {"text": "<think>a</think>"})
    ]


def test_a_call_may_begin_in_a_prefill() -> None:
    messages = [*GO, {"role": "assistant", "content": '<tool_call>\n{"name":'}]
    assert calls_in(read("qwen2_5", ' "f", "arguments": {}}\n</tool_call>', messages=messages)) == [("f", {})]


def test_llamas_results_follow_its_end_of_message_also_after_two_calls() -> None:
    chat, tokenizer = chat_of("llama3_1")
    turn = read("llama3_1", f"<|python_tag|>{llama('text', 'a')}; {llama('text', 'b')}", "<|eom_id|>")
    assert calls_in(turn) == [("f", {"text": "a"}), ("f", {"text": "b"})]
    results = [{"role": "tool", "content": "done"}] * 2
    between = chat.continuation(turn, tokenizer.convert_tokens_to_ids("<|eom_id|>"), results, {})
    assert between.text.startswith("<|start_header_id|>ipython")


@pytest.mark.parametrize("text", [*BROKEN, "<|python_tag|>f(1)", "{'name': 'f'}", "[TOOL_CALLS]f", "<function=f>"])
def test_tool_call_attempts_are_distinguished_from_prose(text: str) -> None:
    assert looks_like_call(text, TOOLS)
    assert not looks_like_call('A tool call would give {"name": "Ada"}.', TOOLS)
