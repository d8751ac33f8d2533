"""Types and constants that the parts of the spec and their rules share."""

import re
from collections.abc import Mapping, Sequence
from typing import Annotated

from pydantic import Field

Positive = Annotated[int, Field(ge=1)]
Fraction = Annotated[float, Field(gt=0, le=1)]

# Limits where a natural one exists, so that the API server can calculate the cost of a validation rule in advance.
Name = Annotated[str, Field(max_length=253)]
"""A name in Kubernetes, on a model hub or in a data set."""

Location = Annotated[str, Field(min_length=1, max_length=4096)]
"""A path or a hub ID."""

Template = Annotated[str, Field(max_length=65536)]
"""A text that may be long."""

SERVED_RANKS = (1, 8, 16, 32, 64, 128, 256, 320, 512)
"""The values that vLLM accepts for max-lora-rank."""


WITH_BASELINES = ("grpo", "dr_grpo", "rloo")
"""The algorithms that maximise the reward minus a baseline, and therefore have a choice of baselines."""

LOSSES = ("clip", "gspo", "cispo", "dppo")

OUR_VOLUMES = ("run", "job", "shm", "tmp")
"""Volumes that the operator adds to pods."""

OUR_VARIABLES = "GVM_"
"""Prefix of the environment variables that the operator sets."""

GPUS = ("nvidia.com/gpu.shared", "gpu.intel.com/i915", "gpu.intel.com/xe", "habana.ai/gaudi", "volcano.sh/vgpu-number")
"""Resources that count as GPUs, besides those whose name ends in .com/gpu, and MIG slices."""

_EXPONENTS = {"n": -9, "u": -6, "m": -3, "k": 3, "M": 6, "G": 9, "T": 12, "P": 15, "E": 18}
_IS_GPU = re.compile(r"\.com/gpu$|^nvidia\.com/mig-|^(" + "|".join(map(re.escape, GPUS)) + ")$")


def gpus_in(resources: Mapping[str, str | int]) -> dict[str, str | int]:
    """The resources that are GPUs."""
    return {name: value for name, value in resources.items() if _IS_GPU.search(name)}


def amount(quantity: str | int) -> float:
    """The number that a valid quantity stands for: 0.5 for 500m, and 2048 for 2Ki."""
    text = str(quantity)
    if text.endswith("i"):
        return float(text[:-2]) * (1 << 10 * (1 + "KMGTPE".index(text[-2])))
    return float(text[:-1] + f"e{_EXPONENTS[text[-1]]}" if text[-1] in _EXPONENTS else text)


def first_duplicate(names: Sequence[str]) -> str | None:
    """The first name that occurs more than once."""
    return next((name for name in names if names.count(name) > 1), None)
