"""Builds, trains and measures the initial models of the arithmetic, sorting, countdown, skills and calculator examples.

Each is a Qwen2 with at most 0.8M parameters and one token per character. It learns from responses to random prompts.
"""

import argparse
import itertools
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any

import torch
from prompt_files import Row
from transformers import GenerationConfig, Qwen2Config, Qwen2ForCausalLM, Qwen2Tokenizer

SPECIAL_TOKENS = ("<|pad|>", "<|end|>", "<|user|>", "<|assistant|>")
# The template ignores system messages. The model has never seen one, and could not spell it.
CHAT_TEMPLATE = (
    "{%- for message in messages -%}"
    "{%- if message['role'] == 'user' -%}<|user|>{{ message['content'] }}"
    "{%- elif message['role'] == 'assistant' -%}<|assistant|>"
    "{%- generation -%}{{ message['content'] }}<|end|>{%- endgeneration -%}"
    "{%- endif -%}"
    "{%- endfor -%}"
    "{%- if add_generation_prompt -%}<|assistant|>{%- endif -%}"
)
Example = tuple[str, str] | list[dict[str, Any]]
"""A prompt with its response, or the messages of a whole conversation."""


def argument_parser(folder: Path, description: str | None) -> argparse.ArgumentParser:
    """The options that every train_policy.py has. `folder` is the example's."""
    parser = argparse.ArgumentParser(
        description=description, epilog="Run generate.py first: this script needs the prompt files."
    )
    parser.add_argument(
        "--data-dir", type=Path, default=folder, help="folder of the prompt files (default: the folder of this script)"
    )
    parser.add_argument(
        "--output-dir",
        type=Path,
        default=folder / "policy",
        help="folder for the model (default: policy/ beside this script)",
    )
    parser.add_argument("--seed", type=int, default=0, help="random seed (default: %(default)s)")
    parser.add_argument(
        "--samples", type=int, default=16, help="responses per prompt when measuring accuracy (default: %(default)s)"
    )
    return parser


def build_policy(alphabet: Iterable[str], seed: int) -> tuple[Qwen2ForCausalLM, Qwen2Tokenizer]:
    """An untrained model and its tokenizer. Also seeds PyTorch."""
    torch.manual_seed(seed)
    tokenizer = build_tokenizer(alphabet)
    model = build_model(tokenizer)
    print(f"{model.num_parameters():,} parameters, {len(tokenizer)} tokens")
    return model, tokenizer


def build_tokenizer(alphabet: Iterable[str]) -> Qwen2Tokenizer:
    """A tokenizer with one token per character. It drops characters that are not in the alphabet.

    It adds no special tokens, because the chat template does. Its class is Qwen2Tokenizer because transformers uses
    that class for every Qwen2 model, whatever the folder says.
    """
    return Qwen2Tokenizer(
        vocab={token: index for index, token in enumerate((*SPECIAL_TOKENS, *alphabet))},
        merges=[],
        eos_token="<|end|>",
        pad_token="<|pad|>",
        unk_token="<|pad|>",
        extra_special_tokens=["<|user|>", "<|assistant|>"],
        chat_template=CHAT_TEMPLATE,
        model_max_length=128,
        padding_side="left",
    )


def build_model(tokenizer: Qwen2Tokenizer, *, num_layers: int = 4, num_positions: int = 128) -> Qwen2ForCausalLM:
    """A Qwen2 with 0.2M random parameters per layer."""
    config = Qwen2Config(
        vocab_size=len(tokenizer),
        hidden_size=128,
        intermediate_size=384,
        num_hidden_layers=num_layers,
        num_attention_heads=4,
        num_key_value_heads=2,
        max_position_embeddings=num_positions,
        tie_word_embeddings=True,
        eos_token_id=tokenizer.eos_token_id,
        pad_token_id=tokenizer.pad_token_id,
        bos_token_id=None,
        use_cache=True,
    )
    model = Qwen2ForCausalLM(config)  # type: ignore[no-untyped-call]  # transformers is partly untyped
    # Servers take their sampling defaults from here. Training needs samples from the unchanged distribution.
    model.generation_config = GenerationConfig(  # type: ignore[no-untyped-call]  # as above
        do_sample=True,
        temperature=1.0,
        top_k=0,
        top_p=1.0,
        eos_token_id=tokenizer.eos_token_id,
        pad_token_id=tokenizer.pad_token_id,
    )
    return model


def supervised_batch(tokenizer: Qwen2Tokenizer, examples: Sequence[Example]) -> dict[str, torch.Tensor]:
    """Tokens and labels of examples, padded on the right to shape (B, T).

    Labels are -100 outside the responses.
    """
    conversations = [
        [{"role": "user", "content": each[0]}, {"role": "assistant", "content": each[1]}]
        if isinstance(each, tuple)
        else each
        for each in examples
    ]
    encoded: Any = tokenizer.apply_chat_template(
        conversations, tokenize=True, return_dict=True, return_assistant_tokens_mask=True
    )
    width = max(map(len, encoded["input_ids"]))
    ids = torch.full((len(examples), width), int(tokenizer.pad_token_id or 0))
    labels = torch.full_like(ids, -100)
    for row, (tokens, mask) in enumerate(zip(encoded["input_ids"], encoded["assistant_masks"], strict=True)):
        ids[row, : len(tokens)] = torch.tensor(tokens)
        labels[row, : len(tokens)] = torch.where(torch.tensor(mask, dtype=torch.bool), torch.tensor(tokens), -100)
    # No attention mask is needed: with causal attention, no token sees the padding to its right.
    return {"input_ids": ids, "labels": labels}


