"""What the fitted baselines add to an update at a vocabulary of 151,936, in time and in memory.

An update here is the forward pass, the loss, what is measured for the fit, and the backward pass, without the
optimiser. The peer is the same with `baseline: group`; all sides run in this process, in turn. The model has the width
of Qwen2.5-0.5B but only two of its layers, which makes the output layer's share, and so the overhead, larger than in
any real model. From the repository's root:
    python -m benchmarks.baselines [--device cuda --tokens 16384] [--json]
"""

import argparse
from dataclasses import replace
from functools import partial

import numpy as np
import torch
from benchmarks.devices import add_device, seconds
from benchmarks.figures import spread, tell
from torch.profiler import ProfilerActivity, profile
from transformers import Qwen2Config, Qwen2ForCausalLM

from gvm_api.spec import AlgorithmSpec
from gvm_trainer.engine.model.policy_model import TokenLogprobs, head_chunks
from gvm_trainer.engine.sketches import HeadSketch, SketchSum
from gvm_trainer.estimator.baselines.token import Token
from gvm_trainer.estimator.choice import loss_of
from gvm_trainer.losses.batching import TrainingBatch, collate
from gvm_trainer.losses.control_variate import NUM_LIKELY, examples
from gvm_trainer.samples import TrainingSample

NUM_VOCAB, WIDTH = 151_936, 896
FORMS = ("group", "weighted", "token")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--json", action="store_true", help="one JSON object")
    parser.add_argument("--tokens", type=int, default=2048, help="response tokens of the micro-batch")
    parser.add_argument("--repetitions", type=int, default=3)
    add_device(parser)
    options = parser.parse_args()
    torch.manual_seed(0)
    config = Qwen2Config(
        vocab_size=NUM_VOCAB,
        hidden_size=WIDTH,
        intermediate_size=4864,
        num_hidden_layers=2,
        num_attention_heads=14,
        num_key_value_heads=2,
        tie_word_embeddings=True,
    )
    model = Qwen2ForCausalLM(config)  # type: ignore[no-untyped-call]  # transformers
    policy = TokenLogprobs(model, head_chunks=head_chunks(num_tokens=options.tokens, num_vocab=NUM_VOCAB))
    policy.to(options.device, torch.bfloat16 if options.device == "cuda" else torch.float32)
    maps = HeadSketch(num_vocab=NUM_VOCAB, width=WIDTH, seed=0).to(options.device)
    batch = batch_of(options.tokens).to(options.device)
    peaks = {form: peak_bytes(policy, batch, maps, form) for form in FORMS}  # also warms up
    rounds = [
        {form: seconds(partial(update, policy, batch, maps, form), options.device) for form in FORMS}
        for _ in range(options.repetitions)
    ]
    result: dict[str, object] = {"tokens": options.tokens, "group_seconds": spread([each["group"] for each in rounds])}
    result["group_peak_megabytes"] = round(peaks["group"] / 1e6)
    for form in FORMS[1:]:
        result[f"{form}_time_ratio"] = spread([each[form] / each["group"] for each in rounds])
        result[f"{form}_more_megabytes"] = round((peaks[form] - peaks["group"]) / 1e6, 1)
    tell(result | {"all_logits_megabytes": round(4 * options.tokens * NUM_VOCAB / 1e6)}, as_json=options.json)


def batch_of(num_tokens: int) -> TrainingBatch:
    tokens = np.random.default_rng(0).integers(NUM_VOCAB, size=num_tokens // 2).astype(np.int32)
    logprobs = np.full(len(tokens), -12.0, np.float32)
    sample = TrainingSample(
        key=("a", "main", 0),
        prompt_token_ids=(1,),
        response_token_ids=tokens,
        old_logprobs=logprobs,
        rollout_logprobs=logprobs,
        advantages=np.ones(len(tokens)),
        weight=1e-3,
    )
    return collate([Token().subtracted(each, 0.3) for each in (sample, replace(sample, key=("b", "main", 0)))])


def update(policy: TokenLogprobs, batch: TrainingBatch, maps: HeadSketch, form: str) -> None:
    """As `Engine.update` without `allocation.measureVariance`, so that only `weighted` pays for sketches."""
    sketch = SketchSum(maps, num_samples=2) if form == "weighted" else None
    scores = policy(batch, sketch, num_likely=NUM_LIKELY if form == "token" else 0)
    if sketch is not None:
        sketch.sketches().cpu()
    if form == "token":
        examples(scores, batch.scored_lengths).cpu()
    loss, _ = loss_of(AlgorithmSpec(name="grpo"))(scores, batch)
    loss.backward()  # type: ignore[no-untyped-call]  # torch
    policy.zero_grad()


def peak_bytes(policy: TokenLogprobs, batch: TrainingBatch, maps: HeadSketch, form: str) -> int:
    """The most memory that the update's own tensors take at a time."""
    if batch.input_ids.is_cuda:
        torch.cuda.reset_peak_memory_stats()
        before = torch.cuda.memory_allocated()
        update(policy, batch, maps, form)
        return torch.cuda.max_memory_allocated() - before
    with profile(activities=[ProfilerActivity.CPU], profile_memory=True) as traced:
        update(policy, batch, maps, form)
    changes = [event for event in traced.profiler.kineto_results.events() if event.name() == "[memory]"]
    return int(np.cumsum([event.nbytes() for event in sorted(changes, key=lambda event: event.start_ns())]).max())


if __name__ == "__main__":
    main()
