"""The options of a server that follow from its GPU and its model, which the operator does not know."""

import json
import logging
import os
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

from gvm_api import env
from gvm_api.gpu_time.server_memory import memory_with_options, num_places
from gvm_api.model_size import ModelSize

logger = logging.getLogger(__name__)

_PLACES, _GRAPHS = "max-num-seqs", "cudagraph-capture-sizes"
_SPARE_PLACES = 16
"""For probes. The learner fills those that it does not need."""
_OWN_GRAPHS = ("enforce-eager", "compilation-config", "max-cudagraph-capture-size", "performance-mode", "spec", _GRAPHS)
"""The beginnings of options with which the user or vLLM chooses the graphs. Speculation needs other sizes."""
_PLAN_SECONDS = 600


def sized(arguments: Sequence[str], *, gpu_memory: int) -> list[str]:
    """The arguments of `vllm serve` with its share of a learner's GPU, and any places and graphs that they lack.

    `--model` must be a local folder, and `gpu_memory` is in bytes.
    """
    given = _options(arguments)
    chosen = _beside_learner(given, gpu_memory) if env.JOB_FILE in os.environ else {}
    if _PLACES not in given:
        chosen[_PLACES] = num_places(_concurrency(given | chosen, gpu_memory), _SPARE_PLACES, given)
    if not any(name.startswith(_OWN_GRAPHS) for name in given):
        chosen[_GRAPHS] = graph_sizes(int(str((given | chosen)[_PLACES])))
    logger.warning("for a GPU of %.0f GB, this server chooses %s", gpu_memory / 1e9, json.dumps(chosen))
    return [*_without(arguments, chosen), *(part for name, value in chosen.items() for part in _flag(name, value))]


def graph_sizes(places: int) -> list[int]:
    """Tokens of the steps that get a CUDA graph. A step is padded to the next size, and a larger one has no graph.

    vLLM's own sizes end at 512. Ours reach every batch of responses, and are fewer, because each prolongs the start.
    """
    sizes = [1, 2, 4, 8]
    while sizes[-1] < max(places, min(2 * places, 512)):  # short prompts are read in graphs too
        sizes.append(sizes[-1] + max(8, 2 ** (sizes[-1].bit_length() - 4)))
    # vLLM decodes in no graph that is larger than its places.
    return sorted({places, *(size for size in sizes if size <= max(places, 512))})


def _beside_learner(given: Mapping[str, object], gpu_memory: int) -> dict[str, object]:
    """Ask the plan. It runs as a program, because it builds the learner's model, which servers know nothing of."""
    command = [sys.executable, "-m", "gvm_checks.plan.server_options", os.environ[env.JOB_FILE], str(given["model"])]
    plan = subprocess.run([*command, str(gpu_memory)], stdout=subprocess.PIPE, check=True, timeout=_PLAN_SECONDS)
    return dict(json.loads(plan.stdout.splitlines()[-1]))


def _concurrency(options: Mapping[str, object], gpu_memory: int) -> int:
    config = json.loads(Path(str(options["model"]), "config.json").read_bytes())
    longest = str(options.get("max-model-len"))
    return memory_with_options(
        options,
        ModelSize.of(config),
        longest=int(longest) if longest.isdecimal() else config.get("max_position_embeddings", sys.maxsize),
        concurrency=None,
        value_bytes=4 if options.get("dtype") == "float32" else 2,
        gpu_memory=gpu_memory,
    ).concurrency


def _options(arguments: Sequence[str]) -> dict[str, object]:
    """The first value of each option, or True for a bare flag."""
    return {
        name.removeprefix("--"): True if value.startswith("--") else value
        for name, value in zip(arguments, [*arguments[1:], "--"], strict=True)
        if name.startswith("--")
    }


def _without(arguments: Sequence[str], names: Mapping[str, object]) -> list[str]:
    kept, is_dropped = [], False
    for argument in arguments:
        if argument.startswith("--"):
            is_dropped = argument.removeprefix("--").removeprefix("no-") in names
        if not is_dropped:
            kept.append(argument)
    return kept


def _flag(name: str, value: object) -> list[str]:
    if value is False:
        return [f"--no-{name}"]
    return [f"--{name}", *map(str, value if isinstance(value, list) else [value])]
