"""Episodes whose policy follows a script, with a small tokenizer that has Qwen's tags and a real chat template."""

import json
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

import numpy as np
from tokenizers import Tokenizer, decoders, models, pre_tokenizers
from transformers import PreTrainedTokenizerFast
from trl import chat_template_utils

from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.completion import Completion, SampleRequest
from gvm_tasks.datatypes.constraint import Constraint
from gvm_tasks.datatypes.prompt import Prompt

END = "<|im_end|>"
TAGS = ["<tool_call>", "</tool_call>", "<tool_response>", "</tool_response>", "<think>", "</think>"]


def tokenizer_with(template: str = "qwen2_5", special: Sequence[str] = ("<|im_start|>", END)) -> Any:
    """One token per byte, and one for "is", which a scripted policy writes as two."""
    vocab = {token: at for at, token in enumerate([*sorted(pre_tokenizers.ByteLevel.alphabet()), "is"])}
    backend = Tokenizer(models.BPE(vocab, [("i", "s")]))
    backend.pre_tokenizer = pre_tokenizers.ByteLevel(add_prefix_space=False, use_regex=False)
    backend.decoder = decoders.ByteLevel()
    tokenizer = PreTrainedTokenizerFast(
        tokenizer_object=backend, eos_token=special[-1], bos_token="<s>", extra_special_tokens=list(special)
    )
    tokenizer.add_tokens(TAGS)
    tokenizer.chat_template = getattr(chat_template_utils, f"{template}_chat_template", template)
    return tokenizer


def spec_with(environment: dict[str, Any], **sections: Any) -> JobSpec:
    usual = {"model": {"path": "policy"}, "dataset": {"path": "train.jsonl", "maxPromptTokens": 4096}}
    return JobSpec.model_validate(usual | {"environment": environment, "evaluation": {"datasets": []}} | sections)


def prompt_of(tokenizer: Any, question: str = "Go.", **row: Any) -> Prompt:
    messages = [{"role": "user", "content": question}]
    text = tokenizer.apply_chat_template(messages, add_generation_prompt=True, tokenize=False)
    return Prompt(id="1", text=text, token_ids=tuple(tokenizer.encode(text)), answer="7", row=row, messages=messages)


def call(name: str, **arguments: Any) -> str:
    return f"<tool_call>\n{json.dumps({'name': name, 'arguments': arguments})}\n</tool_call>"


@dataclass
class Scripted:
    """A `Generate` that writes these turns, and then the last one again and again."""

    tokenizer: Any
    turns: Sequence[str]
    max_tokens: int = 2000
    drawn: list[Completion] = field(default_factory=list)

    async def __call__(
        self, token_ids: tuple[int, ...], seed: int, max_tokens: int | None = None, constraint: Constraint | None = None
    ) -> Completion:
        text = self.turns[min(len(self.drawn), len(self.turns) - 1)] + self.tokenizer.eos_token
        merged, apart = self.tokenizer.convert_tokens_to_ids("is"), self.tokenizer.convert_tokens_to_ids(["i", "s"])
        ids = [each for token in self.tokenizer.encode(text) for each in (apart if token == merged else [token])]
        kept = ids[:max_tokens]
        self.drawn.append(
            Completion(
                request=SampleRequest(token_ids=token_ids, seed=seed, max_tokens=max_tokens, constraint=constraint),
                token_ids=np.array(kept, np.int32),
                logprobs=-np.arange(1, len(kept) + 1, dtype=np.float32),
                finish_reason="stop" if kept == ids else "length",
                policy_version=3,
            )
        )
        return self.drawn[-1]

    def read(self, turn: int = -1) -> str:
        return str(self.tokenizer.decode(list(self.drawn[turn].request.token_ids)))
