"""A task on which a whole run takes seconds: a model with 0.1M parameters sorts 4 to 14 digits.

    5213=   →   #1235

Supervised training stops early and shows few long lists, so short ones are solved and long ones are out of reach at
first. A quarter of the training prompts have a wrong reference, and stay hopeless. In the variant `varied`, a response
begins with free digits, so that a prompt's accepted responses all differ, as those of a pretrained model do. The
teacher is trained for longer, and on all lengths alike.

The variant `large` is `varied` with 8,192 training prompts, of which a run samples less than a third. Its rows have the
results of a weaker model, as some public data sets do.
"""

import random
from pathlib import Path
from typing import Any

import torch
from benchmarks.lab.sampler import Row, Sampler
from benchmarks.studies.records import write_rows
from benchmarks.studies.tasks.digits import MAX_RESPONSE_TOKENS
from transformers import AutoConfig, AutoModelForCausalLM, AutoTokenizer

FREE_DIGITS = {"alike": 0, "varied": 4, "large": 4}
"""By variant."""

_TEMPLATE = Path(__file__).parents[3] / "examples/arithmetic/policy"
_LENGTHS = range(4, 15)
_SIZES = {"train": 512, "tune": 512, "eval": 512}
_HOPELESS = 0.25
_BATCH_SIZE = 32
_LARGE_POOL, _NUM_KNOWN = 8192, 8


def prepare(folder: Path, variant: str) -> None:
    """Write the data files, `policy/`, and `teacher/` or `weaker/` into `folder`, unless they are there."""
    if (folder / "complete").exists():
        return
    folder.mkdir(parents=True, exist_ok=True)
    rng = random.Random(0)
    lists = list(dict.fromkeys(_digits(rng, rng.choice(_LENGTHS)) for _ in range(2 * sum(_SIZES.values()))))
    held_out = set(lists)
    for split, size in _SIZES.items():
        rows = [_row(lists.pop(), is_hopeless=split == "train" and rng.random() < _HOPELESS) for _ in range(size)]
        write_rows(folder / f"{split}.jsonl", rows)
    _train(folder / "policy", rng, FREE_DIGITS[variant], held_out, steps=500, rarity=0.55)
    if variant == "large":
        _train(folder / "weaker", rng, FREE_DIGITS[variant], held_out, steps=250, rarity=0.55)
        _write_large_pool(folder, rng, held_out)
    else:
        _train(folder / "teacher", rng, FREE_DIGITS[variant], held_out, steps=800, rarity=1.0)
    (folder / "complete").touch()


def _write_large_pool(folder: Path, rng: random.Random, held_out: set[str]) -> None:
    """Replace the training prompts. The column `pass_rate` has the weaker model's accepted and total samples."""
    lists = dict.fromkeys(_digits(rng, rng.choice(_LENGTHS)) for _ in range(2 * _LARGE_POOL))
    rows = [_row(digits, is_hopeless=rng.random() < _HOPELESS) for digits in lists if digits not in held_out][
        :_LARGE_POOL
    ]
    tokenizer: Any = AutoTokenizer.from_pretrained(folder / "weaker")
    sampler = Sampler(str(folder / "weaker"), end=tokenizer.eos_token_id)
    for start in range(0, len(rows), _BATCH_SIZE):
        batch = rows[start : start + _BATCH_SIZE]
        chats = [[{"role": "user", "content": row["prompt"]}] for row in batch]
        prompts = tokenizer.apply_chat_template(chats, add_generation_prompt=True)["input_ids"]
        requests = [Row(prompt, rng.getrandbits(32)) for prompt in prompts for _ in range(_NUM_KNOWN)]
        responses = iter(sampler.draw(requests, max_tokens=MAX_RESPONSE_TOKENS, temperature=1.0))
        for row in batch:
            texts = [tokenizer.decode(next(responses).token_ids, skip_special_tokens=True) for _ in range(_NUM_KNOWN)]
            row["pass_rate"] = f"{sum(text.endswith('#' + row['answer']) for text in texts)}/{_NUM_KNOWN}"
    write_rows(folder / "train.jsonl", rows)


def _digits(rng: random.Random, length: int) -> str:
    return "".join(rng.choices("123456789", k=length))


def _row(digits: str, *, is_hopeless: bool) -> dict[str, str]:
    return {"id": digits, "prompt": f"{digits}=", "answer": "10" if is_hopeless else "".join(sorted(digits))}


def _train(folder: Path, rng: random.Random, num_free: int, held_out: set[str], *, steps: int, rarity: float) -> None:
    """With each digit, lists become `rarity` times as frequent."""
    torch.manual_seed(0)
    tokenizer: Any = AutoTokenizer.from_pretrained(_TEMPLATE, padding_side="right")
    shape = {"hidden_size": 64, "intermediate_size": 192, "num_hidden_layers": 2, "layer_types": ["full_attention"] * 2}
    model: Any = AutoModelForCausalLM.from_config(AutoConfig.from_pretrained(_TEMPLATE, **shape))  # type: ignore[no-untyped-call]  # partly untyped
    optimizer = torch.optim.AdamW(model.parameters(), lr=2e-3, betas=(0.9, 0.98))
    for _ in range(steps):
        lengths = rng.choices(_LENGTHS, [rarity**length for length in _LENGTHS], k=_BATCH_SIZE)
        chats = [
            [
                {"role": "user", "content": f"{digits}="},
                {"role": "assistant", "content": f"{_digits(rng, num_free)}#{''.join(sorted(digits))}"},
            ]
            for length in lengths
            if (digits := _digits(rng, length)) not in held_out
        ]
        batch = tokenizer.apply_chat_template(
            chats, return_assistant_tokens_mask=True, padding=True, return_tensors="pt"
        )
        labels = batch["input_ids"].where(batch["assistant_masks"].bool(), -100)
        optimizer.zero_grad()
        model(input_ids=batch["input_ids"], attention_mask=batch["attention_mask"], labels=labels).loss.backward()
        torch.nn.utils.clip_grad_norm_(model.parameters(), 1.0)
        optimizer.step()
    model.save_pretrained(folder)
    tokenizer.save_pretrained(folder)
