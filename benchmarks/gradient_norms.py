"""Exact gradient norms of whole batches compared with autograd for one sequence at a time.

The peer is a loop of `torch.autograd.grad` with respect to the same matrix, over response logits only, like in the
paper's code. The floor is one forward and backward pass of an update over the same tokens, which gives no norms of
single sequences. All sides run in this process, in turn. From the repository's root:
    python -m benchmarks.gradient_norms [--device cuda] [--json]
"""

import argparse
import copy
import json
import statistics
from collections.abc import Callable, Sequence
from dataclasses import asdict, dataclass

import numpy as np
import torch
from benchmarks.devices import Device, add_device, seconds
from torch import Tensor
from transformers import Qwen2Config, Qwen2ForCausalLM

from gvm_api.spec import LoraSpec
from gvm_trainer.engine.grad_norms.gradients import NormParameters, score_batch
from gvm_trainer.engine.model.adapter import adapter_parameters, add_adapter
from gvm_trainer.engine.model.policy_model import TokenLogprobs
from gvm_trainer.losses.batching import collate_sequences, micro_batches
from gvm_trainer.samples import TokenSequence


@dataclass(frozen=True, kw_only=True, slots=True)
class Case:
    """A Qwen2 shape with at least 0.8M random parameters, with tied matrices or not."""

    name: str
    num_vocab: int
    is_tied: bool
    parameters: NormParameters


@dataclass(frozen=True, kw_only=True, slots=True)
class Result:
    """Seconds for all sequences, medians over repetitions with their extremes, and how well the norms agree."""

    case: str
    num_sequences: int
    num_tokens: int
    max_relative_difference: float
    batched_seconds: float
    batched_seconds_range: tuple[float, float]
    autograd_seconds: float
    autograd_seconds_range: tuple[float, float]
    floor_seconds: float
    floor_seconds_range: tuple[float, float]
    ratio: float
    ratio_to_floor: float
    """Our time divided by that of the update, so lower is better."""


CASES = (
    Case(name="head, V=18, tied", num_vocab=18, is_tied=True, parameters="head"),
    Case(name="embeddings, V=18, tied", num_vocab=18, is_tied=True, parameters="embeddings"),
    Case(name="adapter of rank 16, V=18", num_vocab=18, is_tied=True, parameters="adapter"),
    Case(name="head, V=32000, untied", num_vocab=32_000, is_tied=False, parameters="head"),
    Case(name="embeddings, V=32000, untied", num_vocab=32_000, is_tied=False, parameters="embeddings"),
    Case(name="embeddings, V=32000, tied", num_vocab=32_000, is_tied=True, parameters="embeddings"),
)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--json", action="store_true", help="one JSON object a case")
    parser.add_argument("--sequences", type=int, default=64)
    parser.add_argument("--max-tokens", type=int, default=4096, help="tokens of a micro-batch")
    parser.add_argument("--repeats", type=int, default=5)
    add_device(parser)
    arguments = parser.parse_args()
    for case in CASES:
        result = measured(case, arguments.sequences, arguments.max_tokens, arguments.repeats, arguments.device)
        print(json.dumps(asdict(result)) if arguments.json else described(result), flush=True)


def measured(case: Case, num_sequences: int, max_tokens: int, repeats: int, device: Device) -> Result:
    model, sequences = tiny_model(case), drawn_sequences(case.num_vocab, num_sequences)
    torch.nn.Module.to(model, device)
    lengths = [len(prompt) + len(response) for prompt, response in sequences]
    (batches,) = micro_batches(lengths, max_tokens, num_ranks=1, width=model.config.hidden_size)
    order = [i for batch in batches for i in batch]
    rows = [TokenSequence(prompt_token_ids=tuple(p), response_token_ids=np.array(r, np.int32)) for p, r in sequences]
    collated = [collate_sequences([rows[i] for i in batch]).to(device) for batch in batches]
    policy = TokenLogprobs(copy.deepcopy(model))

    def batched() -> Tensor:
        return torch.cat([score_batch(policy, batch, parameters=case.parameters).sq_norms for batch in collated])

    def one_by_one() -> Tensor:
        return torch.stack([autograd_sq_norm(model, *sequences[i], case) for i in order])

    def update() -> None:
        for batch in collated:
            policy(batch).logprobs.sum().backward()
        policy.zero_grad()

    expected = one_by_one()
    difference = ((batched() - expected).abs() / expected).max().item()
    update()
    ours, peers, floors = in_turns((batched, one_by_one, update), repeats, device)
    return Result(
        case=case.name,
        num_sequences=num_sequences,
        num_tokens=sum(lengths),
        max_relative_difference=difference,
        batched_seconds=statistics.median(ours),
        batched_seconds_range=(min(ours), max(ours)),
        autograd_seconds=statistics.median(peers),
        autograd_seconds_range=(min(peers), max(peers)),
        floor_seconds=statistics.median(floors),
        floor_seconds_range=(min(floors), max(floors)),
        ratio=statistics.median(peers) / statistics.median(ours),
        ratio_to_floor=statistics.median(ours) / statistics.median(floors),
    )


