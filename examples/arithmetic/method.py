"""The whole method on one page: choose prompts, sample them, weigh the responses, and take a step.

    python examples/arithmetic/method.py

Choice, advantages, weights and loss are the product's own code. Plain transformers stands in for vLLM and DeepSpeed.
The steps are numbered as in trainer/gvm_trainer/method/__init__.py.
"""

import json
import random
from collections.abc import Sequence
from dataclasses import replace
from itertools import islice
from pathlib import Path
from typing import Any

import numpy as np
import torch
from transformers import AutoModelForCausalLM, AutoTokenizer

from gvm_allocator.allocation.posterior import Posterior
from gvm_allocator.allocation.rules import make_rules
from gvm_allocator.service.ledger import Ledger
from gvm_api.cost import prices_of
from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.samples import Group, Prompt, Rollout, TrainingSample
from gvm_trainer.losses.batching import collate
from gvm_trainer.losses.terms import TokenScores
from gvm_trainer.method.baselines.baseline import Baseline
from gvm_trainer.method.baselines.thinning import expected_norm
from gvm_trainer.method.estimator.choice import estimator_of, loss_of
from gvm_trainer.method.estimator.scale import trl_scale
from gvm_trainer.method.estimator.weighting import training_samples
from gvm_trainer.method.predictor.groups import GroupPredictor, results_of
from gvm_trainer.method.schedules.base import outcomes
from gvm_trainer.method.schedules.requests import Requests
from gvm_trainer.method.schedules.sequential import groups_with_rules
from gvm_trainer.method.selection.focus import Focus
from gvm_trainer.method.tuning.tuner import Tuner

HERE = Path(__file__).parent
SPEC = JobSpec.model_validate(
    {
        "model": {"path": str(HERE / "policy")},
        "dataset": {"path": str(HERE / "train.jsonl")},
        "algorithm": {"name": "grpo", "baseline": "weighted", "promptsPerIteration": 512, "maxIterations": 4},
        "allocation": {"policy": "gvm_auto", "samplesPerPrompt": 0.125},  # 64 samples for the best of 512 prompts
        "rollout": {"maxResponseTokens": 64},
        "learner": {"learningRate": 1e-4},
    }
)


def main(seed: int = 0) -> tuple[float, float]:
    """Train, and return the accuracy on held-out prompts before and afterwards."""
    random.seed(seed)
    torch.manual_seed(seed)
    tokenizer = AutoTokenizer.from_pretrained(SPEC.model.path, padding_side="left")
    model = AutoModelForCausalLM.from_pretrained(SPEC.model.path)
    optimizer = torch.optim.AdamW(model.parameters(), lr=SPEC.learner.learning_rate)
    training, held_out = read_prompts("train.jsonl", tokenizer), read_prompts("eval.jsonl", tokenizer)

    prices = prices_of(SPEC, model.config.to_dict())
    predictor, baseline = GroupPredictor(sources=(), is_broad=True), Baseline(standardises=True, prices=prices)
    tuner, focus = Tuner(SPEC, prices, baseline, is_broad=True), Focus()
    posterior, ledger = Posterior(), Ledger()  # in a real run, the allocator's process keeps these two
    estimator, loss_function = replace(estimator_of(SPEC), baseline=baseline), loss_of(SPEC.algorithm)
    before = accuracy(model, tokenizer, held_out)

    for iteration in range(1, SPEC.algorithm.max_iterations + 1):
        prompts = random.sample(training, SPEC.algorithm.prompts_per_iteration)
        requests = Requests(SPEC, iteration, policy_version=iteration - 1)

        # 1. Predict from similar prompts how often each one is solved, and how often two of its samples disagree.
        forecast = predictor.begin(prompts, iteration)
        rates, disagreements = as_list(predictor.rates(forecast)), as_list(predictor.disagreements(forecast))

        # 2. Decide how many samples a chosen prompt gets. A real run may also let the model read some prompts.
        size = tuner.for_sampling(len(prompts)).group_size

        # 3. Spend the budget on prompts whose groups are likely to be mixed, because those teach the most.
        request = requests.rules(
            [prompt.id for prompt in prompts],
            seed=seed,
            predicted_rates=rates,
            predicted_disagreements=disagreements,
            costs=tuner.costs(size),
            focus=focus.value,
        )
        rules = make_rules(SPEC.allocation, posterior, ledger.totals, request)

        # 4. Sample and judge them, and learn from the results for the next choice.
        groups = groups_with_rules(prompts, rules, rates, disagreements)
        groups = sample(model, tokenizer, groups, rules.first_rounds)
        posterior.observe(requests.observe("main", outcomes(groups, "main")), SPEC.allocation)
        predictor.learn(forecast, *results_of(groups))
        tuner.observe_samples(groups)
        focus.observe(groups)

        # 5. Subtract from each reward the one that was expected, and drop most responses that held no surprise.
        baseline.prepare(groups)

        # 6. Give each remaining response its weight in the loss, and take a step.
        scale = trl_scale(groups, (), estimator, group_size=size)
        samples = training_samples(groups, estimator, group_size=size, scale=scale)
        loss, _ = loss_function(token_scores(model, samples), collate(samples))
        optimizer.zero_grad()
        loss.backward()
        torch.nn.utils.clip_grad_norm_(model.parameters(), 1.0)
        optimizer.step()

        # The next baseline depends on the size of each response's gradient. A real run measures it in the update.
        squared_norms = np.array([expected_norm(each.rollout_logprobs) ** 2 for each in samples])
        baseline.learn(groups, [(samples, squared_norms)])

        num_chosen = np.count_nonzero(rules.first_rounds)
        print(f"iteration {iteration}: {num_chosen} prompts chosen, {size} samples each, {len(samples)} trained on")

    after = accuracy(model, tokenizer, held_out)
    print(f"held-out accuracy: {before:.2f} before, {after:.2f} after")
    return before, after


