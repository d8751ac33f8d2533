"""Compares TRL's GRPOTrainer with gvm_trl.GVMTrainer at equal samples, on the studies' task of sorting digits.

    python -m benchmarks.inside_trl --folder build/digits

Prints a JSON line for each run, and then the mean and its standard error for each trainer. `gvm_known` starts from the
results of eight samples of each prompt, which are not counted. Times are processor seconds. `selection_share` is the
part of the training time that choosing prompts and recording their rewards take.
"""

import argparse
import json
import multiprocessing
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import numpy as np
import torch
from benchmarks.studies.tasks.digits_data import prepare
from datasets import Dataset
from transformers import AutoModelForCausalLM, AutoTokenizer, PrinterCallback
from trl import GRPOConfig, GRPOTrainer

from gvm_trl import GVMTrainer

TRAINERS = {"trl": GRPOTrainer, "gvm": GVMTrainer, "gvm_known": partial(GVMTrainer, known_rates="rate")}
_GROUP_SIZE, _NUM_GROUPS, _RESPONSE_TOKENS = 8, 16, 21

Rows = list[dict[str, Any]]


def is_sorted(completions: list[str], answer: list[str], **_: Any) -> list[float]:
    """The reward."""
    return [float(text.endswith(f"#{right}")) for text, right in zip(completions, answer, strict=True)]


def read_rows(file: Path, tokenizer: Any) -> Rows:
    """The rows, with their prompts rendered."""
    render = partial(tokenizer.apply_chat_template, tokenize=False, add_generation_prompt=True)
    rows = map(json.loads, file.read_text().splitlines())
    return [row | {"prompt": render([{"role": "user", "content": row["prompt"]}])} for row in rows]


def accept_rates(model: Any, tokenizer: Any, rows: Rows, num_samples: int) -> list[float]:
    """The acceptance rate of each row, at temperature 1."""
    batch = tokenizer([row["prompt"] for row in rows], padding=True, add_special_tokens=False, return_tensors="pt")
    sampling = {"do_sample": True, "temperature": 1.0, "top_k": 0, "use_cache": True}
    rewards = []
    for _ in range(num_samples):
        tokens = model.eval().generate(**batch, **sampling, max_new_tokens=_RESPONSE_TOKENS)
        texts = tokenizer.batch_decode(tokens[:, batch.input_ids.shape[1] :], skip_special_tokens=True)
        rewards.append(is_sorted(texts, [row["answer"] for row in rows]))
    return list(map(float, np.mean(rewards, axis=0)))


def timed(seconds: list[float], function: Callable[..., Any], *args: Any, **kwargs: Any) -> Any:
    """Call the function, and append its time to `seconds`."""
    began = time.process_time()
    result = function(*args, **kwargs)
    seconds.append(time.process_time() - began)
    return result


def run(options: argparse.Namespace, tokenizer: Any, rows: Rows, trial: tuple[str, int]) -> dict[str, Any]:
    """Train with one trainer and seed."""
    name, seed = trial
    training: list[float] = []
    selection: list[float] = []
    with tempfile.TemporaryDirectory() as folder:
        config = GRPOConfig(
            output_dir=folder,
            use_cpu=True,
            bf16=False,
            gradient_checkpointing=False,
            max_steps=options.steps,
            logging_steps=options.steps,
            per_device_train_batch_size=_GROUP_SIZE * _NUM_GROUPS,
            num_generations=_GROUP_SIZE,
            max_completion_length=_RESPONSE_TOKENS,
            learning_rate=options.learning_rate,
            warmup_steps=4,
            seed=seed,
            save_strategy="no",
            report_to="none",
            disable_tqdm=True,
        )
        trainer = TRAINERS[name](str(options.folder / "policy"), is_sorted, config, Dataset.from_list(rows))
        trainer.remove_callback(PrinterCallback)
        if name != "trl":
            for method in ("_choose", "_credit"):
                setattr(trainer, method, partial(timed, selection, getattr(trainer, method)))
        timed(training, trainer.train)
    held_out, logged = read_rows(options.folder / f"{options.split}.jsonl", tokenizer), trainer.state.log_history[0]
    return {
        "trainer": name,
        "seed": seed,
        "groups_without_gradient": logged["frac_reward_zero_std"],
        "accuracy": np.mean(accept_rates(trainer.model, tokenizer, held_out, 4)),
        "response_tokens": logged["completions/mean_length"],
        "seconds": sum(training),
        "selection_share": sum(selection) / sum(training),
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--folder", type=Path, required=True, help="of the task, which is prepared if it is missing")
    parser.add_argument("--trainers", nargs="+", choices=TRAINERS, default=list(TRAINERS))
    parser.add_argument("--seeds", type=int, nargs="+", default=range(5))
    parser.add_argument("--parallel", type=int, default=1)
    parser.add_argument("--steps", type=int, default=64)
    parser.add_argument("--learning-rate", type=float, default=2.5e-4)
    parser.add_argument("--split", choices=("tune", "eval"), default="eval")
    options = parser.parse_args()
    torch.set_num_threads(1)
    prepare(options.folder)
    torch.manual_seed(0)
    tokenizer = AutoTokenizer.from_pretrained(options.folder / "policy", padding_side="left")
    model = AutoModelForCausalLM.from_pretrained(options.folder / "policy")
    rows, held_out = (read_rows(options.folder / f"{split}.jsonl", tokenizer) for split in ("train", options.split))
    rows = [row | {"rate": rate} for row, rate in zip(rows, accept_rates(model, tokenizer, rows, 8), strict=True)]
    print(f"accuracy before training: {np.mean(accept_rates(model, tokenizer, held_out, 4)):.3f}", flush=True)
    trials, results = [(name, seed) for seed in options.seeds for name in options.trainers], []
    with multiprocessing.get_context("fork").Pool(options.parallel, maxtasksperchild=1) as pool:  # to import only once
        for result in pool.imap(partial(run, options, tokenizer, rows), trials):
            results.append(result)
            print(json.dumps(result), flush=True)
    for name in options.trainers if len(options.seeds) > 1 else ():
        for metric in list(results[0])[2:]:
            values = [result[metric] for result in results if result["trainer"] == name]
            print(f"{name} {metric}: {np.mean(values):.4f} ± {np.std(values, ddof=1) / len(values) ** 0.5:.4f}")


if __name__ == "__main__":
    main()
