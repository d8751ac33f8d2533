"""Runs TRL's GRPOTrainer with a job file's policy, data and hyperparameters. Started by benchmarks.versus_trl.

    python -m benchmarks.versus_trl.trainer JOB.yaml --iterations N [--vllm] [--samples FILE]

Settings are those that are faster here than TRL's defaults. It uses a GPU if the job's learner has one, generates with
transformers or with `--vllm` in its own process, and makes one optimiser step per mini-batch. Prints a JSON line for
each iteration. With `--samples` it trains on the samples in that file whenever it receives a line on its input.
"""

import argparse
import asyncio
import json
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any, NamedTuple

import httpx2
import torch
from benchmarks.pretrained.task import end_tokens
from benchmarks.versus_trl.job import reward_of
from datasets import Dataset
from peft import LoraConfig, PeftModel
from tests.support.lab.sampler import Sampler
from tests.support.lab.server import SamplerServer
from transformers import AutoTokenizer, TrainerCallback
from trl import GRPOConfig, GRPOTrainer
from trl.generation import vllm_generation
from trl.trainer import grpo_trainer

from gvm_api import resolved
from gvm_api.load import load_job
from gvm_api.spec import JobSpec, LoraSpec
from gvm_tasks.datatypes.samples import Group
from gvm_tasks.environments.choice import open_environment
from gvm_tasks.prompts.loading import load_prompts
from gvm_tasks.prompts.prompt_set import PromptSet
from gvm_tasks.rewards import Verifier
from gvm_tasks.rewards.response_text import ResponseText
from gvm_tasks.workers.imports import resolve
from gvm_trainer.engine.model import adapter
from gvm_trainer.method.schedules.sampling import sample_groups
from gvm_trainer.rollouts.client import RolloutClient


class Instant(NamedTuple):
    """Seconds on the clock, and of processor time."""

    wall: float
    cpu: float

    @classmethod
    def now(cls) -> Instant:
        """The current moment, once a GPU has done its work."""
        if torch.cuda.is_initialized():  # type: ignore[no-untyped-call]  # torch
            torch.cuda.synchronize()
        return cls(time.perf_counter(), time.process_time())

    def since(self, earlier: Instant) -> dict[str, float]:
        """Time that has passed."""
        return {"seconds": self.wall - earlier.wall, "cpu_seconds": self.cpu - earlier.cpu}


class TimedTrainer(GRPOTrainer):  # type: ignore[misc]  # TRL is not installed when types are checked
    """TRL's trainer, which records when an iteration began, and when it last drew samples."""

    began: Instant | None = None
    drawn = Instant(0.0, 0.0)
    losses: list[float]
    num_generated = 0
    """Tokens that the policy has written so far."""

    def _generate_and_score_completions(self, inputs: Any) -> Any:
        if self.began is None:
            self.began, self.losses = Instant.now(), []
        batch = super()._generate_and_score_completions(inputs)
        self.drawn = Instant.now()
        self.num_generated += int((batch["completion_mask"] * batch.get("tool_mask", 1)).sum())
        return batch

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
        assert trainer.began is not None
        took, trainer.began = now.since(trainer.began), None
        line = {**took, "updates": now.since(trainer.drawn), "losses": trainer.losses, "tokens": trainer.num_generated}
        print(json.dumps(line), flush=True)
        self.spent += took["seconds"]
        if self.every and state.global_step // self.updates % self.every == 0:
            self.kept.append((copied(trainer.model), trainer.num_generated, self.spent, state.global_step))


def copied(model: torch.nn.Module) -> dict[str, torch.Tensor]:
    """A model's weights, each once, with its adapter merged into them."""
    inner = model.get_base_model() if isinstance(model, PeftModel) else model
    return {weight.name: weight.read().clone() for weight in adapter.weights(inner)}


def peft_config(lora: LoraSpec | None) -> LoraConfig | None:
    """The job's adapter by its names in PEFT."""
    if lora is None:
        return None
    layers = list(lora.target_modules) or "all-linear"
    return LoraConfig(r=lora.rank, lora_alpha=lora.alpha, target_modules=layers, task_type="CAUSAL_LM")


