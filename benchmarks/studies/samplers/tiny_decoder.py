"""A Qwen2 model that advances a set of prefixes by one token at a time, for models with about a million parameters.

At that size, the overhead of each operation is most of the time. So this bypasses transformers' modules, and uses NumPy
wherever that is faster than torch.
"""

from typing import Any, NamedTuple

import numpy as np
import torch
from torch import Tensor
from torch.nn.functional import silu


class _Layer(NamedTuple):
    """Matrices of the shape [inputs, outputs]. Each norm's weight is folded into the matrices that follow it."""

    qkv: Tensor
    qkv_bias: Tensor
    output: Tensor
    gate: Tensor
    up: Tensor
    down: Tensor


class TinyDecoder:
    """Starts with the empty prefix, and has room for `num_rows` sequences of `num_positions` tokens."""

    @torch.inference_mode()
    def __init__(self, model: Any, *, num_rows: int, num_positions: int) -> None:
        config, body = model.config, model.model
        self._layers = [_layer(layer) for layer in body.layers]
        self._embeddings = body.embed_tokens.weight.numpy()
        self._head = (model.lm_head.weight * body.norm.weight).T.contiguous()
        self._epsilon = float(config.rms_norm_eps)
        self._rotations = _rotations(*body.rotary_emb(torch.empty(0), torch.arange(num_positions)[None]))
        shape = (len(self._layers), 2, num_rows, config.num_key_value_heads, num_positions, self._rotations.shape[1])
        self._cache = np.empty(shape, np.float32)
        """Keys and values. The prefixes fill its first slots."""
        self._length = 0

    @torch.inference_mode()
    def extend(self, parents: np.ndarray, tokens: np.ndarray) -> tuple[np.ndarray, np.ndarray]:
        """Replace the prefixes by those in the slots `parents` (ascending), each with one more token.

        Returns the slot of each new prefix, and the logits after the prefix in each slot.
        """
        slots = self._branch(parents)
        hidden = torch.from_numpy(self._embeddings[tokens[slots.argsort()]])
        for layer, cache in zip(self._layers, self._cache, strict=True):
            heads = torch.addmm(layer.qkv_bias, self._normed(hidden), layer.qkv).numpy()
            hidden.addmm_(torch.from_numpy(self._attend(heads, cache)), layer.output)
            normed = self._normed(hidden)
            hidden.addmm_(silu(normed.mm(layer.gate), inplace=True).mul_(normed.mm(layer.up)), layer.down)
        return slots, self._normed(hidden).mm(self._head).numpy()

    def _branch(self, parents: np.ndarray) -> np.ndarray:
        """Give each new prefix a slot that has its parent's keys and values, with as few copies as possible."""
        slots, stays = parents.copy(), parents < len(parents)
        stays[1:] &= parents[1:] != parents[:-1]
        is_free = np.ones(len(parents), bool)
        is_free[parents[stays]] = False
        slots[~stays] = np.flatnonzero(is_free)
        filled = self._cache[..., : self._length, :]
        filled[:, :, slots[~stays]] = filled[:, :, parents[~stays]]
        self._length += 1
        return slots

    def _attend(self, heads: np.ndarray, cache: np.ndarray) -> np.ndarray:
        """The last token of each prefix attends to all of it. From queries, keys and values to [n, heads · d]."""
        keys, values = cache[:, : len(heads), :, : self._length]
        num_rows, num_kv_heads, _, size = keys.shape
        rotated = (heads.reshape(-1, size) @ self._rotations[self._length - 1]).reshape(num_rows, -1, size)
        keys[:, :, -1] = rotated[:, -2 * num_kv_heads : -num_kv_heads]
        values[:, :, -1] = heads.reshape(rotated.shape)[:, -num_kv_heads:]
        queries = rotated[:, : -2 * num_kv_heads].reshape(num_rows, num_kv_heads, -1, size) * size**-0.5
        weights = torch.from_numpy(queries @ keys.swapaxes(2, 3)).softmax(-1).numpy()
        attended: np.ndarray = weights @ values
        return attended.reshape(num_rows, -1)

    def _normed(self, hidden: Tensor) -> Tensor:
        rows = hidden.numpy()
        return torch.from_numpy(rows * (np.vecdot(rows, rows)[:, None] / rows.shape[1] + self._epsilon) ** -0.5)


def _layer(layer: Any) -> _Layer:
    attention, mlp, mlp_norm = layer.self_attn, layer.mlp, layer.post_attention_layernorm.weight
    inputs = (attention.q_proj, attention.k_proj, attention.v_proj)
    return _Layer(
        qkv=(torch.cat([each.weight for each in inputs]) * layer.input_layernorm.weight).T.contiguous(),
        qkv_bias=torch.cat([each.bias for each in inputs]),
        output=attention.o_proj.weight.T.contiguous(),
        gate=(mlp.gate_proj.weight * mlp_norm).T.contiguous(),
        up=(mlp.up_proj.weight * mlp_norm).T.contiguous(),
        down=mlp.down_proj.weight.T.contiguous(),
    )


def _rotations(cos: Tensor, sin: Tensor) -> np.ndarray:
    """The rotary embedding of each position as a matrix. From [1, positions, d] to [positions, d, d]."""
    identity = torch.eye(cos.shape[-1])
    first, second = identity.chunk(2, dim=1)
    return (identity * cos[0, :, None] + torch.cat([-second, first], dim=1) * sin[0, :, None]).numpy()