def train(
    model: Qwen2ForCausalLM,
    tokenizer: Qwen2Tokenizer,
    draw_examples: Callable[[], Sequence[Example]],
    *,
    steps: int,
    learning_rate: float,
    is_enough: Callable[[], bool] = lambda: False,
) -> None:
    """Supervised training with a new AdamW optimizer. Each step learns from what one `draw_examples()` returns.

    The learning rate rises for 50 steps and then stays constant. If it decayed to zero, the model would end in a sharp
    minimum and fall apart in the first steps of reinforcement learning. `is_enough` is asked every ten steps, and
    ends the training early.
    """
    optimizer = torch.optim.AdamW(model.parameters(), lr=learning_rate, betas=(0.9, 0.98), weight_decay=0.01)
    schedule = torch.optim.lr_scheduler.LambdaLR(optimizer, lambda step: min((step + 1) / 50, 1.0))
    start = time.monotonic()
    for step in range(1, steps + 1):
        loss = model(**supervised_batch(tokenizer, draw_examples())).loss
        optimizer.zero_grad()
        loss.backward()
        torch.nn.utils.clip_grad_norm_(model.parameters(), 1.0)
        optimizer.step()
        schedule.step()
        if step % 50 == 0:
            seconds = time.monotonic() - start
            print(f"rate {learning_rate}  step {step}/{steps}  loss {loss.item():.4f}  {seconds:.0f} s", flush=True)
        if step % 10 == 0 and is_enough():
            return


def save_policy(model: Qwen2ForCausalLM, tokenizer: Qwen2Tokenizer, folder: Path) -> None:
    """Write a Hugging Face folder, and switch the model to evaluation."""
    model.train(False)
    model.save_pretrained(folder)
    tokenizer.save_pretrained(folder)


@torch.inference_mode()
def sample_responses(
    model: Qwen2ForCausalLM, tokenizer: Qwen2Tokenizer, prompts: list[str], *, num_samples: int, max_tokens: int
) -> list[list[str]]:
    """For each prompt, `num_samples` responses at temperature 1."""
    rendered = [
        tokenizer.apply_chat_template([{"role": "user", "content": prompt}], add_generation_prompt=True, tokenize=False)
        for prompt in prompts
    ]
    encoded = tokenizer(rendered, return_tensors="pt", padding=True)
    responses: list[list[str]] = [[] for _ in prompts]
    for _ in range(num_samples):
        output = model.generate(  # type: ignore[misc]  # its self type names a protocol
            input_ids=encoded["input_ids"],
            attention_mask=encoded["attention_mask"],
            max_new_tokens=max_tokens,
        )
        texts = tokenizer.batch_decode(output[:, encoded["input_ids"].shape[1] :], skip_special_tokens=True)
        for group, text in zip(responses, texts, strict=True):
            group.append(text)
    return responses


def print_results(
    model: Qwen2ForCausalLM,
    tokenizer: Qwen2Tokenizer,
    rows: list[Row],
    verify: Callable[[str, str], bool],
    kind_of: Callable[[str], str],
    num_samples: int,
    max_tokens: int,
) -> None:
    """Sample responses to the prompts of `rows`, and print a table with a line for each kind of prompt.

    Its columns are the number of prompts, the accuracy, the shares of prompts that are nearly always or hardly ever
    solved, the share of distinct responses among the accepted ones, and the mean length of all responses.
    """
    prompts = [row["prompt"] for row in rows]
    responses = sample_responses(model, tokenizer, prompts, num_samples=num_samples, max_tokens=max_tokens)
    groups: dict[str, list[tuple[list[str], list[str]]]] = defaultdict(list)
    for row, sampled in zip(rows, responses, strict=True):
        accepted = [text for text in sampled if verify(text, row["answer"])]
        groups[kind_of(row["prompt"])].append((sampled, accepted))
    print("kind               prompts  accuracy  p > 0.8  p < 0.05  distinct  tokens")
    for kind, group in [*sorted(groups.items()), ("all", list(itertools.chain(*groups.values())))]:
        rates = [len(accepted) / len(sampled) for sampled, accepted in group]
        solved = sum(rate > 0.8 for rate in rates) / len(rates)
        hopeless = sum(rate < 0.05 for rate in rates) / len(rates)
        num_accepted = sum(len(accepted) for _, accepted in group)
        distinct = sum(len(set(accepted)) for _, accepted in group) / max(num_accepted, 1)
        lengths = [len(text) + 1 for sampled, _ in group for text in sampled]  # one token per character, and the end
        print(
            f"{kind:17}  {len(group):7d}  {sum(rates) / len(rates):8.3f}  {solved:7.2f}  {hopeless:8.2f}"
            f"  {distinct:8.2f}  {sum(lengths) / len(lengths):6.1f}"
        )
