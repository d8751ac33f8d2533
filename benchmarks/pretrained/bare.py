"""GRPO on the example's task with nothing but the arithmetic: the measure of how fast an iteration can be.

    python -m benchmarks.pretrained.bare JOB.yaml

One process holds a Llama model with an adapter, samples from it and trains it, and computes each prefix once. There is
no server, weight sync, check or record. Prints the seconds of each iteration as a JSON line.
"""

import json
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path

import numpy as np
import torch
from benchmarks.pretrained.task import end_tokens
from torch import Tensor
from torch.nn import functional as F  # noqa: N812 (the usual name)
from transformers import AutoModelForCausalLM, AutoTokenizer

from gvm_api.load import load_job
from gvm_api.spec import JobSpec
from gvm_tasks.prompts.loading import load_prompts

Attend = Callable[[int, Tensor, Tensor, Tensor], Tensor]
"""From a layer's number, its queries [N, H, d] and its keys and values [N, h, d] to the result [N, H, d]."""


class Adapted:
    """Frozen linear layers with the same input, as one matrix with one adapter."""

    def __init__(self, layers: Sequence[torch.nn.Linear], rank: int, scale: float) -> None:
        self.weight, self.scale = torch.cat([layer.weight.detach() for layer in layers]), scale
        num_outputs, num_inputs = self.weight.shape
        self.down = ((2 * torch.rand(rank, num_inputs) - 1) / num_inputs**0.5).requires_grad_()
        self.up = torch.zeros(num_outputs, rank, requires_grad=True)

    def __call__(self, x: Tensor) -> Tensor:
        """x (W + s B A)ᵀ"""
        return F.linear(x, self.weight) + self.scale * F.linear(F.linear(x, self.down), self.up)


class Llama:
    """The job's model."""

    def __init__(self, spec: JobSpec) -> None:
        assert spec.model.lora is not None, "the bare loop trains an adapter"
        rank, scale = spec.model.lora.rank, spec.model.lora.alpha / spec.model.lora.rank
        model = AutoModelForCausalLM.from_pretrained(spec.model.path, dtype=torch.float32).requires_grad_(False)
        self.config, self.head, decoder = model.config, model.lm_head, model.model
        self._embedding, self._norm, self._rotary = decoder.embed_tokens, decoder.norm, decoder.rotary_emb
        self._norms = [(layer.input_layernorm, layer.post_attention_layernorm) for layer in decoder.layers]
        self._linear = [
            [
                Adapted(layers, rank, scale)
                for layers in (
                    [at.q_proj, at.k_proj, at.v_proj],
                    [at.o_proj],
                    [mlp.gate_proj, mlp.up_proj],
                    [mlp.down_proj],
                )
            ]
            for at, mlp in ((layer.self_attn, layer.mlp) for layer in decoder.layers)
        ]
        self.parameters = [matrix for layer in self._linear for linear in layer for matrix in (linear.down, linear.up)]

    def hidden(self, ids: Tensor, positions: Tensor, attend: Attend) -> Tensor:
        """The head's inputs for N tokens."""
        x, config = self._embedding(ids), self.config
        cos, sin = (angles[0, :, None] for angles in self._rotary(x, positions[None]))
        heads, half = [config.num_attention_heads, *[config.num_key_value_heads] * 2], config.head_dim // 2

        def rotated(t: Tensor) -> Tensor:
            return t * cos + torch.cat([-t[..., half:], t[..., :half]], dim=-1) * sin  # type: ignore[no-any-return]

        for number, ((first, second), (qkv, out, gate_up, down)) in enumerate(
            zip(self._norms, self._linear, strict=True)
        ):
            q, k, v = qkv(first(x)).view(len(x), -1, config.head_dim).split(heads, dim=1)  # type: ignore[no-untyped-call]
            x = x + out(attend(number, rotated(q), rotated(k), v).flatten(1))
            gate, up = gate_up(second(x)).chunk(2, dim=-1)
            x = x + down(F.silu(gate) * up)
        return self._norm(x)  # type: ignore[no-any-return]  # transformers

    def tree(self, sequences: Sequence[Sequence[int]], cache: list[list[Tensor]]) -> tuple[Tensor, list[list[int]]]:
        """The hidden states of all distinct prefixes, and each sequence's rows in them. Adds to `cache`."""
        nodes: dict[tuple[int, ...], int] = {}
        paths = [[nodes.setdefault(tuple(ids[: end + 1]), len(nodes)) for end in range(len(ids))] for ids in sequences]
        mask = torch.zeros(len(nodes), len(nodes), dtype=torch.bool)
        for path in map(torch.tensor, paths):
            mask[path[:, None], path] = torch.ones(len(path), len(path), dtype=torch.bool).tril()

        def attend(_: int, q: Tensor, k: Tensor, v: Tensor) -> Tensor:
            cache.append([k, v])
            q, k, v = (t.transpose(0, 1)[None] for t in (q, k, v))
            return F.scaled_dot_product_attention(q, k, v, mask, enable_gqa=True)[0].transpose(0, 1)

        ids, positions = torch.tensor([(prefix[-1], len(prefix) - 1) for prefix in nodes]).T
        return self.hidden(ids, positions, attend), paths

    @torch.no_grad()
    def sample(self, prompts: Sequence[Sequence[int]], limit: int, ends: set[int]) -> list[list[int]]:
        """One response to each prompt."""
        cache: list[list[Tensor]] = []
        hidden, paths = self.tree(prompts, cache)
        lengths, longest = torch.tensor(list(map(len, paths))), max(map(len, paths))
        padded = torch.tensor([[0] * (longest - len(path)) + path for path in paths])
        cache = [[F.pad(t[padded].transpose(1, 2), (0, 0, 0, limit)) for t in pair] for pair in cache]
        is_seen = torch.arange(longest + limit) >= (longest - lengths)[:, None]
        last, places = padded[:, -1].unique(return_inverse=True)  # type: ignore[no-untyped-call]  # torch
        logits, going = self.head(hidden[last])[places], torch.arange(len(prompts))
        responses: list[list[int]] = [[] for _ in prompts]

        def attend(layer: int, q: Tensor, k: Tensor, v: Tensor) -> Tensor:
            keys, values = cache[layer]
            keys[going, :, end - 1], values[going, :, end - 1] = k, v
            seen = keys[going, :, :end], values[going, :, :end], is_seen[going, None, None, :end]
            return F.scaled_dot_product_attention(q.view(len(q), k.shape[1], -1, q.shape[2]), *seen).view(q.shape)

        for end in range(longest + 1, longest + limit + 1):
            tokens = torch.searchsorted(logits.softmax(-1).cumsum(-1), torch.rand(len(logits), 1))[:, 0]
            tokens = tokens.clamp(max=logits.shape[1] - 1)
            for row, token in zip(going.tolist(), tokens.tolist(), strict=True):
                responses[row].append(token)
            goes_on = torch.tensor([token not in ends for token in tokens.tolist()])
            if not goes_on.any() or end == longest + limit:
                break
            going = going[goes_on]
            logits = self.head(self.hidden(tokens[goes_on], lengths[going] + end - longest - 1, attend))
        return responses

    def loss(self, prompts: Sequence[list[int]], responses: Sequence[list[int]], weights: Sequence[float]) -> Tensor:
        """−Σ weight · log π(response)"""
        hidden, paths = self.tree([p + r[:-1] for p, r in zip(prompts, responses, strict=True)], [])
        contexts = torch.tensor([node for p, path in zip(prompts, paths, strict=True) for node in path[len(p) - 1 :]])
        distinct, places = contexts.unique(return_inverse=True)  # type: ignore[no-untyped-call]  # torch
        logprobs: Tensor = self.head(hidden[distinct]).log_softmax(-1)[places, [t for r in responses for t in r]]
        return -logprobs @ torch.tensor([w for w, r in zip(weights, responses, strict=True) for _ in r])


