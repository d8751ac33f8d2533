"""A task on which a whole run takes seconds: a model with 0.1M parameters sorts 4 to 14 digits.

    5213=   →   7094#1235

Supervised training stops early and shows few long lists, so short ones are solved and long ones are out of reach at
first. A quarter of the training prompts have a wrong reference, and stay hopeless. A response begins with
free digits, so that a prompt's accepted responses all differ, as those of a pretrained model do.
"""

import random
from pathlib import Path
from typing import Any

import torch
from benchmarks.studies.records import write_rows
from transformers import AutoConfig, AutoModelForCausalLM, AutoTokenizer

_TEMPLATE = Path(__file__).parents[3] / "examples/arithmetic/policy"
_LENGTHS = range(4, 15)
_SIZES = {"train": 512, "tune": 512, "eval": 512}
_HOPELESS = 0.25
_BATCH_SIZE = 32
_NUM_FREE, _NUM_STEPS = 4, 500
_RARITY = 0.55
"""In supervised training, lists become this many times as frequent with each digit."""


def prepare(folder: Path) -> None:
    """Write the data files and `policy/` into `folder`, unless they are there."""
    if (folder / "complete").exists():
        return
    folder.mkdir(parents=True, exist_ok=True)
    rng = random.Random(0)
    lists = list(dict.fromkeys(_digits(rng, rng.choice(_LENGTHS)) for _ in range(2 * sum(_SIZES.values()))))
    held_out = set(lists)
    for split, size in _SIZES.items():
        rows = [_row(lists.pop(), is_hopeless=split == "train" and rng.random() < _HOPELESS) for _ in range(size)]
        write_rows(folder / f"{split}.jsonl", rows)
    _train(folder / "policy", rng, held_out)
    (folder / "complete").touch()


def _digits(rng: random.Random, length: int) -> str:
    return "".join(rng.choices("123456789", k=length))


def _row(digits: str, *, is_hopeless: bool) -> dict[str, str]:
    return {"id": digits, "prompt": f"{digits}=", "answer": "10" if is_hopeless else "".join(sorted(digits))}


def _train(folder: Path, rng: random.Random, held_out: set[str]) -> None:
    torch.manual_seed(0)
    tokenizer: Any = AutoTokenizer.from_pretrained(_TEMPLATE, padding_side="right")
    shape = {"hidden_size": 64, "intermediate_size": 192, "num_hidden_layers": 2, "layer_types": ["full_attention"] * 2}
    model: Any = AutoModelForCausalLM.from_config(AutoConfig.from_pretrained(_TEMPLATE, **shape))  # type: ignore[no-untyped-call]  # partly untyped
    optimizer = torch.optim.AdamW(model.parameters(), lr=2e-3, betas=(0.9, 0.98))
    for _ in range(_NUM_STEPS):
        lengths = rng.choices(_LENGTHS, [_RARITY**length for length in _LENGTHS], k=_BATCH_SIZE)
        chats = [
            [
                {"role": "user", "content": f"{digits}="},
                {"role": "assistant", "content": f"{_digits(rng, _NUM_FREE)}#{''.join(sorted(digits))}"},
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
