"""Measures what the learner does with long worked examples before its first step, and again after a restart.

    OMP_NUM_THREADS=1 python -m benchmarks.sft_start [--examples 500 2000] [--tokens 6000]

Each size runs in a process of its own. With `--trl`, SFTTrainer prepares the same file too.
"""

import argparse
import itertools
import json
import random
import resource
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

from gvm_api.spec import JobSpec
from gvm_tasks.prompts.loading import load_prompts
from gvm_tasks.prompts.tokenizer import load_tokenizer
from gvm_trainer.sft.examples import choose_examples, example_tokenizer, read_examples
from gvm_trainer.sft.resuming import resumed_examples

_TOKENS_PER_SENTENCE = 34


def _write_examples(file: Path, num_examples: int, num_tokens: int) -> None:
    draw = random.Random(0)
    with file.open("w") as stream:
        for number in range(num_examples):
            reasoning = " ".join(
                f"Let me check this step again, because both sides should give x + {draw.randrange(999)} = "
                f"{draw.randrange(999)}, and that holds so far, as I wrote."
                for _ in range(num_tokens // _TOKENS_PER_SENTENCE)
            )
            reply = {"role": "assistant", "content": f"<think>\n{reasoning}\n</think>\n\n\\boxed{{{number + 7}}}"}
            stream.write(
                json.dumps({"messages": [{"role": "user", "content": f"What is {number} + 7?"}, reply]}) + "\n"
            )


def _peak_megabytes() -> float:
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1e3


def _gvm(spec: JobSpec, folder: Path) -> dict[str, float]:
    tokenizer = load_tokenizer(spec.model)
    training, held_out = load_prompts(spec, tokenizer)
    before, reports = _peak_megabytes(), [time.process_time()]

    def report(*_: object) -> None:
        reports.append(time.process_time())

    rows = read_examples(spec, training, held_out, on_progress=report)
    examples = choose_examples(rows, example_tokenizer(spec, tokenizer, training), on_progress=report)
    report()
    growth = _peak_megabytes() - before
    examples.save(folder)
    rows = read_examples(spec, training, held_out)
    resumed_examples(rows, example_tokenizer(spec, tokenizer, training), folder, is_finished=True)
    restart_seconds, batch = time.process_time() - reports[-1], next(examples.batches())
    return {
        "start_cpu_seconds": reports[-1] - reports[0],
        "memory_growth_mb": growth,
        "longest_silence_cpu_seconds": max(later - earlier for earlier, later in itertools.pairwise(reports)),
        "restart_cpu_seconds": restart_seconds,
        "tokens_per_example": sum(sum(sequence.part_lengths) for sequence in batch) / len(batch),
    }


def _trl(spec: JobSpec, folder: Path) -> dict[str, float]:
    from datasets import load_dataset
    from transformers import AutoModelForCausalLM
    from trl import SFTConfig, SFTTrainer

    model, tokenizer = AutoModelForCausalLM.from_pretrained(spec.model.path), load_tokenizer(spec.model)
    config = SFTConfig(str(folder), assistant_only_loss=True, max_length=None, bf16=False, use_cpu=True, report_to=[])
    begun = time.process_time()
    dataset = load_dataset("json", data_files=str(folder / "sft.jsonl"), split="train", cache_dir=str(folder))
    SFTTrainer(model, args=config, train_dataset=dataset, processing_class=tokenizer)
    seconds = time.process_time() - begun
    return {
        "start_cpu_seconds": seconds,
        "cache_mb": sum(file.stat().st_size for file in folder.rglob("*.arrow")) / 1e6,
    }


def _measure(side: str, model: str, num_examples: int, num_tokens: int) -> dict[str, Any]:
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        _write_examples(file := folder / "sft.jsonl", num_examples, num_tokens)
        (folder / "train.jsonl").write_text(json.dumps({"prompt": "What is 1 + 1?", "answer": "2"}))
        spec = JobSpec.model_validate(
            {
                "model": {"path": model},
                "dataset": {"path": str(folder / "train.jsonl")},
                "rollout": {"maxResponseTokens": round(1.25 * num_tokens)},
                "algorithm": {"promptsPerIteration": 1, "updatesPerIteration": 1},
                "evaluation": {"datasets": []},
                "sft": {"dataset": {"path": str(file)}, "steps": num_examples, "batchSize": 1},
            }
        )
        figures = {"file_mb": file.stat().st_size / 1e6} | (_gvm if side == "gvm" else _trl)(spec, folder)
    return {"side": side, "examples": num_examples} | {name: round(value, 1) for name, value in figures.items()}


def main() -> None:
    """Print one JSON object for each size and side."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--model", default="HuggingFaceTB/SmolLM2-135M-Instruct")
    parser.add_argument("--examples", type=int, nargs="+", default=[500, 2000])
    parser.add_argument("--tokens", type=int, default=6000, help="approximate length of each response")
    parser.add_argument("--trl", action="store_true")
    parser.add_argument("--side", choices=("gvm", "trl"), help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.side:
        print(json.dumps(_measure(options.side, options.model, options.examples[0], options.tokens)))
        return
    for size, side in itertools.product(options.examples, ("gvm", "trl") if options.trl else ("gvm",)):
        command = [sys.executable, "-m", __spec__.name, *sys.argv[1:], "--examples", str(size), "--side", side]
        print(subprocess.check_output(command, text=True, timeout=4 * 3600).splitlines()[-1], flush=True)


if __name__ == "__main__":
    main()