def main() -> None:
    spec = load_job(Path(sys.argv[1])).spec
    torch.manual_seed(spec.algorithm.seed)
    tokenizer, model = AutoTokenizer.from_pretrained(spec.model.path), Llama(spec)
    pool, ends = load_prompts(spec, tokenizer)[0].prompts, end_tokens(tokenizer, spec.rollout.stop)
    optimizer = torch.optim.Adam(model.parameters, spec.learner.learning_rate, eps=spec.learner.adam_epsilon)
    generator, group_size = np.random.default_rng(spec.algorithm.seed), round(spec.allocation.samples_per_prompt)
    for _ in range(spec.algorithm.max_iterations):
        began = time.perf_counter()
        chosen = [
            pool[int(i)] for i in generator.choice(len(pool), spec.algorithm.prompts_per_iteration).repeat(group_size)
        ]
        prompts = [list(prompt.token_ids) for prompt in chosen]
        responses = model.sample(prompts, spec.rollout.max_response_tokens, ends)
        sampling = time.perf_counter() - began
        texts = tokenizer.batch_decode(responses)
        is_right = [r[-1] in ends and t.strip() == p.answer for r, t, p in zip(responses, texts, chosen, strict=True)]
        rewards = np.reshape(is_right, (-1, group_size)).astype(float)
        advantages = (rewards - rewards.mean(1, keepdims=True)) / (rewards.std(1, ddof=1, keepdims=True) + 1e-6)
        if len(kept := np.flatnonzero(advantages)):
            weights = (advantages.flatten()[kept] / len(prompts)).tolist()
            model.loss([prompts[i] for i in kept], [responses[i] for i in kept], weights).backward()  # type: ignore[no-untyped-call]
            torch.nn.utils.clip_grad_norm_(model.parameters, 1.0)
            optimizer.step()
            optimizer.zero_grad()
        seconds = {"seconds": time.perf_counter() - began, "sampling": sampling}
        print(json.dumps(seconds | {"groups": len(kept) / group_size, "reward": rewards.mean()}), flush=True)


if __name__ == "__main__":
    main()
