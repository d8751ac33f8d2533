"""Requests are read as vLLM's own converters read them, and the clients' libraries read the replies."""

import copy
import json
from types import SimpleNamespace

import anthropic
import httpx2
import openai
import pytest

from gvm_tasks.environments.apis import chat_completions, messages, responses
from gvm_tasks.environments.apis.history import History
from gvm_tasks.environments.turns import Turn

SCHEMA = {"type": "object", "properties": {"b": {"type": "integer"}, "a": {"type": "integer"}}}
CALL = {"type": "function", "id": "call00001", "function": {"name": "add", "arguments": {"a": 1, "b": "ü"}}}
THINKS_AND_CALLS = Turn(
    {"role": "assistant", "reasoning_content": "Hm.", "content": "Wait.", "tool_calls": [CALL, CALL | {"id": "c2"}]},
    is_cut_off=False,
    num_read=30,
    num_written=9,
)
CUT_OFF = Turn({"role": "assistant", "content": "It i"}, is_cut_off=True, num_read=30, num_written=4)
GO = [{"role": "user", "content": "Go."}]


def in_vllm(request):
    """The messages and tools that vLLM's server gives to a chat template, for its own kind of request."""
    from vllm.renderers.chat_utils import _parse_chat_message_content, _postprocess_messages

    class NoImages:
        model_config = SimpleNamespace(enable_prompt_embeds=False)

        def create_parser(self, **_):
            return self

        def mm_placeholder_storage(self):
            return {}

    conversation = []
    for message in request.messages:
        conversation += _parse_chat_message_content(message, NoImages(), "string", False)
    _postprocess_messages(conversation)
    kept = [{key: value for key, value in message.items() if key != "reasoning"} for message in conversation]
    return kept, json.dumps([tool.model_dump() for tool in request.tools])


def in_gvm(api, body):
    request = api.read(copy.deepcopy(body))
    return History(has_developer_role=False).read(request.messages), json.dumps(request.tool_schemas())


def test_chat_completions_are_read_as_by_vllm():
    from vllm.entrypoints.openai.chat_completion.protocol import ChatCompletionRequest

    calls = [
        {"id": "c1", "type": "function", "function": {"name": "add", "arguments": '{"b": 2, "a": 1}'}},
        {"id": "c2", "type": "function", "function": {"name": "add", "arguments": "[broken"}},
    ]
    body = {
        "messages": [
            {"role": "system", "content": [{"type": "text", "text": "Be"}, {"type": "text", "text": "brief."}]},
            {"role": "user", "content": "Go.", "name": "first"},
            {"role": "assistant", "content": None, "reasoning_content": "Hm.", "tool_calls": calls},
            {"role": "tool", "tool_call_id": "c1", "content": "3"},
            {"role": "tool", "tool_call_id": "c2", "content": [{"type": "text", "text": "?"}]},
        ],
        "tools": [
            {"function": {"parameters": SCHEMA, "name": "add", "return": {"type": "integer"}}, "type": "function"},
            {"type": "function", "function": {"strict": True, "name": "stop", "description": "Stop."}},
        ],
    }
    assert in_gvm(chat_completions, body) == in_vllm(ChatCompletionRequest(**body))


def test_responses_are_read_as_by_vllm():
    from vllm.entrypoints.openai.chat_completion.protocol import ChatCompletionRequest
    from vllm.entrypoints.openai.responses.protocol import ResponsesRequest
    from vllm.entrypoints.openai.responses.utils import construct_input_messages, construct_tool_dicts

    tools = [{"type": "function", "name": "add", "parameters": SCHEMA, "strict": False}]
    first = responses.read({"input": "Go.", "tools": tools})
    said = json.loads(responses.write(first, [THINKS_AND_CALLS]).body)["output"]
    results = [{"type": "function_call_output", "call_id": name, "output": "3"} for name in ("call00001", "c2")]
    later = [
        {"role": "assistant", "content": "3"},
        {"role": "user", "content": [{"type": "input_text", "text": "So?"}]},
    ]
    body = {"instructions": "Be brief.", "input": [*GO, *said, *results, *later], "tools": tools}

    theirs = ResponsesRequest(**copy.deepcopy(body))
    converted = construct_input_messages(request_instructions=theirs.instructions, request_input=theirs.input)
    as_chat = ChatCompletionRequest(messages=GO, tools=construct_tool_dicts(theirs.tools, "auto"))
    as_chat.messages = converted  # vLLM does not validate them again
    assert in_gvm(responses, body) == in_vllm(as_chat)
    assert in_gvm(responses, body)[0][2] == THINKS_AND_CALLS.message


def test_anthropics_messages_are_read_as_by_vllm():
    from vllm.entrypoints.anthropic.protocol import AnthropicMessagesRequest
    from vllm.entrypoints.anthropic.serving import AnthropicServingMessages

    said = json.loads(messages.write(messages.read({"messages": GO}), [THINKS_AND_CALLS]).body)["content"]
    results = [
        {"type": "tool_result", "tool_use_id": "call00001", "content": "3"},
        {"type": "tool_result", "tool_use_id": "c2", "content": [{"type": "text", "text": t} for t in "34"]},
        {"type": "text", "text": "So?", "cache_control": {"type": "ephemeral"}},
    ]
    body = {
        "model": "claude",
        "max_tokens": 9,
        "system": [{"type": "text", "text": text} for text in ("x-anthropic-billing-header: 1", "Be", " brief.")],
        "messages": [*GO, {"role": "assistant", "content": said}, {"role": "user", "content": results}],
        "tools": [{"name": "add", "description": "Add.", "input_schema": SCHEMA}],
        "tool_choice": {"type": "any", "disable_parallel_tool_use": True},
    }
    theirs = AnthropicServingMessages.to_chat_completion_request(AnthropicMessagesRequest(**body))
    assert in_gvm(messages, body) == in_vllm(theirs)
    assert in_gvm(messages, body)[0][2] == THINKS_AND_CALLS.message
    ours = messages.read(body)
    assert (ours.tool_choice, ours.parallel_tool_calls) == (theirs.tool_choice, theirs.parallel_tool_calls)


