"""A reward function gets what the real GRPOTrainer passes it for the same row and the same sampled tokens."""

import asyncio
import json
from contextlib import AsyncExitStack
from pathlib import Path
from typing import NamedTuple

import numpy as np
import pytest
from datasets import Dataset
from scripted_episodes import END, tokenizer_with
from tokenizers import Tokenizer, decoders, models, normalizers
from transformers import LlamaConfig, LlamaForCausalLM, PreTrainedTokenizerFast
from trl import GRPOConfig, GRPOTrainer
from trl.chat_template_utils import add_response_schema

from gvm_api.spec import JobSpec, RewardSpec
from gvm_tasks.datatypes.completion import Completion, SampleRequest
from gvm_tasks.environments.choice import open_environment
from gvm_tasks.prompts.loading import load_prompts
from gvm_tasks.rewards import Verifier
from gvm_tasks.rewards.response_text import ResponseText

SPY = """
import json

def spy(completions, file, **keywords):
    with open(file, "a") as calls:
        print(json.dumps({"completions": completions, **keywords}, default=lambda _: "object"), file=calls)
    return [0.0] * len(completions)
"""
TURNS = "{% for m in messages %}{{ m.role }}: {{ m.content }}<|im_end|>{% endfor %}"
USER = {"role": "user", "content": "3+4? Use <think>"}
STOPS = ["</answer>", "\nQ:"]
FINISHED = [f"Add.\n</think>\n7{END}", f" It is 7 , é ≤ .\n{END}", f"<think>a</think><|im_start|>7{END}", END]
FINISHED += ["<answer>7</answer>", "7\nQ:", "7;"]  # the last as with rollout.stopTokenIds
FINISHED += [f"<|channel|>final<|message|>7{END}"]
CUT_OFF = "Add ≤"


def template(opening):
    return TURNS + "{% if add_generation_prompt %}{{ " + json.dumps(f"assistant: {opening}") + " }}{% endif %}"


def sentence_piece(chat_template):
    pieces = ["▁", *"ItAdisa7,.", *(f"<0x{byte:02X}>" for byte in range(256))]
    backend = Tokenizer(models.BPE({piece: at for at, piece in enumerate(pieces)}, [], byte_fallback=True))
    backend.normalizer = normalizers.Replace(" ", "▁")
    steps = [decoders.Replace("▁", " "), decoders.ByteFallback(), decoders.Fuse(), decoders.Strip(" ", 1, 0)]
    backend.decoder = decoders.Sequence(steps)
    special = {"eos_token": END, "extra_special_tokens": ["<|im_start|>"]}
    return PreTrainedTokenizerFast(tokenizer_object=backend, chat_template=chat_template, **special)


class Form(NamedTuple):
    prompt: object
    template: str = template("")
    opening: str = ""
    """The one intended difference: thoughts that the chat template has opened."""
    tokenizer: object = tokenizer_with


def prefilled(text):
    return [USER, {"role": "assistant", "content": text}]


FORMS = {
    "text": Form("3+4="),
    "text that opens thoughts": Form("User: 3+4?\nAssistant: <think>\n"),
    "chat": Form([USER], "qwen2_5"),
    "conversation": Form([{"role": "system", "content": "Be brief."}, *prefilled("<think>"), USER]),
    "question that opens thoughts": Form([USER], "{{ messages[-1].content }}"),
    "prefill": Form(prefilled("Well,")),
    "prefill that opens thoughts": Form(prefilled("Well.\n<think>"), template("<think>\n")),
    "prefill within thoughts": Form(prefilled("<think>\nWell,")),
    "closed thoughts": Form([USER], template("<think>\n\n</think>\n\n")),
    **{
        f"template with {opening!r}": Form([USER], template(opening), opening)
        for opening in ("<think>", "<think>\n", "[THINK] ", "<think>\nOkay,", "<|channel>thought\n")
    },
    "SentencePiece text": Form("3+4=", tokenizer=sentence_piece),
    "SentencePiece chat": Form([USER], tokenizer=sentence_piece),
    "channels": Form([USER], tokenizer=lambda text: tokenizer_with(text, ("<|channel|>", "<|message|>", END))),
    "response template": Form([USER], "qwen3", tokenizer=lambda name: add_response_schema(tokenizer_with(name))),
}


