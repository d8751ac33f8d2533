"""What sketches of gradients add to the training pass: forward and backward with and without them, in turn.

Both sides run in this process on the same model and tensors. Responses are random tokens, because the cost only depends
on shapes. From the repository's root:
    python -m benchmarks.sketches [--device cuda] [--json]
"""

import argparse
import json
import statistics
from dataclasses import asdict, dataclass

import numpy as np
import torch
from benchmarks.devices import Device, add_device, seconds
from transformers import Qwen2Config, Qwen2ForCausalLM

from gvm_trainer.engine.model.policy_model import TokenLogprobs
from gvm_trainer.engine.sketches import HeadSketch, SketchSum
from gvm_trainer.losses.batching import TokenBatch, collate_sequences
from gvm_trainer.samples import TokenSequence


@dataclass(frozen=True, kw_only=True, slots=True)
class Case:
    """A Qwen2 shape with random weights, and the sequences of a micro-batch."""

    name: str
    num_vocab: int
    width: int
    num_layers: int
    num_sequences: int
    response_length: int


@dataclass(frozen=True, kw_only=True, slots=True)
class Result:
    """Seconds of a micro-batch's pass, medians with their extremes, and the median share of sketches."""

    case: str
    num_tokens: int
    plain_seconds: float
    plain_seconds_range: tuple[float, float]
    sketched_seconds: float
    sketched_seconds_range: tuple[float, float]
    added_share: float
    added_share_range: tuple[float, float]


CASES = (
    Case(name="arithmetic's policy", num_vocab=18, width=128, num_layers=4, num_sequences=128, response_length=40),
    Case(name="width 512, V=32000", num_vocab=32_000, width=512, num_layers=8, num_sequences=8, response_length=128),
)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--json", action="store_true", help="one JSON object a case")
    parser.add_argument("--repeats", type=int, default=15)
    add_device(parser)
    arguments = parser.parse_args()
    for case in CASES:
        result = measured(case, arguments.repeats, arguments.device)
        print(json.dumps(asdict(result)) if arguments.json else described(result), flush=True)


def measured(case: Case, repeats: int, device: Device) -> Result:
    model, batch = small_model(case).to(device), drawn_batch(case).to(device)
    maps = HeadSketch(num_vocab=case.num_vocab, width=case.width, seed=0).to(device)

    def training_pass(*, is_sketched: bool) -> None:
        sketch = SketchSum(maps, num_samples=case.num_sequences) if is_sketched else None
        model(batch, sketch).logprobs.sum().backward()
        if sketch is not None:
            sketch.sketches()
        model.zero_grad(set_to_none=True)

    training_pass(is_sketched=True)
    plain: list[float] = []
    sketched: list[float] = []
    for _ in range(repeats):  # in turn, so that other load affects both
        plain.append(seconds(lambda: training_pass(is_sketched=False), device))
        sketched.append(seconds(lambda: training_pass(is_sketched=True), device))
    shares = [b / a - 1.0 for a, b in zip(plain, sketched, strict=True)]
    return Result(
        case=case.name,
        num_tokens=case.num_sequences * case.response_length,
        plain_seconds=statistics.median(plain),
        plain_seconds_range=(min(plain), max(plain)),
        sketched_seconds=statistics.median(sketched),
        sketched_seconds_range=(min(sketched), max(sketched)),
        added_share=statistics.median(shares),
        added_share_range=(min(shares), max(shares)),
    )


def small_model(case: Case) -> TokenLogprobs:
    torch.manual_seed(0)
    config = Qwen2Config(
        vocab_size=case.num_vocab,
        hidden_size=case.width,
        intermediate_size=3 * case.width,
        num_hidden_layers=case.num_layers,
        num_attention_heads=4,
        num_key_value_heads=2,
        tie_word_embeddings=True,
    )
    return TokenLogprobs(Qwen2ForCausalLM(config))  # type: ignore[no-untyped-call]  # transformers


def drawn_batch(case: Case) -> TokenBatch:
    draw = torch.Generator().manual_seed(1)
    shape = (case.num_sequences, 16 + case.response_length)
    rows = torch.randint(0, case.num_vocab, shape, generator=draw).tolist()
    return collate_sequences(
        [
            TokenSequence(prompt_token_ids=tuple(row[:16]), response_token_ids=np.array(row[16:], np.int32))
            for row in rows
        ]
    )


def described(result: Result) -> str:
    plain, sketched = result.plain_seconds_range, result.sketched_seconds_range
    return (
        f"{result.case}: {result.num_tokens} response tokens\n"
        f"  plain    {result.plain_seconds:.3f} s ({plain[0]:.3f} to {plain[1]:.3f})\n"
        f"  sketched {result.sketched_seconds:.3f} s ({sketched[0]:.3f} to {sketched[1]:.3f})\n"
        f"  added {result.added_share:.1%} ({result.added_share_range[0]:.1%} to {result.added_share_range[1]:.1%})"
    )


if __name__ == "__main__":
    main()
