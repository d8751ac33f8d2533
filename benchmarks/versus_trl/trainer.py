"""Runs TRL's GRPOTrainer with a job file's policy, data and hyperparameters. Started by benchmarks.versus_trl.

    python -m benchmarks.versus_trl.trainer JOB.yaml --iterations N [--samples FILE]

Settings are those that are faster here than TRL's defaults. An iteration generates once with transformers, which is
faster than a vLLM server for such a small model, and makes one optimiser step per mini-batch. Prints a JSON line for
each iteration. With `--samples` it trains on the samples in that file whenever it receives a line on its input.
"""

import argparse
import json
import sys
import tempfile
import time
from pathlib import Path
from typing import Any, NamedTuple

import torch
from benchmarks.lab.sampler import Row, Sampler
from benchmarks.versus_trl.job import reward_of
from datasets import Dataset
from transformers import AutoTokenizer, TrainerCallback
from trl import GRPOConfig, GRPOTrainer
from trl.trainer import grpo_trainer

from gvm_api.load import load_job
from gvm_api.spec import JobSpec
from gvm_trainer.prompts.prompt_set import PromptSet, load_prompts


class Instant(NamedTuple):
    """Seconds on the clock, and of processor time."""

    wall: float
    cpu: float

    @classmethod
    def now(cls) -> "Instant":
        """The current moment."""
        return cls(time.perf_counter(), time.process_time())

    def since(self, earlier: "Instant") -> dict[str, float]:
        """Time that has passed."""
        return {"seconds": self.wall - earlier.wall, "cpu_seconds": self.cpu - earlier.cpu}


class TimedTrainer(GRPOTrainer):  # type: ignore[misc]  # TRL is not installed when types are checked
    """TRL's trainer, which records when an iteration began, had its samples, and ended."""

    began = drawn = Instant(0.0, 0.0)
    losses: list[float]
    num_generated = 0
    """Tokens of all responses so far."""

    def _generate_and_score_completions(self, inputs: Any) -> Any:
        self.began, self.losses = Instant.now(), []
        found = super()._generate_and_score_completions(inputs)
        self.drawn = Instant.now()
        self.num_generated += int(found["completion_mask"].sum())
        return found

    def _compute_loss(self, model: Any, inputs: Any) -> Any:
        loss = super()._compute_loss(model, inputs)
        self.losses.append(loss.item())
        return loss


class Recorder(TrainerCallback):
    """Prints a line at the end of each iteration, and saves the weights of some."""

    def __init__(self, updates: int, every: int) -> None:
        self.updates, self.every = updates, every
        self.trainer: TimedTrainer | None = None
        self.spent = 0.0
        self.kept: list[tuple[dict[str, torch.Tensor], int, float, int]] = []
        """Weights, and the generated tokens, seconds and updates that they took."""

    def on_step_end(self, args: Any, state: Any, control: Any, **_: Any) -> None:  # noqa: ARG002 (as in the base)
        """See `TrainerCallback`."""
        if state.global_step % self.updates:
            return
        trainer, now = self.trainer, Instant.now()
        assert trainer is not None
        took = now.since(trainer.began)
        line = {**took, "updates": now.since(trainer.drawn), "losses": trainer.losses}
        print(json.dumps(line), flush=True)
        self.spent += took["seconds"]
        if self.every and state.global_step // self.updates % self.every == 0:
            self.kept.append((copied(trainer.model), trainer.num_generated, self.spent, state.global_step))


def copied(model: torch.nn.Module) -> dict[str, torch.Tensor]:
    """A model's weights, each once."""
    return {name: parameter.detach().clone() for name, parameter in model.named_parameters()}