def settings(spec: JobSpec, folder: str, iterations: int, micro_batches: int, *, on_policy: bool) -> dict[str, Any]:
    """The job's hyperparameters by their names in TRL. Its loss is Dr. GRPO's if the job's is, or else TRL's default.

    Args:
        on_policy: generate before each update, and not once per iteration. The batches are then smaller, but TRL needs
            no pass for the old log-probabilities.
    """
    algorithm, learner, updates = spec.algorithm, spec.learner, spec.algorithm.updates_per_iteration
    group_size = round(spec.allocation.samples_per_prompt)
    mini_batch = algorithm.prompts_per_iteration * group_size // updates
    if micro_batches < 1 or mini_batch % micro_batches:
        sys.exit(f"--micro-batches is {micro_batches}; use a divisor of the {mini_batch} samples of an update")
    on_gpu = learner.resources.num_gpus > 0
    is_bfloat16 = resolved.dtype(spec.model, on_gpu=on_gpu) == "bfloat16"
    has_master_weights = on_gpu and spec.model.lora is None
    ends = sorted(end_tokens(AutoTokenizer.from_pretrained(spec.model.path), spec.rollout.stop))
    return dict(
        output_dir=folder,
        use_cpu=not on_gpu,
        bf16=is_bfloat16,
        model_init_kwargs={"dtype": "bfloat16" if is_bfloat16 and not has_master_weights else "float32"},
        max_steps=iterations * updates,
        per_device_train_batch_size=mini_batch // micro_batches,
        gradient_accumulation_steps=micro_batches,
        num_generations=group_size,
        steps_per_generation=micro_batches if on_policy else updates * micro_batches,
        max_completion_length=spec.rollout.max_response_tokens,
        generation_kwargs={"eos_token_id": ends} if spec.rollout.stop else None,
        max_tool_calling_iterations=spec.environment and spec.environment.max_turns - 1,
        **({"loss_type": "dr_grpo", "scale_rewards": "none"} if algorithm.name == "dr_grpo" else {}),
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


def with_vllm(spec: JobSpec, training: PromptSet) -> dict[str, Any]:
    """The settings for sampling with vLLM. TRL only expects it on GPUs, so on CPUs this also changes its arguments."""
    if not spec.learner.resources.num_gpus:
        llm, dtype = vllm_generation.LLM, resolved.dtype(spec.model, on_gpu=False)
        executor = "vllm.v1.executor.uniproc_executor.UniProcExecutor"
        on_cpus = {"dtype": dtype, "distributed_executor_backend": executor, "enforce_eager": True}
        vllm_generation.LLM = lambda **given: llm(**given | on_cpus, enable_chunked_prefill=False)
    longest = max(len(prompt.token_ids) for prompt in training.prompts) + spec.rollout.max_response_tokens
    return {"use_vllm": True, "vllm_mode": "colocate", "vllm_max_model_length": longest + 1}


async def accuracies(spec: JobSpec, held_out: PromptSet, policies: list[dict[str, torch.Tensor]]) -> list[float]:
    """Evaluates each set of weights in the same way as our runs."""
    data, tokenizer = spec.evaluation.datasets[0], AutoTokenizer.from_pretrained(spec.model.path)
    sampler, means = Sampler(spec.model.path, end=int(tokenizer.eos_token_id)), []
    groups = [Group(prompt=prompt) for prompt in held_out.prompts]
    async with AsyncExitStack() as stack:
        server = SamplerServer(sampler, stack.enter_context(ThreadPoolExecutor(max_workers=1)), tokenizer)
        client = RolloutClient(
            ["http://sampler:80"],
            max_tokens=spec.rollout.max_response_tokens,
            temperature=data.temperature,
            concurrency=100_000,
            timeout_seconds=3600,
            retries=0,
            transport=httpx2.ASGITransport(server.app),
        )
        await stack.enter_async_context(client)
        text, reward = ResponseText(tokenizer, spec.reward), stack.enter_context(Verifier(spec.reward))
        environment = (await open_environment(stack, spec, tokenizer, text, reward)).environment
        sizes = [data.samples] * len(groups)
        for weights in policies:
            sampler.load(weights.items(), version=0)
            drawn = await sample_groups(
                client, environment, groups, sizes, stage="main", seed=spec.algorithm.seed, on_progress=lambda _: None
            )
            means.append(sum(group.num_accepted for group in drawn) / (len(drawn) * data.samples))
    return means


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("job", type=Path)
    parser.add_argument("--iterations", type=int, required=True)
    parser.add_argument("--every", type=int, default=0, help="iterations between evaluations, which take no time")
    parser.add_argument("--micro-batches", type=int, default=1, help="per update")
    parser.add_argument("--on-policy", action="store_true", help="generate before each update")
    parser.add_argument("--vllm", action="store_true", help="generate with vLLM")
    parser.add_argument("--config", type=json.loads, default={}, help="further arguments of GRPOConfig, as JSON")
    parser.add_argument("--samples", type=Path)
    parser.add_argument("--save", type=Path, help="folder for the trained model, with its adapter merged")
    options = parser.parse_args()
    spec = load_job(options.job).spec
    tokenizer = AutoTokenizer.from_pretrained(spec.model.path)
    training, held_out = load_prompts(spec, tokenizer)
    reward = reward_of(spec.reward)
    tools = spec.environment
    rows = [{"prompt": list(p.messages) if tools else p.text, "answer": p.answer} for p in training.prompts]
    fixed_samples = json.loads(options.samples.read_text()) if options.samples else []

    def verdicts(completions: list[Any], completion_ids: list[list[int]], answer: list[str], **_: Any) -> list[float]:
        if fixed_samples:
            return [sample["reward"] for sample in fixed_samples]
        texts = [messages[-1]["content"] for messages in completions] if tools else completions
        return [
            0.0 if spec.reward.require_finished and ids[-1] != tokenizer.eos_token_id else reward(text, right)
            for text, ids, right in zip(texts, completion_ids, answer, strict=True)
        ]

    def on_request(_prompts: Any, _trainer: Any) -> dict[str, Any]:
        sys.stdin.readline()
        return {
            name: [sample[name] for sample in fixed_samples] for name in ("prompt_ids", "completion_ids", "logprobs")
        }

    if fixed_samples:  # the same samples in the same order as ours
        grpo_trainer.shuffle_sequence_dict = lambda batch: batch
    recorder = Recorder(spec.algorithm.updates_per_iteration, options.every)
    with tempfile.TemporaryDirectory() as folder:
        config = settings(spec, folder, options.iterations, options.micro_batches, on_policy=options.on_policy)
        config |= with_vllm(spec, training) if options.vllm else {}
        config["model_init_kwargs"] |= options.config.pop("model_init_kwargs", {})
        recorder.trainer = TimedTrainer(
            model=spec.model.path,
            reward_funcs=verdicts,
            args=GRPOConfig(**config | options.config),
            peft_config=peft_config(spec.model.lora),
            train_dataset=Dataset.from_list(rows),
            processing_class=tokenizer,
            callbacks=[recorder],
            rollout_func=on_request if fixed_samples else None,
            tools=[resolve(path, field="tools") for path in tools.tools] if tools else None,
            environment_factory=resolve(tools.class_, field="class") if tools and tools.class_ else None,
        )
        if options.every:
            recorder.kept.append((copied(recorder.trainer.model), 0, 0.0, 0))
        recorder.trainer.train()
    if options.save:
        model = recorder.trainer.model
        (model.merge_and_unload() if isinstance(model, PeftModel) else model).save_pretrained(options.save)
        tokenizer.save_pretrained(options.save)
    if options.every:
        scores = asyncio.run(
            accuracies(spec, next(iter(held_out.values())), [snapshot[0] for snapshot in recorder.kept])
        )
        curve = [[accuracy, *costs] for accuracy, (_, *costs) in zip(scores, recorder.kept, strict=True)]
        print(json.dumps({"curve": curve}), flush=True)


if __name__ == "__main__":
    main()