def test_a_developers_message_joins_the_systems_unless_the_template_knows_that_role():
    body = {"instructions": "Be brief.", "input": [*GO, {"role": "developer", "content": "Count."}]}
    assert in_gvm(responses, body)[0] == [{"role": "system", "content": "Be brief.\n\nCount."}, *GO]
    assert History(has_developer_role=True).read(responses.read(body).messages)[-1]["role"] == "developer"


def test_a_history_is_read_rightly_whatever_came_before_it():
    history, more = History(has_developer_role=False), {"role": "user", "content": "More."}
    for sent in (GO, [*GO, more], [more, more], [more], [more, *GO]):
        assert history.read(sent) == sent
    with pytest.raises(ValueError, match=r"messages\.2\.role"):
        history.read([more, *GO, {"role": "robot"}])


def client_of(library, api, *turns):
    def reply(request):
        response = api.write(api.read(json.loads(request.content)), turns)
        return httpx2.Response(200, content=response.body, headers=dict(response.headers))

    http_client = httpx2.Client(transport=httpx2.MockTransport(reply))
    return library(base_url="http://127.0.0.1", api_key="unused", http_client=http_client)


@pytest.mark.parametrize("streams", [False, True])
def test_openais_client_reads_several_choices(streams):
    chat = client_of(openai.OpenAI, chat_completions, THINKS_AND_CALLS, CUT_OFF._replace(is_cut_off=False)).chat
    request = {"model": "gpt", "messages": GO, "n": 2}
    if streams:
        with chat.completions.stream(**request, stream_options={"include_usage": True}) as stream:
            reply = stream.get_final_completion()
    else:
        reply = chat.completions.create(**request)
    first, second = reply.choices
    assert (first.finish_reason, first.message.reasoning, first.message.content) == ("tool_calls", "Hm.", "Wait.")
    assert [call.function.arguments for call in first.message.tool_calls] == ['{"a": 1, "b": "ü"}'] * 2
    assert (second.finish_reason, second.message.content, reply.usage.total_tokens) == ("stop", "It i", 43)


@pytest.mark.parametrize("streams", [False, True])
def test_openais_client_reads_a_response(streams):
    client = client_of(openai.OpenAI, responses, THINKS_AND_CALLS)
    if streams:
        with client.responses.stream(model="gpt", input="Go.") as stream:
            deltas = [event.delta for event in stream if event.type.endswith(".delta")]
            reply = stream.get_final_response()
        assert deltas == ["Hm.", "Wait.", *['{"a": 1, "b": "ü"}'] * 2]
    else:
        reply = client.responses.create(model="gpt", input="Go.")
    assert [item.type for item in reply.output] == ["reasoning", "message", "function_call", "function_call"]
    assert (reply.status, reply.output_text, reply.output[3].call_id) == ("completed", "Wait.", "c2")


def test_a_response_that_was_cut_off_is_incomplete():
    client = client_of(openai.OpenAI, responses, CUT_OFF)
    *_, last = client.responses.create(model="gpt", input="Go.", stream=True)
    assert (last.type, last.response.incomplete_details.reason) == ("response.incomplete", "max_output_tokens")


@pytest.mark.parametrize("streams", [False, True])
@pytest.mark.parametrize(
    ("turn", "reason", "blocks"),
    [
        (THINKS_AND_CALLS, "tool_use", ["Hm.", "Wait.", {"a": 1, "b": "ü"}, {"a": 1, "b": "ü"}]),
        (CUT_OFF, "max_tokens", ["It i"]),
        (CUT_OFF._replace(is_cut_off=False, stop_text="s"), "stop_sequence", ["It i"]),
    ],
)
def test_anthropics_client_reads_a_message(streams, turn, reason, blocks):
    client, request = client_of(anthropic.Anthropic, messages, turn), {"model": "m", "messages": GO, "max_tokens": 9}
    if streams:
        with client.messages.stream(**request) as stream:
            reply = stream.get_final_message()
    else:
        reply = client.messages.create(**request)
    contents = {"thinking": "thinking", "text": "text", "tool_use": "input"}
    assert [getattr(block, contents[block.type]) for block in reply.content] == blocks
    assert (reply.stop_reason, reply.usage.output_tokens) == (reason, turn.num_written)


@pytest.mark.parametrize(
    ("api", "body", "named"),
    [
        (responses, {"input": "Go.", "previous_response_id": "resp_1"}, "previous_response_id.*resp_1"),
        (responses, {"input": "Go.", "tools": [{"type": "web_search"}]}, "web_search"),
        (responses, {"input": [{"type": "item_reference", "id": "msg_1"}]}, "item_reference"),
        (responses, {"input": [{"role": "user", "content": [{"type": "input_image"}]}]}, "input_image"),
        (messages, {"messages": [{"role": "user", "content": [{"type": "image"}]}]}, "image"),
        (messages, {"messages": GO, "tools": [{"type": "web_search_1", "name": "search"}]}, "search"),
        (messages, {"messages": GO, "thread": {"type": "create"}}, "thread=False"),
        (chat_completions, {"messages": GO, "n": 17}, "16"),
    ],
)
def test_what_cannot_be_served_is_refused_by_name(api, body, named):
    with pytest.raises(ValueError, match=named):
        in_gvm(api, body)
