"""From an agent's request to the tokens that its turn may have, with vLLM's parsers and xgrammar, but no engine."""

import asyncio
import itertools
import json
import threading
from types import SimpleNamespace

import numpy as np
import pytest
from scripted_episodes import END, call, tokenizer_with
from vllm.config import StructuredOutputsConfig
from vllm.entrypoints.openai.chat_completion.protocol import ChatCompletionRequest
from vllm.parser.parser_manager import ParserManager
from vllm.sampling_params import SamplingParams

from gvm_tasks.datatypes.constraint import ANY, FORCED, ConstraintError, bits_of
from gvm_tasks.environments.constraints import CallFormat, constraint_for
from gvm_vllm import samples_grammar
from gvm_vllm.samples_grammar import Grammars, grammar_of

TOKENIZER = tokenizer_with(special=("<|im_start|>", "<|python_tag|>", END))
PARAMETERS = {"type": "object", "properties": {"a": {"type": "integer"}}, "required": ["a"]}
NAMED = {"type": "function", "function": {"name": "add"}}


def tools(**more):
    return [{"type": "function", "function": {"name": n, "parameters": PARAMETERS} | more} for n in ("add", "sub")]


def json_schema(schema):
    return {"type": "json_schema", "json_schema": {"name": "answer", "schema": schema}}


def grammars(backend="auto"):
    model = SimpleNamespace(get_vocab_size=lambda: len(TOKENIZER), hf_config=SimpleNamespace(model_type="qwen2"))
    structured = StructuredOutputsConfig(backend=backend)
    engine = SimpleNamespace(
        vllm_config=SimpleNamespace(model_config=model, structured_outputs_config=structured, speculative_config=None),
        renderer=SimpleNamespace(get_tokenizer=lambda: TOKENIZER, get_eos_token_id=lambda: TOKENIZER.eos_token_id),
        input_processor=SimpleNamespace(generation_config_fields={}),
    )
    return Grammars(engine)


def allowed_in(constraint, text, *, backend="auto", stop_token_ids=()):
    async def read():
        of_server, params = grammars(backend), SamplingParams(stop_token_ids=list(stop_token_ids))
        return await of_server.allowed(await of_server.of(constraint), params, TOKENIZER.encode(text))

    return asyncio.run(read())


def allows(constraint, text):
    try:
        allowed_in(constraint, text + END)
    except ConstraintError as error:
        if "none of the model's tokens" not in str(error):
            raise
        return False
    return True


def choices(allowed, position):
    bits = np.unpackbits(bits_of(allowed.sets[allowed.indices[position]]), bitorder="little")
    return {TOKENIZER.decode([token]) for token in np.flatnonzero(bits)}


@pytest.mark.parametrize("parser", ["hermes", "qwen3_coder", "glm45", "llama3_json"])
def test_every_request_gets_the_grammar_that_vllm_serves_it_with(parser):
    formats = [None, {"type": "json_object"}, json_schema(PARAMETERS)]
    served = ParserManager.get_parser(tool_parser_name=parser, enable_auto_tools=True)
    for choice, is_strict, output, is_parallel in itertools.product(
        ["auto", "none", "required", NAMED], [False, True], formats, [True, False]
    ):
        fields = {"tools": tools(strict=is_strict), "tool_choice": choice, "response_format": output}
        constraint = constraint_for(**fields, parallel_tool_calls=is_parallel, calls=parser)
        grammar = constraint and grammar_of(constraint, TOKENIZER)
        request = ChatCompletionRequest(messages=[], **fields, parallel_tool_calls=is_parallel)
        expected = served(TOKENIZER, request.tools).adjust_request(request).extract_structured_outputs()
        assert (grammar and grammar.params()) == expected, fields


def test_each_position_has_the_tokens_that_the_schema_leaves():
    constraint = constraint_for([], None, json_schema({"enum": ["yes", "no"]}), calls=None)
    allowed = allowed_in(constraint, '"no"' + END)
    assert allowed.indices.tolist() == [FORCED, 0, FORCED, FORCED, FORCED]
    assert choices(allowed, 1) == {"y", "n"}

    other_end = TOKENIZER.convert_tokens_to_ids("<|python_tag|>")
    assert choices(allowed_in(constraint, '"no"' + END, stop_token_ids=[other_end]), 4) == {END, "<|python_tag|>"}


def test_a_long_text_needs_few_sets():
    constraint = constraint_for([], None, json_schema({"type": "string"}), calls=None)
    assert len(allowed_in(constraint, json.dumps("many words " * 100) + END).sets) <= 2