def tiny_model(case: Case) -> Qwen2ForCausalLM:
    torch.manual_seed(0)
    config = Qwen2Config(
        vocab_size=case.num_vocab,
        hidden_size=128,
        intermediate_size=384,
        num_hidden_layers=4,
        num_attention_heads=4,
        num_key_value_heads=2,
        tie_word_embeddings=case.is_tied,
    )
    model = Qwen2ForCausalLM(config)  # type: ignore[no-untyped-call]  # transformers
    if case.parameters == "adapter":
        add_adapter(model, LoraSpec())
        for matrix in adapter_parameters(model):
            torch.nn.init.normal_(matrix, std=0.02)
    model.train(False)
    return model


def drawn_sequences(num_vocab: int, count: int) -> list[tuple[list[int], list[int]]]:
    """Prompts of 8 tokens, responses of 1 to 96."""
    draw = torch.Generator().manual_seed(1)
    lengths = torch.randint(1, 97, (count,), generator=draw).tolist()
    tokens = [torch.randint(0, num_vocab, (8 + length,), generator=draw).tolist() for length in lengths]
    return [(row[:8], row[8:]) for row in tokens]


def autograd_sq_norm(model: Qwen2ForCausalLM, prompt: list[int], response: list[int], case: Case) -> Tensor:
    """The norm of one sequence, with respect to the head, the input embeddings or the adapter alone.

    For tied matrices autograd sees a single one. To get the norm for the head alone, its use as embeddings is detached.
    """
    ids = torch.tensor([prompt + response], device=model.device)
    targets = ids[0, len(prompt) :]
    is_cut = case.is_tied and case.parameters == "head"
    source = {"inputs_embeds": model.model.embed_tokens(ids).detach()} if is_cut else {"input_ids": ids}
    log_probs = model(**source, use_cache=False).logits[0, len(prompt) - 1 : -1].log_softmax(-1)
    total = log_probs.gather(-1, targets[:, None]).sum()
    weight = model.lm_head.weight if case.parameters == "head" else model.model.embed_tokens.weight
    gradients = torch.autograd.grad(total, adapter_parameters(model) if case.parameters == "adapter" else weight)
    return torch.stack([gradient.square().sum() for gradient in gradients]).sum()


def in_turns(runs: Sequence[Callable[[], object]], repeats: int, device: Device) -> list[tuple[float, ...]]:
    """Seconds of each side, measured in turn so that other load affects all of them."""
    return list(zip(*([seconds(run, device) for run in runs] for _ in range(repeats)), strict=True))


def described(result: Result) -> str:
    ours, peers, floors = result.batched_seconds_range, result.autograd_seconds_range, result.floor_seconds_range
    return (
        f"{result.case}: {result.num_sequences} sequences, {result.num_tokens} tokens\n"
        f"  max relative difference {result.max_relative_difference:.1e}\n"
        f"  batched  {result.batched_seconds:.3f} s ({ours[0]:.3f} to {ours[1]:.3f})\n"
        f"  autograd {result.autograd_seconds:.3f} s ({peers[0]:.3f} to {peers[1]:.3f})\n"
        f"  update   {result.floor_seconds:.3f} s ({floors[0]:.3f} to {floors[1]:.3f}), without norms\n"
        f"  ratio {result.ratio:.1f}; takes {result.ratio_to_floor:.2f} times as long as the update"
    )


if __name__ == "__main__":
    main()
