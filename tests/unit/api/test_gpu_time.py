"""The model of time, against simulated servers and drawn lengths."""

from dataclasses import replace

import numpy as np
import pytest
from tests.support.public_configs import CONFIGS

from gvm_api.gpu_time.gpus import GPUS
from gvm_api.gpu_time.lengths import ResponseLengths
from gvm_api.gpu_time.passes import TokenWork
from gvm_api.gpu_time.sampling import sampling_time
from gvm_api.gpu_time.server_memory import server_memory
from gvm_api.gpu_time.speed import Speed
from gvm_api.model_size import ModelSize
from gvm_api.spec import JobSpec


def drawn(scale, limit, shape):
    return np.minimum(np.random.default_rng(0).geometric(1 / scale, shape), limit)


@pytest.mark.parametrize(("scale", "limit"), [(200, 8192), (1000, 4096), (5000, 8192), (10**7, 1024)])
def test_the_mean_position_and_the_longest_response_are_those_of_drawn_lengths(scale, limit):
    tokens = drawn(scale, limit, (400, 256)).astype(float)
    lengths = ResponseLengths(mean=tokens.mean(), limit=limit)
    assert lengths.mean_position == pytest.approx((tokens**2).sum() / 2 / tokens.sum(), rel=0.02)
    assert lengths.longest(256) == pytest.approx(tokens.max(axis=1).mean(), rel=0.03)
    assert lengths.longest(1) == tokens.mean()


@pytest.mark.parametrize(("num_samples", "scale", "limit"), [(64, 300, 2048), (2048, 300, 8192), (1024, 2000, 3072)])
def test_decoding_takes_as_long_as_on_a_simulated_server(num_samples, scale, limit):
    """It admits sequences as others end. A step takes a fixed time, plus a time for each sequence and cached token."""
    parts = {
        "algorithm": {"name": "raftpp", "promptsPerIteration": num_samples},
        "allocation": {"policy": "uniform", "samplesPerPrompt": 1},
        "rollout": {"replicas": 1, "maxResponseTokens": limit},
        "learner": {"microBatchTokens": 16_384},
    }
    spec = JobSpec.model_validate({"model": {"path": "m"}, "dataset": {"path": "d"}, **parts})
    size, gpu, prompt = ModelSize.of(CONFIGS["Qwen2-7B"]), GPUS["H100"], 100
    speed, server = Speed.of(gpu, spec.model), server_memory(spec, size, value_bytes=2, gpu_memory=gpu.memory)
    batches, seconds = drawn(scale, limit, (8, num_samples)), 0.0
    for tokens in batches:
        ends = np.zeros(server.concurrency)
        for length in tokens:
            ends[ends.argmin()] += length
        cached = server.cache_per_key * size.num_layers * (tokens * (prompt + tokens / 2)).sum()
        seconds += (ends.max() * server.weights + cached) / speed.bandwidth
        seconds += tokens.sum() * 2 * size.num_multiplied / speed.operations
    time = sampling_time(
        spec,
        replace(size, num_vocab=0),  # drawing a token is free here
        server,
        speed,
        prompt_token=TokenWork(matrices=2 * size.num_multiplied, attention=0, elementwise=0),
        num_samples=num_samples,
        prompt_tokens=prompt,
        response_tokens=batches.mean(),
    )
    assert time.decoding == pytest.approx(seconds / len(batches), rel=0.05)


@pytest.mark.parametrize(
    ("num_prompts", "num_servers", "unused"),
    [(256, 6, 0.14), (256, 12, 0.34), (256, 48, 0.64), (1024, 8, 0.06), (1024, 32, 0.26), (1024, 128, 0.58)],
)
def test_stragglers_leave_servers_as_unused_as_in_the_scale_benchmark(num_prompts, num_servers, unused):
    """`python -m benchmarks.scale idle --repeats 3`, whose seeds differ by up to seven points."""
    parts = {
        "algorithm": {"name": "grpo", "promptsPerIteration": num_prompts},
        "allocation": {"policy": "uniform", "samplesPerPrompt": 8},
        "rollout": {"replicas": num_servers, "maxResponseTokens": 32_768, "concurrency": 256},
    }
    spec = JobSpec.model_validate({"model": {"path": "m"}, "dataset": {"path": "d"}, **parts})
    size, gpu = ModelSize.of(CONFIGS["Qwen3-8B"]), GPUS["H100"]
    time = sampling_time(
        spec,
        size,
        server_memory(spec, size, value_bytes=2, gpu_memory=gpu.memory),
        Speed.of(gpu, spec.model),
        prompt_token=TokenWork(matrices=2 * size.num_multiplied, attention=0, elementwise=0),
        num_samples=8 * num_prompts,
        prompt_tokens=128,
        response_tokens=8192,
    )
    assert time.tail / time.decoding == pytest.approx(unused, rel=0.25)
