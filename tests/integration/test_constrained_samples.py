"""Constrained turns on real vLLM: the learner's probabilities are the server's, and a bad schema fails alone."""

import asyncio
import os
import signal
from dataclasses import replace

import numpy as np
import pytest
import torch
from real_runs import ROOT
from transformers import AutoModelForCausalLM, AutoTokenizer
from vllm_servers import start_server

from gvm_cli.run.ports import free_ports
from gvm_tasks.datatypes.completion import SampleRequest
from gvm_tasks.datatypes.constraint import ConstraintError
from gvm_tasks.datatypes.samples import TokenSequence
from gvm_tasks.environments.constraints import CallFormat, constraint_for
from gvm_trainer.engine.model.policy_model import TokenLogprobs
from gvm_trainer.losses.batching import collate_sequences
from gvm_trainer.rollouts.client import RolloutClient

pytestmark = pytest.mark.servers

POLICY = ROOT / "examples/calculator/policy"
TEMPERATURE = 1.5
TOKENIZER = AutoTokenizer.from_pretrained(POLICY)
QUESTION = [{"role": "user", "content": "648*13+22="}]
OPENING = TOKENIZER.apply_chat_template(QUESTION, add_generation_prompt=True, tokenize=False)
PROMPT = tuple(TOKENIZER.encode(OPENING))
PARAMETERS = {"type": "object", "properties": {"a": {"type": "integer"}, "b": {"type": "integer"}}}
TOOLS = [{"type": "function", "function": {"name": n, "parameters": PARAMETERS}} for n in ("add", "multiply")]


def write(call):
    turn = {"role": "assistant", "tool_calls": [{"function": call}]}
    whole = TOKENIZER.apply_chat_template([*QUESTION, turn], tokenize=False)
    return whole.removeprefix(OPENING).removesuffix(TOKENIZER.eos_token)


def read(text, _tools=()):
    return [call["function"] for call in TOKENIZER.parse_response(text, prefix=OPENING).get("tool_calls", ())]


def of_schema(schema, **more):
    return constraint_for([], None, {"type": "json_schema", "json_schema": {"schema": schema}}, calls=None, **more)


ADDS = constraint_for(TOOLS, {"type": "function", "function": {"name": "add"}}, None, calls=CallFormat(write, read))
NUMBERS = of_schema({"enum": [10, 17, 205]})


@pytest.fixture(scope="module")
def url(tmp_path_factory):
    (port,) = free_ports(1)
    options = ("--logprobs-mode", "processed_logprobs", "--no-enable-chunked-prefill")
    server = start_server(POLICY, port, "gvm_http", tmp_path_factory.mktemp("constrained") / "log", *options)
    yield f"http://127.0.0.1:{port}"
    os.killpg(server.pid, signal.SIGTERM)
    server.wait(timeout=60)


def draw(url, constraints):
    """One sample for each constraint, or its error, all in the same call."""

    async def ask():
        settings = {"max_tokens": 24, "temperature": TEMPERATURE, "concurrency": 64, "timeout_seconds": 300}
        async with RolloutClient([url], retries=0, **settings) as client:
            await client.wait_until_ready(600)
            requests = [SampleRequest(token_ids=PROMPT, seed=at, constraint=c) for at, c in enumerate(constraints)]
            async with client.stream() as stream:
                return await asyncio.gather(*map(stream.draw, requests), return_exceptions=True)

    return asyncio.run(ask())


def text_of(completion):
    return TOKENIZER.decode(completion.token_ids, skip_special_tokens=True)


def test_a_schema_that_cannot_be_followed_fails_only_its_own_request(url):
    """It comes first, because the engine keeps the backend of its first grammar. The model has no token for `{`."""
    unsupported, invalid = of_schema({"type": "integer", "multipleOf": 3}), of_schema({"type": "integr"})
    unwritable, dead_end = of_schema({"type": "object"}), of_schema({"const": 1.5})
    *refused, number, free = draw(url, [unsupported, invalid, unwritable, dead_end, NUMBERS, None])
    assert [type(each) for each in refused] == [ConstraintError] * 4
    assert all("response_format" in str(each) for each in refused)
    assert text_of(number) in ("10", "17", "205")
    assert free.allowed is None


def test_the_learner_computes_the_probabilities_with_which_the_server_drew(url):
    after_call = of_schema({"type": "integer"}, reasoning_end="</call>")
    drawn = draw(url, [ADDS, NUMBERS, after_call, None] * 8)
    assert {call["name"] for each in drawn[::4] for call in read(text_of(each))} == {"add"}
    assert "multiply" in {call["name"] for each in drawn[3::4] for call in read(text_of(each))}

    policy = TokenLogprobs(AutoModelForCausalLM.from_pretrained(POLICY), temperature=TEMPERATURE)
    sequences = [
        TokenSequence(prompt_token_ids=PROMPT, response_token_ids=c.token_ids, allowed=c.allowed) for c in drawn
    ]
    of_server = np.concatenate([completion.logprobs for completion in drawn])
    is_scored = np.concatenate([sequence.is_scored for sequence in sequences])
    with torch.no_grad():
        constrained = policy(collate_sequences(sequences)).logprobs.numpy()
        free = policy(collate_sequences([replace(each, allowed=None) for each in sequences])).logprobs.numpy()
    tolerance = 1e-2 if torch.cuda.is_available() else 1e-3
    assert np.abs(constrained - of_server[is_scored]).max() < tolerance
    assert np.unique(of_server[~is_scored]).tolist() == [0.0]
    assert np.abs(free - of_server)[is_scored].max() > 1