def settings(spec: JobSpec, folder: str, iterations: int) -> GRPOConfig:
    """The job's hyperparameters by their names in TRL."""
    algorithm, learner, updates = spec.algorithm, spec.learner, spec.algorithm.updates_per_iteration
    width = round(spec.allocation.samples_per_prompt)
    return GRPOConfig(
        output_dir=folder,
        use_cpu=True,
        bf16=False,
        max_steps=iterations * updates,
        per_device_train_batch_size=algorithm.prompts_per_iteration * width // updates,
        num_generations=width,
        steps_per_generation=updates,
        max_completion_length=spec.rollout.max_response_tokens,
        loss_type="dr_grpo",
        scale_rewards="none",
        beta=0.0,
        epsilon=algorithm.clip_low,
        epsilon_high=algorithm.clip_high,
        delta=algorithm.dual_clip,
        learning_rate=learner.learning_rate,
        lr_scheduler_type="constant",
        weight_decay=learner.weight_decay,
        adam_beta1=learner.adam_betas[0],
        adam_beta2=learner.adam_betas[1],
        max_grad_norm=learner.max_grad_norm,
        gradient_checkpointing=False,
        seed=algorithm.seed,
        save_strategy="no",
        report_to="none",
        disable_tqdm=True,
    )


def accuracy(sampler: Sampler, weights: dict[str, torch.Tensor], spec: JobSpec, held_out: PromptSet) -> float:
    """Evaluates in the same way as our runs."""
    data, reward = spec.evaluation.datasets[0], reward_of(spec.reward)
    sampler.load(weights.items(), version=0)
    prompts = [prompt for prompt in held_out.prompts for _ in range(data.samples)]
    rows = [Row(prompt.token_ids, seed) for seed, prompt in enumerate(prompts)]
    drawn = sampler.draw(rows, max_tokens=spec.rollout.max_response_tokens, temperature=data.temperature)
    tokenizer = AutoTokenizer.from_pretrained(spec.model.path)
    texts = tokenizer.batch_decode([response.token_ids for response in drawn], skip_special_tokens=True)
    return sum(reward(text, prompt.answer) for text, prompt in zip(texts, prompts, strict=True)) / len(rows)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("job", type=Path)
    parser.add_argument("--iterations", type=int, required=True)
    parser.add_argument("--every", type=int, default=0, help="iterations between evaluations, which take no time")
    parser.add_argument("--samples", type=Path)
    options = parser.parse_args()
    spec = load_job(options.job).spec
    tokenizer = AutoTokenizer.from_pretrained(spec.model.path)
    training, held_out = load_prompts(spec, tokenizer)
    reward = reward_of(spec.reward)
    given = json.loads(options.samples.read_text()) if options.samples else []

    def verdicts(completions: list[str], answer: list[str], **_: Any) -> list[float]:
        if given:
            return [sample["reward"] for sample in given]
        return [reward(text, right) for text, right in zip(completions, answer, strict=True)]

    def on_request(_prompts: Any, _trainer: Any) -> dict[str, Any]:
        sys.stdin.readline()
        return {name: [sample[name] for sample in given] for name in ("prompt_ids", "completion_ids", "logprobs")}

    if given:  # the same samples in the same order as ours
        grpo_trainer.shuffle_sequence_dict = lambda batch: batch
    recorder = Recorder(spec.algorithm.updates_per_iteration, options.every)
    with tempfile.TemporaryDirectory() as folder:
        recorder.trainer = TimedTrainer(
            model=spec.model.path,
            reward_funcs=verdicts,
            args=settings(spec, folder, options.iterations),
            train_dataset=Dataset.from_list([{"prompt": p.text, "answer": p.answer} for p in training.prompts]),
            processing_class=tokenizer,
            callbacks=[recorder],
            rollout_func=on_request if given else None,
        )
        recorder.trainer.train()
    if options.every:
        sampler = Sampler(spec.model.path, end=int(tokenizer.eos_token_id))
        kept = [(copied(sampler.model), 0, 0.0, 0), *recorder.kept]
        found = next(iter(held_out.values()))
        curve = [[accuracy(sampler, weights, spec, found), *costs] for weights, *costs in kept]
        print(json.dumps({"curve": curve}), flush=True)


if __name__ == "__main__":
    main()