def test_a_reasoning_model_writes_freely_until_its_reasoning_ends():
    constraint = constraint_for([], None, {"type": "json_object"}, calls=None, reasoning_end="</think>")
    allowed = allowed_in(constraint, '<think>So {"</think>{}' + END)
    assert allowed.indices[:7].tolist() == [ANY] * 7
    assert allowed.indices[7] == FORCED
    assert allows(constraint, "<think>It may end here.")
    assert not allows(constraint, "<think></think>")
    assert not allows(constraint, "<think></think>Seven")


def test_a_forced_call_ends_the_reasoning():
    constraint = constraint_for(tools(strict=True), NAMED, None, calls="hermes", reasoning_end="</think>")
    assert allows(constraint, "<think>So</think>" + call("add", a=1))
    assert allows(constraint, "<think>So" + call("add", a=1))
    assert not allows(constraint, "<think>So" + call("sub", a=1))
    assert not allows(constraint, "<think>So</think>" + call("add", a="one"))


def test_a_format_of_its_own_gets_a_grammar_from_what_the_template_writes():
    def write(call):
        return f"[{call['name']}|{call['arguments']['n']}|{call['arguments']['text']}]"

    def read(text, _tools):
        parts = [each.split("|") for each in text[1:-1].split("][")]
        return [{"name": name, "arguments": {"n": int(n), "text": words}} for name, n, words in parts]

    own = tools(parameters={"properties": {"n": {"type": "integer"}, "text": {"type": "string"}}})
    required, named = (constraint_for(own, each, None, calls=CallFormat(write, read)) for each in ("required", NAMED))
    texts = ["[add|-3|two words]", "[sub|3|a][add|4|b]", "[add|x|a]", "[mul|3|a]", "7"]
    assert [allows(required, text) for text in texts] == [True, True, False, False, False]
    assert [allows(named, text) for text in texts] == [True, False, False, False, False]


def test_the_tags_of_such_a_format_are_forced_as_whole_tokens():
    def read(text, _tools):
        return [{"name": "add", "arguments": {"a": text.removeprefix("<tool_call>").removesuffix("</tool_call>")}}]

    calls = CallFormat(lambda call: f"<tool_call>{call['arguments']['a']}</tool_call>", read)
    constraint = constraint_for(tools(parameters={"properties": {"a": {"type": "string"}}}), NAMED, None, calls=calls)
    indices = allowed_in(constraint, "<tool_call>x</tool_call>" + END).indices
    assert (indices[0], indices[-1]) == (FORCED, FORCED)


@pytest.mark.parametrize("reasoning_end", [None, "</think>"])
@pytest.mark.parametrize(
    "schema",
    [
        {"type": "integr"},
        {"type": "integer", "multipleOf": 3},
        {"$ref": "#/$defs/missing"},
        {"type": "string", "pattern": "(a"},
        {"type": "integer", "minimum": 5, "maximum": 1},
        json.loads('{"items": ' * 300 + "{}" + "}" * 300),
    ],
)
def test_a_bad_schema_is_refused_by_its_field(schema, reasoning_end):
    constraint = constraint_for([], None, json_schema(schema), calls=None, reasoning_end=reasoning_end)
    with pytest.raises(ConstraintError, match=r"^response_format: .*simplify the schema$"):
        allowed_in(constraint, "")


def test_a_bad_tool_is_refused_by_its_field():
    constraint = constraint_for(tools(strict=True, parameters={"type": "integr"}), "required", None, calls="hermes")
    with pytest.raises(ConstraintError, match=r"^tools: .*integr"):
        allowed_in(constraint, "")


def test_a_slow_schema_is_refused_until_it_has_compiled_and_holds_up_no_other(monkeypatch):
    slow, other = (constraint_for([], None, json_schema({"const": number}), calls=None) for number in (1, 2))
    may_finish = threading.Event()

    def held(constraint, tokenizer):
        assert constraint != slow or may_finish.wait(300)
        return grammar_of(constraint, tokenizer)

    async def ask():
        of_server = grammars()
        with monkeypatch.context() as hurried:
            hurried.setattr(samples_grammar, "COMPILE_SECONDS", 0)
            with pytest.raises(ConstraintError, match=r"response_format.*within 0 s"):
                await of_server.of(slow)
        assert await of_server.of(other)
        may_finish.set()
        await asyncio.to_thread(of_server._compiling.shutdown)
        assert await of_server.of(slow)

    monkeypatch.setattr(samples_grammar, "grammar_of", held)
    asyncio.run(ask())


def test_a_server_with_another_backend_refuses_constraints():
    with pytest.raises(ConstraintError, match=r"xgrammar.*engineArgs.*guidance"):
        allowed_in(constraint_for([], None, {"type": "json_object"}, calls=None), "", backend="guidance")
