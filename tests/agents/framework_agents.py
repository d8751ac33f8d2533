"""One small task, solved with each framework in its usual way: with default clients that are made at import.

The row's column `case` chooses the agent. Each returns its answer as text.
"""

import asyncio
import json
import os
import sys

sys.path.insert(0, os.environ["GVM_TEST_FRAMEWORKS"])

import agents
import anthropic
import litellm
import pydantic_ai
import smolagents
from agents.tracing.processors import BatchTraceProcessor
from langchain.agents import create_agent
from langchain_anthropic import ChatAnthropic
from langchain_openai import ChatOpenAI
from pydantic import BaseModel

GPT, CLAUDE = "gpt-4.1-mini", "claude-sonnet-4-5"
NUMBERS = {"type": "object", "properties": {"a": {"type": "integer"}, "b": {"type": "integer"}}}


def multiply(a: int, b: int) -> int:
    """Multiply two numbers.

    Args:
        a: The first number.
        b: The second number.
    """
    return a * b


class Result(BaseModel):
    """The result."""

    value: int


class NoTraces(BatchTraceProcessor):
    """Takes the place of the exporter, so that even a failing test sends nothing."""

    def on_trace_start(self, trace):
        os._exit(7)


agents.set_trace_processors([NoTraces(None)])


def openai_agents(streams=False, **options):
    agent = agents.Agent(name="solver", tools=[agents.function_tool(multiply)], **options)

    async def solve(question):
        if not streams:
            return (await agents.Runner.run(agent, question)).final_output
        result = agents.Runner.run_streamed(agent, question)
        async for _ in result.stream_events():
            pass
        return result.final_output

    return lambda question: asyncio.run(solve(question))


def langchain(model, **options):
    agent = create_agent(model, [multiply], **options)

    def solve(question):
        state = agent.invoke({"messages": [("user", question)]})
        return state["structured_response"] if options else state["messages"][-1].text

    return solve


def pydantic_agent(model, **options):
    agent = pydantic_ai.Agent(model, tools=[multiply], **options)
    return lambda question: agent.run_sync(question).output


def smol(agent_class, **options):
    model = smolagents.OpenAIServerModel(GPT)
    return agent_class([smolagents.tool(multiply)], model, max_steps=2, verbosity_level=0, **options).run


def litellm_loop(model, **options):
    tools = [{"type": "function", "function": {"name": "multiply", "parameters": NUMBERS}}]

    def solve(question):
        messages = [{"role": "user", "content": question}]
        while (message := litellm.completion(model, messages, tools=tools, **options).choices[0].message).tool_calls:
            messages.append(message)
            for call in message.tool_calls:
                result = multiply(**json.loads(call.function.arguments))
                messages.append({"role": "tool", "tool_call_id": call.id, "content": str(result)})
        return message.content

    return solve


def litellm_typed(question):
    reply = litellm.completion(GPT, [{"role": "user", "content": question}], response_format=Result)
    return Result.model_validate_json(reply.choices[0].message.content)


CLIENT = anthropic.Anthropic()


def anthropic_runner(question):
    messages = [{"role": "user", "content": question}]
    tools = [anthropic.beta_tool(name="multiply", input_schema=NUMBERS)(lambda a, b: str(a * b))]
    last = CLIENT.beta.messages.tool_runner(model=CLAUDE, max_tokens=999, messages=messages, tools=tools).until_done()
    return "".join(block.text for block in last.content if block.type == "text")


def anthropic_typed(question):
    messages = [{"role": "user", "content": question}]
    with CLIENT.messages.stream(model=CLAUDE, max_tokens=999, messages=messages, output_format=Result) as stream:
        return stream.get_final_message().parsed_output


CASES = {
    "openai_agents": openai_agents(),
    "openai_agents_streamed": openai_agents(streams=True),
    "openai_agents_typed": openai_agents(output_type=Result),
    "langchain": langchain(ChatOpenAI(model=GPT)),
    "langchain_streamed": langchain(ChatOpenAI(model=GPT, streaming=True)),
    "langchain_responses": langchain(ChatOpenAI(model=GPT, use_responses_api=True, streaming=True)),
    "langchain_anthropic": langchain(ChatAnthropic(model=CLAUDE, streaming=True)),
    "langchain_typed": langchain(ChatOpenAI(model=GPT), response_format=Result),
    "pydantic_ai": pydantic_agent(f"openai:{GPT}"),
    "pydantic_ai_chat": pydantic_agent(f"openai-chat:{GPT}"),
    "pydantic_ai_anthropic": pydantic_agent(f"anthropic:{CLAUDE}"),
    "pydantic_ai_typed": pydantic_agent(f"openai:{GPT}", output_type=Result),
    "smolagents": smol(smolagents.ToolCallingAgent),
    "smolagents_code": smol(smolagents.CodeAgent),
    "smolagents_typed": smol(smolagents.CodeAgent, use_structured_outputs_internally=True),
    "litellm": litellm_loop(GPT),
    "litellm_anthropic": litellm_loop(f"anthropic/{CLAUDE}"),
    "litellm_typed": litellm_typed,
    "anthropic": anthropic_runner,
    "anthropic_typed": anthropic_typed,
}


def answer(data):
    result = CASES[data["case"]](data["messages"][-1]["content"])
    return str(result.value if isinstance(result, Result) else result).strip()


def run(data):
    return float(answer(data) == "42")


def run_for_luck(data):
    """A reward that differs between the answers of a model with random weights."""
    return float(sum(answer(data).encode(errors="replace")) % 2)
