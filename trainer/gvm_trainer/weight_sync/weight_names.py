"""Matches vLLM's names of weights with those of transformers and of a model's files."""

import re
from collections import defaultdict
from collections.abc import Collection

_IN_LAYER = re.compile(r"(?<=\.)\d+\..*")


def common_name(name: str) -> str:
    """The end of a weight's name, which all of them have in common: 3.mlp.down_proj.weight, norm.weight."""
    name = name.replace(".base_layer.", ".")
    in_layer = _IN_LAYER.search(name)
    return in_layer[0] if in_layer else ".".join(name.split(".")[-2:])


def sources_of(served: Collection[str], sent: Collection[str]) -> dict[str, list[str]]:
    """For each of a server's weights, the sent ones that it is made of. Empty if they are unknown.

    A weight's source has the same name. One without a namesake, such as qkv_proj, is made of those in its module that
    have none either.
    """
    served_names = set(map(common_name, served))
    namesakes, fused = defaultdict(list), defaultdict(list)
    for name in sent:
        if (common := common_name(name)) in served_names:
            namesakes[common].append(name)
        elif common[0].isdigit():
            fused[_module(common)].append(name)
    return {name: namesakes[common_name(name)] or fused[_module(common_name(name))] for name in served}


def _module(common: str) -> tuple[str, ...]:
    """The name without that of its layer: (3, mlp, weight)."""
    *outer, _, kind = f".{common}".split(".")
    return (*outer, kind)
