"""Times the steps of a job's `sft` beside those of TRL's SFTTrainer, on the same batches.

    OMP_NUM_THREADS=1 python -m benchmarks.versus_trl.sft examples/reasoning.yaml [--set model.lora=null]

Each side runs in a process of its own, in turns, in float32, and with the job's gradient checkpointing. The first step
is not timed. Memory is the peak of the whole process.
"""

import argparse
import itertools
import json
import resource
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from gvm_api.load import load_with_warnings
from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.samples import TokenSequence
from gvm_tasks.prompts.loading import load_prompts
from gvm_tasks.prompts.tokenizer import load_tokenizer
from gvm_trainer.sft.examples import choose_examples, example_tokenizer, read_examples

OnStep = Callable[[float, float], None]
"""Gets the loss and the gradient norm."""


def train_with_trl(spec: JobSpec, rows: Sequence[dict[str, Any]], on_step: OnStep, *, model: Any = None) -> Any:
    """Take the job's steps with SFTTrainer, on these rows in their order. Returns the model."""
    from datasets import Dataset
    from peft import LoraConfig
    from transformers import AutoModelForCausalLM, TrainerCallback
    from trl import SFTConfig, SFTTrainer

    class Steps(TrainerCallback):
        def on_log(self, *_: Any, **event: Any) -> None:
            if "loss" in event["logs"]:
                on_step(event["logs"]["loss"], event["logs"]["grad_norm"])

    sft, learner, lora = spec.sft, spec.learner, None if model else spec.model.lora
    assert sft is not None
    with tempfile.TemporaryDirectory() as folder:
        config = SFTConfig(
            folder,
            max_steps=sft.steps,
            per_device_train_batch_size=sft.batch_size,
            train_sampling_strategy="sequential",
            completion_only_loss="messages" not in rows[0],
            assistant_only_loss="messages" in rows[0],
            max_length=None,
            learning_rate=sft.learning_rate,
            lr_scheduler_type="constant",
            adam_beta1=learner.adam_betas[0],
            adam_beta2=learner.adam_betas[1],
            adam_epsilon=learner.adam_epsilon,
            weight_decay=learner.weight_decay,
            max_grad_norm=learner.max_grad_norm,
            gradient_checkpointing=learner.gradient_checkpointing,
            bf16=False,
            use_cpu=True,
            logging_steps=1,
            save_strategy="no",
            report_to=[],
            disable_tqdm=True,
        )
        trainer = SFTTrainer(
            model or AutoModelForCausalLM.from_pretrained(spec.model.path, dtype="float32"),
            args=config,
            train_dataset=Dataset.from_list(list(rows)),
            processing_class=load_tokenizer(spec.model),
            peft_config=LoraConfig(
                r=lora.rank, lora_alpha=lora.alpha, target_modules="all-linear", task_type="CAUSAL_LM"
            )
            if lora
            else None,
            callbacks=[Steps()],
        )
        trainer.train()
    return trainer.model


def _trl(spec: JobSpec, batches: Sequence[Sequence[TokenSequence]], on_step: OnStep) -> None:
    rows = [
        {
            "input_ids": [*sequence.prompt_token_ids, *sequence.response_token_ids.tolist()],
            "completion_mask": [0] * len(sequence.prompt_token_ids) + sequence.is_scored.astype(int).tolist(),
        }
        for batch in batches
        for sequence in batch
    ]
    train_with_trl(spec, rows, on_step)


def _gvm(spec: JobSpec, batches: Sequence[Sequence[TokenSequence]], on_step: OnStep) -> None:
    from tests.support.lab.run import one_rank

    from gvm_trainer.factory.engine import build_engine

    assert spec.sft is not None
    engine = build_engine(spec, one_rank(spec))
    for batch in batches:
        on_step(*engine.sft_update(batch, spec.sft.learning_rate))


_SIDES = {"gvm": _gvm, "trl": _trl}


def _measure(side: str, spec: JobSpec) -> dict[str, Any]:
    tokenizer, steps = load_tokenizer(spec.model), []
    training, held_out = load_prompts(spec, tokenizer)
    examples = choose_examples(read_examples(spec, training, held_out), example_tokenizer(spec, tokenizer, training))
    batches = list(examples.batches())
    _SIDES[side](spec, batches, lambda loss, _: steps.append((loss, time.perf_counter(), time.process_time())))
    losses, wall, cpu = zip(*steps, strict=True)
    return {
        "side": side,
        "seconds": (wall[-1] - wall[0]) / (len(steps) - 1),
        "cpu_seconds": (cpu[-1] - cpu[0]) / (len(steps) - 1),
        "peak_gib": resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 2**20,
        "losses": losses,
    }


def main() -> None:
    """Print one JSON object for each side and repetition."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("job", type=Path)
    parser.add_argument("--set", action="append", default=[], help="change a field of the job")
    parser.add_argument("--steps", type=int, default=3, help="timed steps")
    parser.add_argument("--repeats", type=int, default=3)
    parser.add_argument("--side", choices=_SIDES, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.side:
        job, _ = load_with_warnings(
            options.job, [*options.set, "model.dtype=float32", f"sft.steps={options.steps + 1}"]
        )
        print(json.dumps(_measure(options.side, job.spec)))
        return
    for _, side in itertools.product(range(options.repeats), _SIDES):
        command = [sys.executable, "-m", __spec__.name, *sys.argv[1:], "--side", side]
        print(subprocess.check_output(command, text=True, timeout=3600).splitlines()[-1], flush=True)


if __name__ == "__main__":
    main()