@pytest.fixture(scope="module")
def reward(tmp_path_factory):
    """A reward whose functions write down their calls: one for each scope."""
    folder = tmp_path_factory.mktemp("spy")
    (folder / "trl_spy.py").write_text(SPY)
    function = {"type": "python", "function": "trl_spy:spy", "signature": "trl"}
    parts = [
        function | {"name": scope, "scope": scope, "arguments": {"file": str(folder / scope)}}
        for scope in ("response", "group")
    ]
    spec = RewardSpec.model_validate(
        {
            "parts": [*parts, {"name": "right", "type": "exact"}],
            "acceptBy": "response",
            "workers": 1,
            "timeoutSeconds": 600,
        }
    )
    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(folder)
        with Verifier(spec) as verifier:
            yield verifier


def call_of_trl(folder, tokenizer, row, sampled):
    calls = []

    def spy(**keywords):
        calls.append(json.loads(json.dumps(keywords, default=lambda _: "object")))
        return [0.0] * len(sampled)

    class Scripted(GRPOTrainer):
        def _generate_single_turn(self, *_):
            return sampled, None, None

    sizes = {"hidden_size": 8, "intermediate_size": 8, "num_hidden_layers": 1, "num_attention_heads": 1}
    model = LlamaForCausalLM(LlamaConfig(vocab_size=len(tokenizer), **sizes))
    group = {"num_generations": len(sampled), "per_device_train_batch_size": len(sampled)}
    config = GRPOConfig(str(folder), use_cpu=True, bf16=False, report_to="none", **group)
    trainer = Scripted(model, spy, config, Dataset.from_list([row]), processing_class=tokenizer)
    trainer._generate_and_score_completions([trainer.train_dataset[0] for _ in sampled])
    (call,) = calls
    return call


async def our_calls(folder, tokenizer, row, sampled, reward):
    (folder / "rows.jsonl").write_text(json.dumps(row))
    spec = JobSpec.model_validate(
        {
            "model": {"path": "policy"},
            "dataset": {"path": str(folder / "rows.jsonl"), "useChatTemplate": isinstance(row["prompt"], list)},
            "reward": reward.spec,
            "algorithm": {"promptsPerIteration": 1, "updatesPerIteration": 1},
            "allocation": {"policy": "uniform"},
        }
    )

    async def generate(token_ids, seed):
        return Completion(
            request=SampleRequest(token_ids=token_ids, seed=seed),
            token_ids=np.array(sampled[seed], np.int32),
            logprobs=np.zeros(len(sampled[seed]), np.float32),
            finish_reason="stop" if seed < len(FINISHED) else "length",
            policy_version=0,
        )

    files = [Path(part.arguments["file"]) for part in spec.reward.parts if part.function]
    for file in files:
        file.write_text("")
    (prompt,), text = load_prompts(spec, tokenizer)[0].prompts, ResponseText(tokenizer, spec.reward, STOPS)
    environment, _ = await open_environment(AsyncExitStack(), spec, tokenizer, text, reward)
    await environment.group(prompt, [generate] * len(sampled), seed=0)
    return [list(map(json.loads, file.read_text().splitlines())) for file in files]


@pytest.mark.parametrize("form", FORMS.values(), ids=FORMS)
def test_a_function_gets_the_arguments_of_grpo_trainer(tmp_path, reward, form):
    tokenizer = form.tokenizer(form.template)
    row = {"prompt": form.prompt, "answer": 7, "completion": "7", "nums": [3, 4], "info": {"rate": 0.5}, "note": None}
    sampled = [*map(tokenizer.encode, FINISHED), tokenizer.encode(CUT_OFF)[:-1]]

    alone, together = asyncio.run(our_calls(tmp_path, tokenizer, row, sampled, reward))

    expected = call_of_trl(tmp_path, tokenizer, row, sampled)
    for (message,) in expected["completions"] if form.opening else ():
        message["content"] = form.opening + message["content"]
    assert together == [expected]
    assert sorted(alone, key=lambda call: sampled.index(call["completion_ids"][0])) == [
        {name: value if value == "object" else [value[at]] for name, value in expected.items()}
        for at in range(len(sampled))
    ]