def read_prompts(name: str, tokenizer: Any) -> list[Prompt]:
    """The prompts of a data file, such as "47+85=" with the answer "132"."""
    rows = [json.loads(line) for line in (HERE / name).read_text().splitlines()]
    chats = [[{"role": "user", "content": row["prompt"]}] for row in rows]
    texts = tokenizer.apply_chat_template(chats, add_generation_prompt=True, tokenize=False)
    return [
        Prompt(id=row["id"], text=text, token_ids=tuple(tokens), answer=row["answer"])
        for row, text, tokens in zip(rows, texts, tokenizer(texts).input_ids, strict=True)
    ]


def sample(model: Any, tokenizer: Any, groups: Sequence[Group], sizes: Sequence[int]) -> list[Group]:
    """The groups with these numbers of judged responses. The reward is 1 if a response ends with the right sum."""
    wanted = [(group.prompt, index) for group, size in zip(groups, sizes, strict=True) for index in range(size)]
    inputs = tokenizer([prompt.text for prompt, _ in wanted], padding=True, return_tensors="pt")
    settings = {"do_sample": True, "top_k": 0, "max_new_tokens": SPEC.rollout.max_response_tokens}
    output = model.generate(**inputs, **settings, output_scores=True, return_dict_in_generate=True)
    all_tokens = output.sequences[:, inputs.input_ids.shape[1] :].numpy().astype(np.int32)
    all_logprobs = model.compute_transition_scores(output.sequences, output.scores, normalize_logits=True).numpy()

    def judge(prompt: Prompt, index: int, tokens: np.ndarray, logprobs: np.ndarray) -> Rollout:
        ends = np.flatnonzero(tokens == tokenizer.eos_token_id)
        length = ends[0] + 1 if ends.size else len(tokens)
        text = tokenizer.decode(tokens[:length], skip_special_tokens=True)
        is_right = text.endswith(f"#{prompt.answer}")
        return Rollout(
            prompt_id=prompt.id,
            index=index,
            token_ids=tokens[:length],
            logprobs=logprobs[:length],
            loss_mask=np.ones(length, bool),
            text=text,
            finish_reason="stop" if ends.size else "length",
            policy_version=0,
            reward=float(is_right),
            outcome="accepted" if is_right else "rejected",
        )

    rollouts = (judge(*each, *drawn) for each, *drawn in zip(wanted, all_tokens, all_logprobs, strict=True))
    return [replace(group, rollouts=tuple(islice(rollouts, size))) for group, size in zip(groups, sizes, strict=True)]


def token_scores(model: Any, samples: Sequence[TrainingSample]) -> TokenScores:
    """The log-probability and entropy of every response token, one sample after the other."""
    rows = [torch.tensor([*each.prompt_token_ids, *each.response_token_ids.tolist()]) for each in samples]
    token_ids = torch.nn.utils.rnn.pad_sequence(rows, batch_first=True)
    is_response = torch.zeros_like(token_ids, dtype=torch.bool)
    for mask, row, each in zip(is_response, rows, samples, strict=True):
        mask[len(each.prompt_token_ids) : len(row)] = True
    policy = torch.distributions.Categorical(logits=model(token_ids).logits[:, :-1][is_response[:, 1:]])
    return TokenScores(policy.log_prob(token_ids[is_response]), policy.entropy().detach())


def accuracy(model: Any, tokenizer: Any, prompts: Sequence[Prompt]) -> float:
    """The share of right responses, with one sample of each prompt."""
    groups = sample(model, tokenizer, [Group(prompt=prompt) for prompt in prompts], [1] * len(prompts))
    return sum(group.num_accepted for group in groups) / len(groups)


def as_list(predictions: np.ndarray | None) -> list[float]:
    """There are no predictions before the first results."""
    return [] if predictions is None else predictions.tolist()


if __name__ == "__main__":
    main()
