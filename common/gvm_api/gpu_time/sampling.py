"""The time in which a job's servers draw an iteration's samples."""

import math
from dataclasses import dataclass
from statistics import NormalDist

from gvm_api.gpu_time.lengths import ResponseLengths
from gvm_api.gpu_time.passes import TokenWork
from gvm_api.gpu_time.server_memory import ServerMemory, pipeline_size
from gvm_api.gpu_time.speed import STEP_SECONDS, Speed
from gvm_api.model_size import ModelSize
from gvm_api.selection import num_stages, usual_group_size
from gvm_api.spec import JobSpec

_ALL_REDUCE_SECONDS = 20e-6
"""The latency of a sum over a server's GPUs. An estimate."""
_BYTES_PER_LOGIT = 54
"""Read and written to draw a token and its log-probability: to float32, temperature, softmax and its logarithm, random
numbers, their quotient, and its maximum."""
_SAME_PROMPT = 0.5
"""Assumed correlation between the lengths of a prompt's responses."""


@dataclass(frozen=True, kw_only=True, slots=True)
class SamplingTime:
    """Seconds of an iteration, by what a server spends them on. The parts add up."""

    steps: float
    """Reading the weights or launching kernels, whatever a step's batch, as far as full batches would need it too."""
    tail: float
    """What servers that are always full would save: half-empty steps, and the wait for the slowest server."""
    cache: float
    """Reading the keys and values of each sequence."""
    arithmetic: float
    """The other work for each generated token."""
    prefill: float
    rereading: float
    """Not a part: the prefill of the unfinished responses after a weight sync in mid-response."""

    @property
    def decoding(self) -> float:
        """All but the prefill."""
        return self.steps + self.tail + self.cache + self.arithmetic

    def period(self, lead: int, learner_seconds: float) -> float:
        """Seconds between two iterations if `lead` further ones are open, and each then keeps the learner this long.

        In a period P, the work W that grows with the batch leaves P − W for steps. An iteration needs S for its steps,
        which so take S P / (P − W), and must be drawn and trained within lead + 1 periods.
        """
        work = self.cache + self.arithmetic + self.prefill + self.rereading
        steps, num_open = self.steps + self.tail, lead + 1
        half = (num_open * work + learner_seconds + steps) / (2 * num_open)
        return max(work + self.steps, half + math.sqrt(half**2 - learner_seconds * work / num_open))


def sampling_time(
    spec: JobSpec,
    size: ModelSize,
    server: ServerMemory,
    speed: Speed,
    *,
    prompt_token: TokenWork,
    num_samples: float,
    prompt_tokens: float,
    response_tokens: float,
) -> SamplingTime:
    """Steps with as many sequences as fit, and then steps for ever fewer, until the longest response has ended.

    Args:
        server: the memory on each GPU of a server.
        speed: that of each GPU.
        prompt_token: a forward pass over a token of a prompt. Only its arithmetic counts, because vLLM fuses the rest.
        num_samples: the samples of all servers together.
        prompt_tokens: the mean length of a prompt.
        response_tokens: the mean length of a response.
    """
    rollout, num_gpus = spec.rollout, spec.rollout.tensor_parallel_size
    lengths = ResponseLengths(mean=response_tokens, limit=rollout.max_response_tokens)
    num_servers = rollout.replicas * rollout.data_parallel_size
    per_server = max(1.0, num_samples / num_servers)
    num_tokens = per_server * response_tokens
    cached = server.cache_per_key * size.keys_seen(prompt_tokens + lengths.mean_position)
    capacity = max(1.0, min(server.concurrency, server.cache / cached))
    at_once = min(capacity, per_server)
    num_steps, num_full_steps = num_tokens / at_once, num_tokens / capacity

    longest = lengths.longest(min(num_samples, at_once * num_servers))
    steps_left = (longest - response_tokens) * num_stages(spec.allocation)  # a stage waits for all prompts

    # With tensor parallelism, each layer sums its hidden states over the GPUs twice.
    latency = 2 * size.num_layers * _ALL_REDUCE_SECONDS * (num_gpus > 1)
    exchange = 4 * size.num_layers * size.width * speed.value_bytes * (1 - 1 / num_gpus) / speed.link
    # A token passes the stages of a pipeline one after the other. They only work at once on different sequences.
    depth = pipeline_size(spec)
    num_busy = min(depth, at_once)
    step = max(depth * server.weights / speed.bandwidth, STEP_SECONDS) + latency
    matrices = (prompt_token.matrices / (num_gpus * speed.operations) + exchange) / num_busy
    prefill = matrices + prompt_token.attention / (num_gpus * num_busy * speed.operations)
    group_size = usual_group_size(spec, num_samples / spec.algorithm.prompts_per_iteration)
    num_prefilled = max(1.0, per_server / group_size) * prompt_tokens  # a group shares its prefill
    cache = num_tokens * cached * depth / num_busy / speed.bandwidth
    # All wait for the server whose last samples are longest. Reads of the cache grow with the square of a length, whose
    # relative spread falls almost linearly, from √5 without a limit to 0 if all responses reach it.
    spread = math.sqrt(5) * (1 - lengths.mean / lengths.limit)
    deviation = spread * math.sqrt(at_once * (1 + _SAME_PROMPT * (group_size - 1))) * cache / per_server
    slowest = NormalDist().inv_cdf((num_servers - 0.375) / (num_servers + 0.25))  # Blom's mean of the largest
    return SamplingTime(
        steps=num_full_steps * step,
        tail=(num_steps - num_full_steps + steps_left) * step + slowest * deviation,
        cache=cache,
        arithmetic=num_tokens * (matrices + _BYTES_PER_LOGIT * size.num_vocab / speed.bandwidth),
        prefill=num_prefilled * prefill,
        rereading=at_once * (prompt_tokens + lengths.mean_position) * prefill,
    )
