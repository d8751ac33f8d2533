"""Train the initial model of the calculator example to call tools, and print how often it does everything right.

It never learns to calculate, only to copy numbers into calls and out of results. Training stops early, while that
still goes wrong, so that reinforcement learning has something to improve. It takes two minutes on one core.
"""

import random
import sys
from pathlib import Path
from typing import Any

import torch
from generate import OPERATIONS, draw_calculation, steps
from transformers import Qwen2ForCausalLM, Qwen2Tokenizer

sys.path.append(str(Path(__file__).parents[1]))  # for prompt_files.py and tiny_policy.py
from prompt_files import read_rows
from tiny_policy import argument_parser, build_model, build_tokenizer, save_policy, supervised_batch, train

ALPHABET = "0123456789*+=#ab"
POSITIONS = 256
# The model knows its two tools by heart, so the template does not list them.
CHAT_TEMPLATE = """\
{%- for message in messages -%}
  {%- if message.role == 'user' -%}
    <|user|>{{ message.content }}
  {%- elif message.role == 'tool' -%}
    <|tool|>{{ message.content }}
  {%- elif message.role == 'assistant' -%}
    <|assistant|>
    {%- generation -%}
      {{ message.content or '' }}
      {%- for call in message.tool_calls or [] -%}
        <call>{{ call.function.name }}
        {%- for key, value in call.function.arguments.items() -%}{{ key }}{{ value }}{%- endfor -%}
        </call>
      {%- endfor -%}
      <|end|>
    {%- endgeneration -%}
  {%- endif -%}
{%- endfor -%}
{%- if add_generation_prompt -%}<|assistant|>{%- endif -%}
"""
# How transformers reads the calls in a response.
RESPONSE_TEMPLATE = {
    "defaults": {"role": "assistant"},
    "start_anchor": "<|assistant|>",
    "fields": {
        "tool_calls": {
            "open_pattern": "<call>(?P<name>multiply|add)",
            "close": "</call>",
            "repeats": True,
            "content": "xml-inline",
            "content_args": {"tag_pattern": r"(?P<key>[ab])(?P<value>\d+)", "value_parser": {"name": "int"}},
            "transform": {"type": "function", "function": {"name": "{name}", "arguments": "{content}"}},
        },
        "content": {"close": "<|end|>", "content": "text"},
    },
}


def build_tool_tokenizer() -> Qwen2Tokenizer:
    """One token for each character, for each tool's name, and for each tag."""
    tokenizer = build_tokenizer(ALPHABET)
    tokenizer.add_special_tokens({"extra_special_tokens": ["<|user|>", "<|assistant|>", "<|tool|>"]})
    tokenizer.add_tokens(["<call>", "</call>", *(name for name, _ in OPERATIONS.values())])
    tokenizer.chat_template, tokenizer.response_template = CHAT_TEMPLATE, RESPONSE_TEMPLATE
    tokenizer.model_max_length = POSITIONS
    return tokenizer


def worked_episode(prompt: str) -> list[dict[str, Any]]:
    """The conversation in which every operation is one call, and the last result is the answer."""
    messages: list[dict[str, Any]] = [{"role": "user", "content": prompt}]
    for name, a, b, result in steps(prompt):
        call = {"type": "function", "function": {"name": name, "arguments": {"a": a, "b": b}}}
        messages += [{"role": "assistant", "tool_calls": [call]}, {"role": "tool", "content": str(result)}]
    return [*messages, {"role": "assistant", "content": f"#{messages[-1]['content']}"}]


@torch.inference_mode()
def chances(model: Qwen2ForCausalLM, tokenizer: Qwen2Tokenizer, prompts: list[str]) -> torch.Tensor:
    """For each prompt, the probability that the model writes exactly the worked episode at temperature 1."""
    batch = supervised_batch(tokenizer, [worked_episode(prompt) for prompt in prompts])
    logits = model(input_ids=batch["input_ids"]).logits[:, :-1]
    losses = torch.nn.functional.cross_entropy(logits.mT, batch["labels"][:, 1:], reduction="none")
    return losses.sum(1).neg().exp()


def main() -> None:
    """Train and save the model, and print how it does on eval.jsonl."""
    parser = argument_parser(Path(__file__).parent, __doc__)
    parser.add_argument("--steps", type=int, default=2000, help="most training steps (default: %(default)s)")
    parser.add_argument("--accuracy", type=float, default=0.4, help="on tune.jsonl, to stop at (default: %(default)s)")
    arguments = parser.parse_args()
    prompts = {
        split: [row["prompt"] for row in read_rows(arguments.data_dir / f"{split}.jsonl")]
        for split in ("train", "tune", "eval")
    }
    held_out = {prompt for each in prompts.values() for prompt in each}
    rng = random.Random(arguments.seed)
    torch.manual_seed(arguments.seed)
    tokenizer = build_tool_tokenizer()
    model = build_model(tokenizer, num_layers=3, num_positions=POSITIONS)

    def draw_episodes() -> list[list[dict[str, Any]]]:
        drawn = (draw_calculation(rng, rng.randint(1, 3)) for _ in range(32))
        return [worked_episode(prompt) for prompt in drawn if prompt not in held_out]

    def is_enough() -> bool:
        return bool(chances(model, tokenizer, prompts["tune"][:64]).mean() >= arguments.accuracy)

    train(model, tokenizer, draw_episodes, steps=arguments.steps, learning_rate=1.5e-3, is_enough=is_enough)
    save_policy(model, tokenizer, arguments.output_dir)
    print("operations  prompts  accuracy  p > 0.8  p < 0.05")
    for kind in (1, 2, 3, "all"):
        found = chances(model, tokenizer, [p for p in prompts["eval"] if kind in (len([*steps(p)]), "all")])
        solved, hopeless = (found > 0.8).float().mean(), (found < 0.05).float().mean()
        print(f"{kind:>10}  {len(found):7d}  {found.mean():8.3f}  {solved:7.2f}  {hopeless:8.2f}")


if __name__ == "__main__":
    main()
