"""Held-out accuracy, greedy or as a mean over k samples, with the servers and the reward that training uses."""

import math
import statistics
from collections.abc import Callable, Sequence

from gvm_api.iteration import EvaluationScore
from gvm_api.spec import EvaluationDataset
from gvm_api.stopping import StoppingRule
from gvm_trainer.prompts.prompt_set import PromptSet
from gvm_trainer.rewards import Verifier
from gvm_trainer.rewards.verdicts import unjudged_message
from gvm_trainer.rollouts.client import RolloutClient
from gvm_trainer.rollouts.generate_api import SamplingParams
from gvm_trainer.rollouts.sampling import sample_by_rules
from gvm_trainer.samples import Group


async def evaluate(
    client: RolloutClient,
    verifier: Verifier,
    datasets: Sequence[tuple[EvaluationDataset, PromptSet]],
    *,
    max_response_tokens: int,
    seed: int,
    on_progress: Callable[[float], None],
) -> dict[str, EvaluationScore]:
    """Evaluate the current policy on every set; `on_progress` gets the completed fraction of all of them."""
    scores: dict[str, EvaluationScore] = {}
    for number, (dataset, prompts) in enumerate(datasets):

        def report(fraction: float, done: int = number) -> None:
            on_progress((done + fraction) / len(datasets))

        groups = await sample_by_rules(
            client,
            verifier,
            [Group(prompt=prompt) for prompt in prompts.prompts],
            [StoppingRule(looks=(dataset.samples,))] * len(prompts.prompts),
            stage="main",
            seed=seed,
            on_progress=report,
            sampling=SamplingParams(
                max_tokens=dataset.max_response_tokens or max_response_tokens,
                temperature=dataset.temperature,
                top_p=dataset.top_p,
            ),
        )
        scores[dataset.name] = score(groups, samples=dataset.samples)
    return scores


def score(groups: Sequence[Group], *, samples: int) -> EvaluationScore:
    """Results of judged groups with k samples each."""
    flat = [sample for group in groups for sample in group.samples]
    num_tokens = sum(len(s.completion.token_ids) for s in flat)
    accuracies = [group.num_accepted / len(group.samples) for group in groups]
    return EvaluationScore(
        accuracy=sum(s.is_accepted for s in flat) / len(flat),
        standard_error=statistics.stdev(accuracies) / math.sqrt(len(groups)) if len(groups) > 1 else None,
        num_prompts=len(groups),
        samples=samples,
        num_unjudged=sum(not s.is_judged for s in flat),
        num_timeouts=sum(s.outcome == "timeout" for s in flat),
        num_errors=sum(s.outcome == "error" for s in flat),
        unjudged_message=unjudged_message(flat),
        response_tokens_mean=num_tokens / len(flat),
        tokens_prompt=sum(len(group.prompt.token_ids) for group in groups),
        tokens_generated=num_tokens,
    )
