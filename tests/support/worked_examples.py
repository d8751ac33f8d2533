"""Jobs with `sft` in the working directory, and their examples as text."""

import json
import re
from pathlib import Path

from job_cases import job_with
from tokenizers import Tokenizer, decoders, models, pre_tokenizers
from transformers import PreTrainedTokenizerFast

from gvm_api.load import validate_job
from gvm_tasks.prompts.loading import load_prompts
from gvm_trainer.sft.examples import choose_examples, example_tokenizer, read_examples
from gvm_trainer.sft.tokens import parts_of

TURNS = (
    "{% for m in messages %}{{ m.role[0] }}:CONTENT<turn>\n{% endfor %}{% if add_generation_prompt %}OPEN{% endif %}"
)


def write(name, rows):
    Path(name).write_text("".join(json.dumps(row) + "\n" for row in rows))


def chat(content="{{ m.content }}", opening="a:"):
    return TURNS.replace("CONTENT", content).replace("OPEN", opening)


def tokenizer_with(template=None):
    """One token for each byte, and one for " 7". Every tag in the template is a special token."""
    vocabulary = {token: at for at, token in enumerate([*sorted(pre_tokenizers.ByteLevel.alphabet()), "Ġ7"])}
    backend = Tokenizer(models.BPE(vocabulary, [("Ġ", "7")]))
    backend.pre_tokenizer, backend.decoder = pre_tokenizers.ByteLevel(add_prefix_space=False), decoders.ByteLevel()
    backend.add_special_tokens(["<turn>", "<think>", "</think>", *re.findall(r"<[^<>\s'\"{}\\]+>", template or "")])
    return PreTrainedTokenizerFast(
        tokenizer_object=backend, bos_token="<bos>", eos_token="<eos>", chat_template=template
    )


def spec_of(rows, changes=None):
    if rows is not None:
        write("sft.jsonl", rows)
    if not Path("train.jsonl").exists():
        write("train.jsonl", [{"prompt": "t", "answer": "1"}])
    job = {
        "spec/sft": {"dataset": {"path": "sft.jsonl"}, "steps": 20, "batchSize": 1},
        "spec/algorithm": {"promptsPerIteration": 1, "updatesPerIteration": 1},
        "spec/reward/type": "exact",
        "spec/evaluation/datasets": [],
    }
    return validate_job(job_with(job | (changes or {}))).spec


def examples_of(rows, changes=None, template=None):
    spec, tokenizer = spec_of(rows, changes), tokenizer_with(template)
    training, held_out = load_prompts(spec, tokenizer)
    return choose_examples(read_examples(spec, training, held_out), example_tokenizer(spec, tokenizer, training))


def said(role, content, **others):
    return {"role": role, "content": content, **others}


def spelled(examples):
    """The sequences of all examples in the file's order, with the learned tokens in ⟦ ⟧."""
    decode = examples.tokenizer.tokenizer.decode
    return [
        "".join(f"⟦{decode(tokens)}⟧" if is_learned else decode(tokens) for tokens, is_learned in parts_of(sequence))
        for example in sorted(examples, key=lambda example: example.row.problem.number)
        for sequence in example.sequences
    ]
