"""The lab's sampler and its endpoints, by the learner's own client; the policy is the arithmetic example's."""

import asyncio
import math
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import httpx2
import pytest
import torch
from tests.support.job_files import parse_settings, set_fields
from tests.support.lab.sampler import Row, Sampler
from tests.support.lab.server import SamplerServer
from transformers import AutoTokenizer, PreTrainedTokenizerBase

from gvm_tasks.datatypes.completion import SampleRequest
from gvm_trainer.rollouts.client import RolloutClient

pytestmark = pytest.mark.slow

POLICY = str(Path(__file__).parents[3] / "examples" / "arithmetic" / "policy")


@pytest.fixture(scope="module")
def tokenizer() -> PreTrainedTokenizerBase:
    policy_tokenizer: PreTrainedTokenizerBase = AutoTokenizer.from_pretrained(POLICY)
    return policy_tokenizer


def asked(tokenizer: PreTrainedTokenizerBase, question: str) -> list[int]:
    """A prompt's tokens as the policy knows them."""
    return tokenizer.encode(f"<|user|>{question}<|assistant|>")


@pytest.fixture(scope="module")
def sampler(tokenizer: PreTrainedTokenizerBase) -> Iterator[Sampler]:
    threads = torch.get_num_threads()
    torch.set_num_threads(1)
    yield Sampler(POLICY, end=int(tokenizer.eos_token_id))  # type: ignore[arg-type]
    torch.set_num_threads(threads)


def test_response_depends_on_prompt_and_seed_but_not_on_its_batch(
    sampler: Sampler, tokenizer: PreTrainedTokenizerBase
) -> None:
    short, long = asked(tokenizer, "7+5="), asked(tokenizer, "90817+4455=")
    (alone,) = sampler.draw([Row(short, 3)], max_tokens=40, temperature=1.0)
    together = sampler.draw([Row(long, 1), Row(short, 3), Row(short, 4)], max_tokens=40, temperature=1.0)
    assert together[1].token_ids == alone.token_ids
    assert together[1].logprobs == pytest.approx(alone.logprobs, abs=1e-4)
    assert len({tuple(response.token_ids) for response in together}) > 1


def test_logprobs_match_scoring_for_responses_of_different_lengths(
    sampler: Sampler, tokenizer: PreTrainedTokenizerBase
) -> None:
    prompts = [asked(tokenizer, text) for text in ("7+5=", "133+257=", "90817+4455=")]
    rows = [Row(prompt, seed) for seed in range(4) for prompt in prompts]
    drawn = sampler.draw(rows, max_tokens=60, temperature=1.0)
    assert len({len(response.token_ids) for response in drawn}) > 2, "some end before others"
    for row, response in zip(rows, drawn, strict=True):
        scores = sampler.score([*row.prompt, *response.token_ids])[len(row.prompt) - 1 :]
        assert response.logprobs == pytest.approx(scores, abs=1e-3)
        assert response.is_finished == (response.token_ids[-1] == sampler.end)


def test_token_frequencies_match_policy_probabilities(sampler: Sampler, tokenizer: PreTrainedTokenizerBase) -> None:
    """Chi-squared test of 2,000 first tokens against the policy's probabilities, for an uncertain prompt."""
    prompt = asked(tokenizer, "906381+7=9")
    drawn = sampler.draw([Row(prompt, seed) for seed in range(2000)], max_tokens=1, temperature=1.0)
    counts = Counter(response.token_ids[0] for response in drawn)
    chances = {token: math.exp(sampler.score([*prompt, token])[-1]) for token in range(sampler.model.config.vocab_size)}
    likely = {token: chance for token, chance in chances.items() if chance * 2000 >= 5}
    assert len(likely) > 1, "there is something to draw"
    chi_squared = sum((counts[token] - 2000 * chance) ** 2 / (2000 * chance) for token, chance in likely.items())
    assert chi_squared < len(likely) + 4 * math.sqrt(2 * len(likely))
    assert sum(counts[token] for token in likely) > 1950


def test_the_learner_s_client_draws_through_the_lab_s_endpoints(
    sampler: Sampler, tokenizer: PreTrainedTokenizerBase
) -> None:
    ids = tuple(asked(tokenizer, "133+257="))
    requests = [SampleRequest(token_ids=ids, seed=i) for i in range(5)]

    async def ask() -> tuple[list[str], list[int]]:
        with ThreadPoolExecutor(max_workers=1) as worker:
            async with RolloutClient(
                ["http://sampler"],
                max_tokens=40,
                concurrency=100,
                timeout_seconds=60.0,
                retries=0,
                transport=httpx2.ASGITransport(SamplerServer(sampler, worker, tokenizer).app),
            ) as client:
                client.expected_version = 7
                sampler.load([(name, p.clone()) for name, p in sampler.model.named_parameters()], 7)
                async with client.stream() as stream:
                    completions = await asyncio.gather(*map(stream.draw, requests))
                texts = [tokenizer.decode(c.token_ids, skip_special_tokens=True) for c in completions]
                return texts, [c.policy_version for c in completions]

    texts, versions = asyncio.run(ask())
    assert versions == [7] * 5
    assert any(text.endswith("#390") for text in texts)


def test_settings_reach_fields_that_the_file_does_not_have_yet() -> None:
    spec = {"allocation": {"policy": "uniform"}}
    texts = ["allocation.maxSamples=4", "algorithm.replay={responsesPerIteration: 0}", "learner.learningRate=1e-4"]
    set_fields(spec, parse_settings(texts))
    assert spec == {
        "allocation": {"policy": "uniform", "maxSamples": 4},
        "algorithm": {"replay": {"responsesPerIteration": 0}},
        "learner": {"learningRate": 1e-4},
    }
    with pytest.raises(ValueError, match=r"setting 'a\.b' has no value; give FIELD=VALUE"):
        parse_settings(["a.b"])
    with pytest.raises(ValueError, match=r"'model\.path\.x': path is 'm', which has no field"):
        set_fields({"model": {"path": "m"}}, {"model.path.x": 1})
